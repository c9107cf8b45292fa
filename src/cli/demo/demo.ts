// `polylog start --demo`. The demo reads no configuration file and no POLYLOG__ variable, so it cannot reach a real
// data directory, bridge, sink or backup target.
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import type { ConfigOptions } from '../server/config-option.ts';
import { exitOnEarlySignals } from '../server/early-signals.ts';
import { start } from '../server/start.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { demoConfig } from './config.ts';

const ALLOWED_SETTING = /^(listener\.[\w-]+\.bind|log\.(level|format))=/;

export async function startDemo({ config, set = [] }: ConfigOptions, io: CliIo): Promise<number> {
  const refused = set.find((setting) => !ALLOWED_SETTING.test(setting));
  if (refused !== undefined) {
    io.err(
      `--set ${refused.split('=')[0]} cannot be combined with --demo, which takes only listener.NAME.bind, log.level and log.format.\n`,
    );
    return EXIT.usage;
  }
  const directory = temporaryDirectory();
  const endpoint = await openSinkEndpoint();
  try {
    const file = path.join(directory, 'polylog.toml');
    const host = io.environment['POLYLOG_DEMO_HOST'] || undefined;
    writeFileSync(file, await demoConfig((endpoint.address() as AddressInfo).port, set, host));
    // Inherited, not copied: reading some members of `io` has side effects.
    const demoIo: CliIo = Object.setPrototypeOf({ environment: {}, workingDirectory: directory }, io);
    return await start({ config: file, set }, demoIo, {
      notice: [
        'DEMO: all devices and data are simulated, and are deleted when the hub stops. Clients need no login.',
        ...(config === undefined ? [] : [`The demo does not read ${config}.`]),
      ].join('\n'),
      simulate: async (broker, log) => (await import('./simulation.ts')).simulate(broker, log),
    });
  } finally {
    endpoint.close().closeAllConnections();
  }
}

/** Creates a directory that is removed however the process ends, except by SIGKILL. */
function temporaryDirectory(): string {
  exitOnEarlySignals();
  // Closing the terminal stops a demo.
  process.once('SIGHUP', () => process.kill(process.pid, 'SIGTERM'));
  const directory = mkdtempSync(path.join(tmpdir(), 'polylog-demo-'));
  process.once('exit', () => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));
  return directory;
}

/** The target of the demo's sink, which discards what it receives. */
async function openSinkEndpoint(): Promise<Server> {
  const server = createServer((request, response) => {
    request.resume().once('end', () => response.writeHead(204).end());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return server;
}
