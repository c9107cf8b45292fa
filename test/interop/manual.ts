// Runs the manual's worked examples as a reader would, and compares the output that the pages show.
import { ok } from 'node:assert/strict';
import { appendFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { MANUAL_PAGES } from '../docs/pages.ts';
import { examplesOf, firstMissing, type Step } from '../docs/worked-examples.ts';
import { Child } from '../helpers/child.ts';
import { OWN_PROGRAM, temporaryDirectory } from '../helpers/hub-process.ts';
import { freePort } from '../helpers/ports.ts';
import type { InteropCase, ProgramName } from './case.ts';
import { withOldSite } from './old-site.ts';
import { startPostgres } from './postgres-server.ts';
import { kafkaPythonInterpreter, mqttPythonInterpreter } from './python.ts';

const root = join(import.meta.dirname, '../..');
const DEFAULT_PORTS = [9092, 1883, 1884, 8083, 9640, 9093, 8883, 8084, 9643];
/** etcd, the peer listeners of three nodes, and the admin listeners of the second and third. */
const CLUSTER_PORTS = [2379, 2380, 9641, 9651, 9661, 9650, 9660];
/** `polylog start`, with or without a variable before it. */
const STARTS_HUB = /^(?:\w+='[^']*' )?polylog start/m;
const EXAMPLE_MS = 180_000;
const WAIT_MS = 45_000;
const POLL_MS = 100;
const NEEDS: readonly (readonly [RegExp, ...ProgramName[]])[] = [
  [/\bkcat\b/, 'kcat'],
  [/\bmosquitto_[ps]ub\b/, 'mosquitto_pub', 'mosquitto_sub'],
  [/^mosquitto /m, 'mosquitto'],
  [/^polylog import kafka /m, 'kafka-broker', 'mosquitto'],
  [/\bcurl\b/, 'curl'],
  [/^etcd$/m, 'etcd'],
  [/\bpromtool\b/, 'promtool'],
  [/\bpsql\b/, 'postgres'],
  [/\bpython3\b/, 'python-kafka', 'python-mqtt'],
];

const examplesIn = (file: string) => examplesOf(readFileSync(join(root, file), 'utf8'));

function withEarlierPage(step: Step): Step[] {
  return step.kind === 'continues' ? [...examplesIn(`docs/${step.page}`).values()].flat() : [step];
}

export const manualCases: readonly InteropCase[] = MANUAL_PAGES.flatMap((file) =>
  [...examplesIn(file)].map(([name, ownSteps]) => {
    const steps = ownSteps.flatMap(withEarlierPage);
    const commands = steps.map((step) => ('command' in step ? step.command : '')).join('\n');
    const needs = NEEDS.flatMap(([pattern, ...programs]) => (pattern.test(commands) ? programs : []));
    const hubSteps = STARTS_HUB.test(commands) ? [] : ['polylog init', 'polylog start'].map(commandStep);
    return {
      name: `manual: ${basename(file, '.md')}, ${name}`,
      needs,
      timeoutMs: EXAMPLE_MS,
      run: () => runExample([...hubSteps, ...steps], needs),
    };
  }),
);

function commandStep(command: string): Step {
  return { kind: 'command', command, mode: 'succeeds', prints: [] };
}

async function runExample(steps: readonly Step[], needs: readonly ProgramName[]): Promise<void> {
  const directory = temporaryDirectory();
  const ports = new Map<number, number>();
  for (const port of [...DEFAULT_PORTS, ...CLUSTER_PORTS]) ports.set(port, await freePort());
  const postgres = needs.includes('postgres') ? await startPostgres() : undefined;
  ports.set(5432, postgres?.port ?? (await freePort()));
  const terminal = new Terminal(directory.path, ports);
  try {
    await postgres?.query("ALTER USER hub PASSWORD 'secret'");
    const perform = async (): Promise<void> => {
      for (const step of steps) await terminal.perform(step);
    };
    const oldPorts = { kafka: ports.get(9092)!, mqtt: ports.get(1883)! };
    await (needs.includes('kafka-broker')
      ? withOldSite(join(directory.path, 'work'), oldPorts, perform)
      : perform());
  } finally {
    await terminal.close();
    await postgres?.stop();
    directory.remove();
  }
}

/** A reader's shell and working directory. */
class Terminal {
  readonly #directory: string;
  readonly #ports: ReadonlyMap<number, number>;
  readonly #environment: Record<string, string>;
  readonly #background: { readonly child: Child; readonly prints: readonly string[] }[] = [];
  #hub: Child | undefined;

  constructor(parent: string, ports: ReadonlyMap<number, number>) {
    this.#directory = join(parent, 'work');
    this.#ports = ports;
    const bin = join(parent, 'bin');
    for (const path of [bin, this.#directory]) mkdirSync(path);
    symlinkSync(join(root, 'node_modules'), join(parent, 'node_modules'));
    const mqttPackages = `$("${mqttPythonInterpreter()}" -c 'import site; print(site.getsitepackages()[0])')`;
    const onPath = (program: string): string =>
      `PATH=\${PATH#*:} exec stdbuf -oL ${program} -p ${ports.get(1883)} "$@"`;
    const programs = {
      polylog: `exec "${process.execPath}" "${OWN_PROGRAM}" "$@"`,
      python3: `PYTHONPATH=${mqttPackages} exec "${kafkaPythonInterpreter()}" -u "$@"`,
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
        return writeFileSync(join(this.#directory, step.name), this.#onFreePorts(step.text));
      case 'append':
        return appendFileSync(join(this.#directory, step.name), `\n${this.#onFreePorts(step.text)}`);
      case 'until':
        return this.#until(async () => {
          const child = this.#start(step.command);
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
      return void this.#background.push({ child: this.#start(`exec ${command}`), prints });
    if (STARTS_HUB.test(command)) return this.#startHub(command, prints);
    const child = this.#start(command);
    const { code } = await child.finished;
    ok((code === 0) === (mode === 'succeeds'), `${command}: exit ${code}\n${child.output}`);
    const mismatch = this.#mismatch(prints, child.output);
    ok(mismatch === undefined, `${command}: ${mismatch}`);
  }

  /** Evaluates the values once, as a shell does. One of them may be the current time. */
  async #export(command: string): Promise<void> {
    const file = join(this.#directory, '..', 'environment');
    const child = this.#start(`${command}\nenv -0 > ../environment`);
    ok((await child.finished).code === 0, `${command}\n${child.output}`);
    for (const [, name, value] of readFileSync(file, 'utf8').matchAll(/([^=\0]+)=([^\0]*)/g))
      if (command.includes(` ${name}=`)) this.#environment[name!] = value!;
  }

  /** First stops the previous hub, as the reader does with Ctrl-C. */
  async #startHub(command: string, prints: readonly string[]): Promise<void> {
    await this.#stopHub('SIGINT');
    const config = join(this.#directory, 'polylog.toml');
    writeFileSync(config, this.#onFreePorts(readFileSync(config, 'utf8')));
    const hub = this.#start(`exec env ${command}`);
    this.#hub = hub;
    await hub.waitFor(/\bready\b/i);
    await this.#until(() => this.#mismatch(prints, hub.output));
  }

  async #stopHub(signal: NodeJS.Signals): Promise<void> {
    this.#hub?.kill(signal);
    await this.#hub?.finished;
  }

  #start(command: string): Child {
    const script = this.#onFreePorts(command);
    const options = {
      workingDirectory: this.#directory,
      environment: this.#environment,
      timeoutMs: EXAMPLE_MS,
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
      prints.map((line) => this.#onFreePorts(line)),
      output,
    );
    return missing === undefined ? undefined : `the line "${missing}" is missing from:\n${output}`;
  }

  #onFreePorts(text: string): string {
    return text.replace(/\b\d{4}\b/g, (port) => `${this.#ports.get(Number(port)) ?? port}`);
  }
}
