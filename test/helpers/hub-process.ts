// Runs the built hub as a child process on ephemeral ports, for crash tests, interop tests and benchmarks. Requires an
// up-to-date dist/ (see build-once.ts).

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Child, type Finished } from './child.ts';
import { ioThreadsArguments } from './io-threads.ts';

export const programOf = (checkout: string): string => join(checkout, 'dist', 'command', 'main.cjs');

export const OWN_CHECKOUT = join(import.meta.dirname, '..', '..');
export const OWN_PROGRAM = programOf(OWN_CHECKOUT);

/** Node's arguments to start a hub. Another checkout may not have `server.io_threads`, and keeps its default. */
export function startArguments(program: string, config: string): string[] {
  return [program, 'start', '--config', config, ...(program === OWN_PROGRAM ? ioThreadsArguments() : [])];
}

/** Long enough to open 10,000 partitions on a busy machine. */
const START_TIMEOUT_MS = 180_000;

export interface HubProcess {
  readonly kafkaPort: number;
  readonly mqttPort: number;
  readonly adminPort: number;
  /** `http://127.0.0.1:<adminPort>` */
  readonly adminUrl: string;
  readonly dataDirectory: string;
  readonly pid: number;
  /** Returns the log so far. */
  log(): string;
  /** Sends SIGTERM and waits for the exit. */
  stop(): Promise<Finished>;
  /** Sends SIGKILL and waits for the exit. */
  kill(): Promise<void>;
}

/** Lines of output to include when reporting an unexpected exit. */
const OUTPUT_TAIL_LINES = 20;

const unexpectedExits: string[] = [];

/** Returns and clears the reports of hubs that exited unexpectedly. */
export function takeUnexpectedExits(): readonly string[] {
  return unexpectedExits.splice(0);
}

export type Protocol = 'kafka' | 'mqtt' | 'http';
const ALL_PROTOCOLS: readonly Protocol[] = ['kafka', 'mqtt', 'http'];

/** Ports to keep across restarts. The others are ephemeral. */
export type FixedPorts = Partial<Readonly<Record<Protocol, number>>>;

/** Builds a config file with one listener per protocol. */
export function hubConfigText(
  dataDirectory: string,
  extraToml = '',
  protocols = ALL_PROTOCOLS,
  ports: FixedPorts = {},
): string {
  const listener = (name: Protocol): string =>
    `[[listener]]\nname = "${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:${ports[name] ?? 0}"\n`;
  return [
    `[server]\ndata_dir = ${JSON.stringify(dataDirectory)}\n`,
    ...protocols.map(listener),
    '[log]\nformat = "json"\n',
    extraToml,
  ].join('\n');
}

/** Starts a hub with its data in `<directory>/data`, creating the directory if needed. Resolves when it is ready. */
export async function startHubProcess(
  directory: string,
  extraToml = '',
  protocols: readonly Protocol[] = ALL_PROTOCOLS,
  fixed: FixedPorts = {},
): Promise<HubProcess> {
  mkdirSync(directory, { recursive: true });
  const config = join(directory, 'polylog.toml');
  writeFileSync(config, hubConfigText(join(directory, 'data'), extraToml, protocols, fixed));
  return startConfiguredHub(directory, config);
}

/** Starts a hub whose file has JSON logs and its data in `<directory>/data`. Ports are those of `kafka`, `mqtt` and `http`. */
export async function startConfiguredHub(
  directory: string,
  config: string,
  nodeOptions: readonly string[] = [],
  program = OWN_PROGRAM,
  node = process.execPath,
  ioThreads?: number,
): Promise<HubProcess> {
  const threads = ioThreads === undefined ? [] : ['--set', `server.io_threads=${ioThreads}`];
  const child = new Child(node, [...nodeOptions, ...startArguments(program, config), ...threads], {
    workingDirectory: directory,
    // Allows for half-hour benchmarks.
    timeoutMs: 3_600_000,
  });
  const ports = await readPorts(child);
  let isExitExpected = false;
  void child.finished.then(({ code, signal }) => {
    if (isExitExpected) return;
    const cause = signal === null ? `with exit code ${code}` : `by ${signal}`;
    const output = child.output.trim().split('\n').slice(-OUTPUT_TAIL_LINES).join('\n');
    unexpectedExits.push(
      `hub process ${child.pid} terminated unexpectedly ${cause}; last output:\n${output}`,
    );
  });
  return {
    ...ports,
    adminUrl: `http://127.0.0.1:${ports.adminPort}`,
    dataDirectory: join(directory, 'data'),
    pid: child.pid,
    log: () => child.output,
    stop() {
      isExitExpected = true;
      child.kill('SIGTERM');
      return child.finished;
    },
    async kill() {
      isExitExpected = true;
      child.kill('SIGKILL');
      await child.finished;
    },
  };
}

interface Ports {
  readonly kafkaPort: number;
  readonly mqttPort: number;
  readonly adminPort: number;
}

/** Reads the listener ports from the "ready" log event. */
async function readPorts(child: Child): Promise<Ports> {
  const [line] = await child.waitFor(/^\{.*"event":"ready".*\}$/m, START_TIMEOUT_MS);
  const { listeners } = JSON.parse(line) as { listeners: { name: string; port: number }[] };
  const portOf = (name: string): number => listeners.find((listener) => listener.name === name)?.port ?? -1;
  return { kafkaPort: portOf('kafka'), mqttPort: portOf('mqtt'), adminPort: portOf('http') };
}

export function temporaryDirectory(): { readonly path: string; remove(): void } {
  const path = mkdtempSync(join(tmpdir(), 'polylog-'));
  return { path, remove: () => rmSync(path, { recursive: true, force: true }) };
}
