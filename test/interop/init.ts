// Runs the client commands that `polylog init --secure` prints, with only the ports replaced.
import { match } from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Child, run } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { freePort } from '../helpers/ports.ts';
import type { InteropCase } from './case.ts';

const program = join(import.meta.dirname, '..', '..', 'dist', 'command', 'main.cjs');

export const secureInit: InteropCase = {
  name: 'the commands printed by init --secure work',
  needs: ['kcat', 'mosquitto_pub', 'curl'],
  async run() {
    const directory = temporaryDirectory();
    try {
      await runPrintedCommands(directory.path);
    } finally {
      directory.remove();
    }
  },
};

async function runPrintedCommands(workingDirectory: string): Promise<void> {
  const output = `${await run(process.execPath, [program, 'init', '--secure'], { workingDirectory })}`;
  const file = join(workingDirectory, 'polylog.toml');
  const config = readFileSync(file, 'utf8');
  const ports = new Map<string, number>();
  for (const [port] of config.matchAll(/(?<=127\.0\.0\.1:)\d+/g)) ports.set(port, await freePort());
  const withFreePorts = (text: string) =>
    text.replace(/(?<=127\.0\.0\.1:|-p )\d+/g, (port) => `${ports.get(port)}`);
  writeFileSync(file, withFreePorts(config));
  const hub = new Child(process.execPath, [program, 'start'], { workingDirectory });
  try {
    await hub.waitFor(/Kafka clients; TLS; login: scram-sha-256/);
    const commands = withFreePorts(output.slice(output.indexOf('mosquitto_pub')).split('\n\n')[0]);
    const script = `polylog() { "${process.execPath}" "${program}" "$@"; }\n${commands}`;
    const environment = { POLYLOG_ADMIN: withFreePorts('127.0.0.1:9640') };
    match(
      `${await run('bash', ['--norc', '-ec', script], { workingDirectory, environment })}`,
      /^hello over TLS\n.*"partition":0/s,
    );
  } finally {
    hub.kill('SIGTERM');
    await hub.finished;
  }
}
