// One hub of a soak: its configuration file, and the process of host.mjs that runs it.
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdirSync, openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'smol-toml';
import { addressOf, freePort } from '../helpers/ports.ts';

export const ADMIN = { username: 'admin', password: 'soak-password' };

export interface Start {
  readonly durationMs: number;
  /** Calls to the file system, by function. */
  readonly fileCalls: Record<string, number>;
}

export class SoakNode {
  readonly nodeId: number;
  readonly directory: string;
  readonly configFile: string;
  readonly dataDirectory: string;
  readonly ports: Record<string, number> = {};
  #process: ChildProcess | undefined;

  private constructor(nodeId: number, directory: string) {
    this.nodeId = nodeId;
    this.directory = directory;
    this.configFile = join(directory, 'polylog.toml');
    this.dataDirectory = join(directory, 'data');
  }

  static async create(parent: string, nodeId: number, protocols: readonly string[]): Promise<SoakNode> {
    const node = new SoakNode(nodeId, join(parent, `node-${nodeId}`));
    mkdirSync(node.directory);
    for (const protocol of protocols) node.ports[protocol] = await freePort();
    return node;
  }

  configure(settings: object): void {
    const listener = Object.entries(this.ports).map(([protocol, port]) => ({
      name: protocol,
      protocol,
      bind: addressOf(port),
      ...(protocol !== 'peer' && { auth: ['plain'] }),
    }));
    const server = { node_id: this.nodeId, data_dir: this.dataDirectory };
    const user = [{ name: ADMIN.username, password: ADMIN.password, role: 'admin' }];
    writeFileSync(this.configFile, stringify({ server, listener, user, ...settings }));
  }

  /** @param skippedMs how far the clock of a new process is ahead of the system's */
  async start(skippedMs: number): Promise<Start> {
    if (this.#process === undefined) {
      const log = openSync(join(this.directory, 'hub.log'), 'a');
      this.#process = fork(join(import.meta.dirname, 'host.mjs'), [this.configFile, `${skippedMs}`], {
        cwd: this.directory,
        execArgv: [],
        stdio: ['ignore', log, log, 'ipc'],
      });
      closeSync(log);
      await this.#reply();
    }
    return this.call('start');
  }

  async kill(): Promise<void> {
    const child = this.#process;
    this.#process = undefined;
    if (child?.kill('SIGKILL')) await once(child, 'exit');
  }

  /** Runs a command of host.mjs. Calls must not overlap. */
  call<Result>(command: string, argument?: unknown): Promise<Result> {
    this.#process!.send({ command, argument });
    return this.#reply();
  }

  /** Calls a route such as `GET /api/v1/topics`. Throws unless the status is 2xx or `tolerated`. */
  async request(route: string, body?: object, tolerated?: number): Promise<string> {
    const [method = '', path] = route.split(' ');
    const response = await fetch(`http://${addressOf(this.ports['http']!)}${path}`, {
      method,
      headers: {
        authorization: `Basic ${btoa(`${ADMIN.username}:${ADMIN.password}`)}`,
        connection: 'close',
        ...(body && { 'content-type': 'application/json' }),
      },
      body: body ? JSON.stringify(body) : null,
      signal: AbortSignal.timeout(30_000),
    });
    const text = await response.text();
    if (response.ok || response.status === tolerated) return text;
    throw new Error(`node ${this.nodeId}: ${route}: ${response.status} ${text}`);
  }

  #reply<Result>(): Promise<Result> {
    const child = this.#process!;
    return new Promise((resolve, reject) => {
      const onExit = () => reject(new Error(`node ${this.nodeId} exited; see ${this.directory}/hub.log`));
      child.once('exit', onExit).once('message', ({ result, error }: { result: Result; error?: string }) => {
        child.off('exit', onExit);
        if (error === undefined) resolve(result);
        else reject(new Error(`node ${this.nodeId}: ${error}`));
      });
    });
  }
}
