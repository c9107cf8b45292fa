// A secured hub process with 1 GiB of memory and two users. `greedy` and `ordinary` may each use the topics, groups and
// transactional IDs that start with their name, and so the MQTT topics under `greedy/` and `ordinary/`.
//
// Creating a cgroup needs privileges, so the hub gets the limit from `server.memory_limit` and the heap size that Node
// chooses in such a cgroup, and its peak resident size is checked instead.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connectAsync, type IClientOptions, type MqttClient } from 'mqtt';
import {
  type HubProcess,
  startConfiguredHub,
  takeUnexpectedExits,
  temporaryDirectory,
} from '../../helpers/hub-process.ts';
import { Bytes, Cursor, RawKafka } from '../../helpers/raw-kafka.ts';

export const MIB = 1024 ** 2;
export const MEMORY_LIMIT_BYTES = 1024 * MIB;
const HEAP_LIMIT_MIB = 512;
const SASL_HANDSHAKE = 17;
const SASL_AUTHENTICATE = 36;

/** `admin` has the role of that name. The others have no role. */
export type User = 'greedy' | 'ordinary' | 'admin';

export const passwordOf = (user: string): string => `${user}-password`;
export const basicAuthorization = (user: string): string => `Basic ${btoa(`${user}:${passwordOf(user)}`)}`;

function configText(extraToml: string, listenerKeys: string): string {
  const listener = (name: string): string =>
    `[[listener]]\nname = "${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:0"\nauth = ["plain"]\n${listenerKeys}`;
  const user = (name: string): string => `[[user]]\nname = "${name}"\npassword = "${passwordOf(name)}"`;
  const rule = (resource: string): string =>
    `[[access]]\nuser = "*"\nallow = ["all"]\n${resource} = "{user}*"`;
  return [
    `[server]\ndata_dir = "data"\nmemory_limit = "${MEMORY_LIMIT_BYTES / MIB}MiB"`,
    '[log]\nformat = "json"',
    ...['kafka', 'mqtt', 'http'].map(listener),
    ...['greedy', 'ordinary'].map(user),
    `${user('admin')}\nrole = "admin"`,
    ...['topic', 'group', 'transactional_id'].map(rule),
    ...['greedy', 'ordinary', 'ordinary-kafka'].map((name) => `[[topic]]\nname = "${name}"`),
    extraToml,
  ].join('\n');
}

export class LimitedHub {
  readonly process: HubProcess;
  readonly #cleanups: (() => void)[];

  private constructor(process: HubProcess, removeDirectory: () => void) {
    this.process = process;
    this.#cleanups = [removeDirectory];
  }

  /** @param extraToml further tables, such as `[mqtt]` or `[[quota]]` */
  static async start(extraToml = '', listenerKeys = ''): Promise<LimitedHub> {
    const directory = temporaryDirectory();
    const config = join(directory.path, 'polylog.toml');
    writeFileSync(config, configText(extraToml, listenerKeys));
    const hub = await startConfiguredHub(directory.path, config, [`--max-old-space-size=${HEAP_LIMIT_MIB}`]);
    return new LimitedHub(hub, directory.remove);
  }

  /** Opens an MQTT 5 connection, which `stop` closes. */
  async mqtt(user: string, options: IClientOptions = {}): Promise<MqttClient> {
    const client = await connectAsync(
      `mqtt://127.0.0.1:${this.process.mqttPort}`,
      {
        protocolVersion: 5,
        reconnectPeriod: 0,
        username: user,
        password: passwordOf(user),
        ...options,
      },
      false,
    );
    client.on('error', () => undefined);
    this.#cleanups.push(() => client.end(true));
    return client;
  }

  /** Opens a Kafka connection and logs in with SASL/PLAIN. `stop` closes it. */
  async kafka(user: string): Promise<RawKafka> {
    const client = await RawKafka.connect(this.process.kafkaPort);
    this.#cleanups.push(() => client.close());
    await client.request(SASL_HANDSHAKE, 1, new Bytes().string('PLAIN').done());
    const token = new Bytes().bytes(Buffer.from(`\0${user}\0${passwordOf(user)}`)).done();
    const error = new Cursor(await client.request(SASL_AUTHENTICATE, 0, token)).i16();
    if (error !== 0) throw new Error(`Kafka login of ${user}: error ${error}`);
    return client;
  }

  /** @param path relative to `/api/v1` */
  http(user: string, path: string, init: RequestInit = {}): Promise<Response> {
    const headers = new Headers(init.headers);
    headers.set('authorization', basicAuthorization(user));
    if (init.body !== undefined && !headers.has('content-type'))
      headers.set('content-type', 'application/json');
    return fetch(`${this.process.adminUrl}/api/v1${path}`, { ...init, headers });
  }

  /** The highest resident size since the hub started. */
  peakResidentBytes(): number {
    const status = readFileSync(`/proc/${this.process.pid}/status`, 'utf8');
    return Number(/^VmHWM:\s+(\d+) kB/m.exec(status)?.[1]) * 1024;
  }

  /** Throws if the hub has exited, or has used more memory than a cgroup would have allowed. */
  assertSurvived(): void {
    const [exit] = takeUnexpectedExits();
    if (exit !== undefined) throw new Error(exit);
    const peakBytes = this.peakResidentBytes();
    if (!(peakBytes <= MEMORY_LIMIT_BYTES))
      throw new Error(`the hub used ${Math.round(peakBytes / MIB)} MiB of ${MEMORY_LIMIT_BYTES / MIB} MiB`);
  }

  async stop(): Promise<void> {
    await this.process.kill();
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
  }
}
