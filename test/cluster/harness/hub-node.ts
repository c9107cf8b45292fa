// One hub process of a cluster, with its configuration file and proxies. Requires an up-to-date dist/.
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'smol-toml';
import type { ClusterStatus } from '../../../src/admin/node/cluster.ts';
import { Child, type Finished, run } from '../../helpers/child.ts';
import { startArguments } from '../../helpers/hub-process.ts';
import { addressOf, freePort } from '../../helpers/ports.ts';
import { type Links, type Route, TcpProxy } from './proxy.ts';
import { type Command, Service } from './service.ts';

const PROGRAM = join(import.meta.dirname, '../../../dist/command/main.cjs');

export interface HubSettings {
  /** Extra keys of each client listener, by protocol. There is always a `kafka` and an `http` listener. */
  readonly listeners?: Readonly<Record<string, object>>;
  /** Extra keys of `[server]`. */
  readonly server?: object;
  /** Extra keys of `[cluster]`. */
  readonly cluster?: object;
  /** Appended to the configuration file. */
  readonly toml?: string;
  /** `user:password` for admin requests. */
  readonly login?: string;
  /** The `polylog` script of another release. */
  readonly program?: string;
  /** Options of `node` for `polylog start`. */
  readonly nodeOptions?: readonly string[];
}

export interface HubOptions extends HubSettings {
  readonly nodeId: number;
  readonly directory: string;
  readonly etcdPorts: readonly number[];
  /** Routes peer and etcd connections through proxies. Peer connections are then unencrypted. */
  readonly links?: Links | undefined;
  readonly secret: string;
}

export class HubNode {
  readonly nodeId: number;
  readonly configFile: string;
  readonly dataDirectory: string;
  readonly process: Service;
  readonly proxies: TcpProxy[] = [];
  readonly #options: HubOptions;
  readonly #ports = new Map<string, number>();
  #program: string;

  private constructor(options: HubOptions) {
    this.#options = options;
    this.nodeId = options.nodeId;
    this.configFile = join(options.directory, 'polylog.toml');
    this.dataDirectory = join(options.directory, 'data');
    this.#program = options.program ?? PROGRAM;
    this.process = new Service(this.#startCommand(), `${options.directory}.log`);
  }

  /** Writes the configuration without starting the hub. */
  static async create(options: HubOptions): Promise<HubNode> {
    const hub = new HubNode(options);
    mkdirSync(options.directory, { recursive: true });
    writeFileSync(hub.configFile, await hub.#configText());
    return hub;
  }

  port(protocol: string): number {
    return this.#ports.get(protocol)!;
  }

  address(protocol: string): string {
    return addressOf(this.port(protocol));
  }

  /** Starts the hub and waits until it listens, or resumes it if it is paused. */
  async start(): Promise<void> {
    if (this.process.pid !== undefined) return this.process.resume();
    await this.#openProxies();
    await this.process.start().logged(/"event":"ready"/);
  }

  async stop(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    await this.process.stop(signal);
    for (const proxy of this.proxies) proxy.close();
  }

  /** Makes later starts and commands use another `polylog` script, by default that of this checkout. */
  upgrade(program = PROGRAM): void {
    this.#program = program;
    this.process.command = this.#startCommand();
  }

  /** Kills the hub and deletes its data. */
  async wipe(): Promise<void> {
    await this.stop();
    rmSync(this.dataDirectory, { recursive: true });
  }

  /** Runs a `polylog` command with this hub's configuration file. */
  async command(...args: string[]): Promise<Finished> {
    await this.#openProxies();
    return new Child(process.execPath, [this.#program, ...args, '--config', this.configFile]).finished;
  }

  /** Runs a `polylog` command against this hub's admin API. Throws if it fails. */
  async admin(command: string): Promise<void> {
    await run(process.execPath, [this.#program, ...command.split(' '), '--admin', this.address('http')]);
  }

  /** Calls the admin API. Throws unless the status is 2xx. */
  async request<Body>(method: string, path: string, body?: object): Promise<Body> {
    const text = await this.requestText(method, path, body);
    return text === '' ? (undefined as Body) : JSON.parse(text);
  }

  async requestText(method: string, path: string, body?: object): Promise<string> {
    const { login } = this.#options;
    const response = await fetch(`http://${this.address('http')}${path}`, {
      method,
      headers: {
        ...(body && { 'content-type': 'application/json' }),
        ...(login && { authorization: `Basic ${btoa(login)}` }),
      },
      body: body ? JSON.stringify(body) : null,
      signal: AbortSignal.timeout(20_000),
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`node ${this.nodeId}: ${method} ${path}: ${response.status} ${text}`);
    return text;
  }

  status(): Promise<ClusterStatus> {
    return this.request('GET', '/api/v1/cluster');
  }

  #startCommand(): Command {
    return [
      process.execPath,
      ...(this.#options.nodeOptions ?? []),
      ...startArguments(this.#program, this.configFile),
    ];
  }

  async #openProxies(): Promise<void> {
    for (const proxy of this.proxies) await proxy.listen();
  }

  async #configText(): Promise<string> {
    const { nodeId, etcdPorts, links, secret, listeners, cluster, toml = '' } = this.#options;
    const protocols: Record<string, object> = { kafka: {}, http: {}, ...listeners, peer: {} };
    for (const protocol of Object.keys(protocols)) this.#ports.set(protocol, await freePort());
    if (links) {
      const advertised = await this.#addressVia({ targetPort: this.port('peer'), to: nodeId });
      protocols['peer'] = { anonymous: true, advertised };
    }
    const endpoints = await Promise.all(
      etcdPorts.map((targetPort) => this.#addressVia({ targetPort, from: nodeId, to: 'etcd' })),
    );
    const config = {
      server: { node_id: nodeId, data_dir: this.dataDirectory, ...this.#options.server },
      log: { format: 'json' },
      cluster: { name: 'local', ...(!links && { secret }), etcd: { endpoints }, ...cluster },
      listener: Object.entries(protocols).map(([protocol, keys]) => ({
        name: protocol,
        protocol,
        bind: this.address(protocol),
        ...keys,
      })),
    };
    return `${stringify(config)}\n${toml}`;
  }

  /** Returns the address of a new proxy, or of the target if the hub has no proxies. */
  async #addressVia(route: Omit<Route, 'port'>): Promise<string> {
    const { links } = this.#options;
    if (links === undefined) return addressOf(route.targetPort);
    const port = await freePort();
    this.proxies.push(new TcpProxy(links, { ...route, port }));
    return addressOf(port);
  }
}
