// A hub process with real Kafka and MQTT clients.
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import { connectAsync, type IClientOptions } from 'mqtt';
import { type HubProcess, startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';

export const PASSWORD = 'correct horse battery';

const MAPPING = '[[mapping]]\nmatch = "device/{id}/state"\ntopic = "states"\nkey = "{id}"\n';
/** One user per role, named after it. */
const USERS = ['admin', 'operator', 'viewer']
  .map((role) => `[[user]]\nname = "${role}"\nrole = "${role}"\npassword = "${PASSWORD}"\n`)
  .join('');

export class Site {
  readonly isSecure: boolean;
  readonly #toml: string;
  readonly #directory = temporaryDirectory();
  readonly #closers: (() => Promise<unknown>)[] = [];
  hub!: HubProcess;

  /** @param toml further sections of the configuration */
  constructor(isSecure: boolean, toml = '') {
    this.#toml = toml;
    this.isSecure = isSecure;
  }

  /** A restart keeps the data and the ports. */
  async start(): Promise<void> {
    const ports = { kafka: this.hub?.kafkaPort, mqtt: this.hub?.mqttPort, http: this.hub?.adminPort };
    const auth = this.isSecure ? 'auth = ["plain"]\n' : '';
    const listeners = Object.entries(ports).map(
      ([name, port = 0]) =>
        `[[listener]]\nname = "${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:${port}"\n${auth}`,
    );
    this.hub = await startHubProcess(
      this.#directory.path,
      listeners.join('') + MAPPING + this.#toml + (this.isSecure ? USERS : ''),
      [],
    );
  }

  async mqtt(clientId: string, options: IClientOptions = {}) {
    const login = this.isSecure ? { username: 'admin', password: PASSWORD } : {};
    const client = await connectAsync(`mqtt://127.0.0.1:${this.hub.mqttPort}`, {
      clientId,
      protocolVersion: 5,
      reconnectPeriod: 0,
      ...login,
      ...options,
    });
    this.#closers.push(async () => client.end(true));
    return client;
  }

  async producer(transactionalId?: string) {
    const producer = this.#kafka().producer({
      createPartitioner: Partitioners.DefaultPartitioner,
      ...(transactionalId && { transactionalId, transactionTimeout: 600_000 }),
    });
    await producer.connect();
    this.#closers.push(() => producer.disconnect());
    return producer;
  }

  /** Calls the API as an administrator. With a body, the default method is POST. */
  async api(path: string, body?: object, method = body ? 'POST' : 'GET') {
    const login = this.isSecure ? { authorization: `Basic ${btoa(`admin:${PASSWORD}`)}` } : {};
    const response = await fetch(`${this.hub.adminUrl}/api/v1/${path}`, {
      headers: { ...login, ...(body && { 'content-type': 'application/json' }) },
      method,
      ...(body && { body: JSON.stringify(body) }),
    });
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
    return response.status === 204 ? undefined : response.json();
  }

  async close(): Promise<void> {
    await Promise.all(this.#closers.map((close) => close()));
    await this.hub?.kill();
    this.#directory.remove();
  }

  #kafka(): Kafka {
    const login = this.isSecure
      ? { sasl: { mechanism: 'plain' as const, username: 'admin', password: PASSWORD } }
      : {};
    return new Kafka({ brokers: [`127.0.0.1:${this.hub.kafkaPort}`], logLevel: logLevel.NOTHING, ...login });
  }
}
