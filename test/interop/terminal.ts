// Performs the steps of a worked example, with free ports in place of the default ones.
import { ok } from 'node:assert/strict';
import { appendFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { firstMissing, type Step } from '../docs/worked-examples.ts';
import { Child } from '../helpers/child.ts';
import { OWN_PROGRAM } from '../helpers/hub-process.ts';
import { freePort } from '../helpers/ports.ts';
import {
  duckdbProgram,
  kafkaPythonInterpreter,
  mqttPythonInterpreter,
  parquetPythonPackages,
} from './python.ts';

const root = join(import.meta.dirname, '../..');
const DEFAULT_PORTS = [9092, 1883, 1884, 8083, 9640, 9093, 8883, 8084, 9643];
/** etcd, the peer listeners of three nodes, and the admin listeners of the second and third. */
const CLUSTER_PORTS = [2379, 2380, 9641, 9651, 9661, 9650, 9660];
/** `polylog start`, with or without a variable before it. */
export const STARTS_HUB = /^(?:\w+='[^']*' )?polylog start/m;
const WAIT_MS = 45_000;
const POLL_MS = 100;

/** Returns a free port for each default one. */
export async function substitutePorts(): Promise<Map<number, number>> {
  const ports = new Map<number, number>();
  for (const port of [...DEFAULT_PORTS, ...CLUSTER_PORTS]) ports.set(port, await freePort());
  return ports;
}

/** A reader's shell and working directory. */
export class Terminal {
  readonly directory: string;
  readonly #ports: ReadonlyMap<number, number>;
  readonly #environment: Record<string, string>;
  readonly #background: { readonly child: Child; readonly prints: readonly string[] }[] = [];
  readonly #timeoutMs: number;
  #hub: Child | undefined;

  /** @param timeoutMs the longest life of a command, including the hub */
  constructor(parent: string, ports: ReadonlyMap<number, number>, timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.directory = join(parent, 'work');
    this.#ports = ports;
    const bin = join(parent, 'bin');
    for (const path of [bin, this.directory]) mkdirSync(path);
    symlinkSync(join(root, 'node_modules'), join(parent, 'node_modules'));
    const mqttPackages = `$("${mqttPythonInterpreter()}" -c 'import site; print(site.getsitepackages()[0])')`;
    const onPath = (program: string): string =>
      `PATH=\${PATH#*:} exec stdbuf -oL ${program} -p ${ports.get(1883)} "$@"`;
    const programs = {
      polylog: `exec "${process.execPath}" "${OWN_PROGRAM}" "$@"`,
      python3: `PYTHONPATH=${mqttPackages}:${parquetPythonPackages()} exec "${kafkaPythonInterpreter()}" -u "$@"`,
      duckdb: `exec "${duckdbProgram()}" "$@"`,
      mosquitto_pub: onPath('mosquitto_pub'),
      mosquitto_sub: onPath('mosquitto_sub'),
    };
    for (const [name, script] of Object.entries(programs))
      writeFileSync(join(bin, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    const [etcdClients, etcdPeers] = [2379, 2380].map((port) => `http://127.0.0.1:${ports.get(port)}`);
    this.#environment = {
      PATH: `${bin}:${process.env['PATH']}`,
      POLYLOG_ADMIN: `http://127.0.0.1:${ports.get(9640)}`,
      POLYLOG_MQTT: `127.0.0.1:${ports.get(1883)}`,
      PGPORT: `${ports.get(5432)}`,
      ETCD_LISTEN_CLIENT_URLS: etcdClients!,
      ETCD_ADVERTISE_CLIENT_URLS: etcdClients!,
      ETCD_LISTEN_PEER_URLS: etcdPeers!,
      ETCD_INITIAL_ADVERTISE_PEER_URLS: etcdPeers!,
      ETCD_INITIAL_CLUSTER: `default=${etcdPeers}`,
      TZ: 'UTC',
    };
  }

  async perform(step: Step): Promise<void> {
    switch (step.kind) {
      case 'command':
        return this.#command(step);
      case 'file':
        return writeFileSync(join(this.directory, step.name), this.onFreePorts(step.text));
      case 'append':
        return appendFileSync(join(this.directory, step.name), `\n${this.onFreePorts(step.text)}`);
      case 'until':
        return this.#until(async () => {
          const child = this.start(step.command);
          return (await child.finished).code === 0 ? undefined : `${step.command}\n${child.output}`;
        });
      case 'stop':
        return this.#stopHub(step.signal);
      case 'output':
        return this.#until(() => {
          const output = this.#background.map(({ child }) => child.output).join('\n');
          return step.prints.map((line) => this.#mismatch([line], output)).find(Boolean);
        });
      case 'end-of-part':
        for (const { child, prints } of this.#background)
          await this.#until(() => this.#mismatch(prints, child.output));
    }
  }

  async close(): Promise<void> {
    for (const child of [...this.#background.map(({ child }) => child), this.#hub]) {
      child?.kill('SIGKILL');
      await child?.finished;
    }
  }

  async #command({ command, mode, prints }: Extract<Step, { kind: 'command' }>): Promise<void> {
    if (/^(npm|pip) install /.test(command)) return;
    if (command.startsWith('export ')) return this.#export(command);
    if (mode === 'keeps running')
      return void this.#background.push({ child: this.start(`exec ${command}`), prints });
    if (STARTS_HUB.test(command)) return this.#startHub(command, prints);
    const child = this.start(command);
    const { code } = await child.finished;
    ok((code === 0) === (mode === 'succeeds'), `${command}: exit ${code}\n${child.output}`);
    const mismatch = this.#mismatch(prints, child.output);
    ok(mismatch === undefined, `${command}: ${mismatch}`);
  }

  /** Evaluates the values once, as a shell does. One of them may be the current time. */
  async #export(command: string): Promise<void> {
    const file = join(this.directory, '..', 'environment');
    const child = this.start(`${command}\nenv -0 > ../environment`);
    ok((await child.finished).code === 0, `${command}\n${child.output}`);
    for (const [, name, value] of readFileSync(file, 'utf8').matchAll(/([^=\0]+)=([^\0]*)/g))
      if (command.includes(` ${name}=`)) this.#environment[name!] = value!;
  }

  /** First stops the previous hub, as the reader does with Ctrl-C. */
  async #startHub(command: string, prints: readonly string[]): Promise<void> {
    await this.#stopHub('SIGINT');
    const config = join(this.directory, 'polylog.toml');
    writeFileSync(config, this.onFreePorts(readFileSync(config, 'utf8')));
    const hub = this.start(`exec env ${command}`);
    this.#hub = hub;
    await hub.waitFor(/\bready\b/i);
    await this.#until(() => this.#mismatch(prints, hub.output));
  }

  async #stopHub(signal: NodeJS.Signals): Promise<void> {
    this.#hub?.kill(signal);
    await this.#hub?.finished;
  }

  start(command: string): Child {
    const script = this.onFreePorts(command);
    const options = {
      workingDirectory: this.directory,
      environment: this.#environment,
      timeoutMs: this.#timeoutMs,
    };
    // Bash can read ~/.bashrc when its input is a socket, and that may put other programs first on the PATH.
    return new Child('bash', ['--norc', '-o', 'pipefail', '-c', script], options);
  }

  async #until(problemOf: () => Promise<string | undefined> | string | undefined): Promise<void> {
    const deadlineMs = performance.now() + WAIT_MS;
    for (let problem = await problemOf(); problem !== undefined; problem = await problemOf()) {
      ok(performance.now() < deadlineMs, problem);
      await delay(POLL_MS);
    }
  }

  #mismatch(prints: readonly string[], output: string): string | undefined {
    const missing = firstMissing(
      prints.map((line) => this.onFreePorts(line)),
      output,
    );
    return missing === undefined ? undefined : `the line "${missing}" is missing from:\n${output}`;
  }

  onFreePorts(text: string): string {
    return text.replace(/\b\d{4}\b/g, (port) => `${this.#ports.get(Number(port)) ?? port}`);
  }
}
