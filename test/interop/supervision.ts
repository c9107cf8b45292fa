// Validates the systemd unit, sd_notify messages, alert rules and metrics with the systemd and Prometheus tools.
import { equal, ok } from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Child, run } from '../helpers/child.ts';
import { hubConfigText, temporaryDirectory } from '../helpers/hub-process.ts';
import type { InteropCase } from './case.ts';

const repository = join(import.meta.dirname, '..', '..');
const deploy = join(repository, 'config', 'deploy');

const alertRules: InteropCase = {
  name: 'promtool check rules accepts the shipped alert rules',
  needs: ['promtool'],
  async run() {
    return (await run('promtool', ['check', 'rules', join(deploy, 'alerts.yml')]))
      .toString()
      .trim()
      .split('\n')
      .at(-1);
  },
};

const alertFiring: InteropCase = {
  name: 'promtool test rules: PolylogDown fires under any job name, and only for Polylog',
  needs: ['promtool'],
  async run() {
    await run('promtool', ['test', 'rules', join(import.meta.dirname, 'alerts.test.yml')]);
  },
};

/** The Prometheus client's default metrics, some of which violate promtool's naming rules. */
const DEFAULT_METRICS = /^(?:nodejs_|process_)/;

const metrics: InteropCase = {
  name: 'promtool check metrics accepts /metrics',
  needs: ['promtool'],
  async run(hub) {
    const text = await (await fetch(`${hub.adminUrl}/metrics`)).text();
    ok(text.includes('polylog_build_info'));
    const { code, stdout, stderr } = await new Child('promtool', ['check', 'metrics'], { input: text })
      .finished;
    const complaints = `${stdout}${stderr}`
      .split('\n')
      .filter((line) => line !== '' && !DEFAULT_METRICS.test(line));
    equal(complaints.join('\n'), '');
    // Exit code 3 means lint warnings only.
    ok(code === 0 || code === 3, `exit ${code}`);
  },
};

/** The lines that the manual adds to the unit. */
function documentedPaths(): string[] {
  const docs = join(repository, 'docs');
  const pages = readdirSync(docs, { recursive: true, encoding: 'utf8' }).filter((name) =>
    name.endsWith('.md'),
  );
  const lines = pages.flatMap(
    (page) => readFileSync(join(docs, page), 'utf8').match(/ReadWritePaths=[^`\\\n]+/g) ?? [],
  );
  ok(lines.length > 0);
  // systemd.exec(5): a missing path fails the start, unless it has the prefix "-".
  for (const line of lines) ok(!/[= ]\//.test(line), line);
  return lines;
}

const unit: InteropCase = {
  name: 'systemd-analyze verify accepts the unit',
  needs: ['systemd-analyze'],
  async run() {
    const directory = temporaryDirectory();
    try {
      // systemd-analyze requires the executables to exist.
      const text = readFileSync(join(deploy, 'polylog.service'), 'utf8').replace(
        '[Service]',
        ['[Service]', ...documentedPaths()].join('\n'),
      );
      const file = join(directory.path, 'polylog.service');
      writeFileSync(file, text.replaceAll('/opt/polylog/node_modules/.bin/polylog', '/bin/true'));
      const { code, stdout, stderr } = await new Child('systemd-analyze', ['verify', '--man=no', file])
        .finished;
      // Ignore warnings about other units on this machine.
      const warnings = `${stdout}${stderr}`.split('\n').filter((line) => line.includes('polylog'));
      equal(warnings.join('\n'), '');
      equal(code, 0, `${stdout}${stderr}`);
    } finally {
      directory.remove();
    }
  },
};

/** Prints one line per datagram. Attached file descriptors (systemd-notify's barrier) are discarded. */
const LISTENER = `
import socket, sys
listener = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
listener.bind(sys.argv[1])
print('listening', flush=True)
while True:
    print(listener.recv(4096).decode().replace('\\n', ' '), flush=True)
`;

const notified: InteropCase = {
  name: 'systemd-notify: READY, WATCHDOG and STOPPING arrive at NOTIFY_SOCKET',
  needs: ['systemd-notify', 'python3'],
  async run() {
    const directory = temporaryDirectory();
    const socket = join(directory.path, 'notify');
    const config = join(directory.path, 'polylog.toml');
    writeFileSync(config, hubConfigText(join(directory.path, 'data')));
    const listener = new Child('python3', ['-c', LISTENER, socket]);
    try {
      await listener.waitFor(/^listening$/m);
      const hub = new Child(
        process.execPath,
        [join(repository, 'dist/command/main.cjs'), 'start', '--config', config],
        { environment: { NOTIFY_SOCKET: socket, WATCHDOG_USEC: '500000' } },
      );
      await listener.waitFor(/READY=1[\s\S]*WATCHDOG=1/);
      hub.kill('SIGTERM');
      await listener.waitFor(/STOPPING=1/);
      equal((await hub.finished).code, 0);
    } finally {
      listener.kill('SIGKILL');
      await listener.finished;
      directory.remove();
    }
  },
};

export const supervisionCases: readonly InteropCase[] = [alertRules, alertFiring, metrics, unit, notified];
