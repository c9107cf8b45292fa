// A hub from `polylog init --fleet`, on free ports.
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { connectAsync, type IClientOptions, type MqttClient } from 'mqtt';
import {
  type HubProcess,
  OWN_PROGRAM,
  startConfiguredHub,
  temporaryDirectory,
} from '../helpers/hub-process.ts';

export const run = promisify(execFile);

export class FleetSite {
  readonly #directory = temporaryDirectory();
  readonly #clients: MqttClient[] = [];
  #toml: string | undefined;
  hub!: HubProcess;

  get adminPassword(): string {
    return this.read('admin.password').trim();
  }

  read(name: string): string {
    return readFileSync(join(this.#directory.path, name), 'utf8');
  }

  /** A restart keeps the data and the ports. */
  async start(): Promise<void> {
    const cwd = this.#directory.path;
    if (this.#toml === undefined) {
      await run(process.execPath, [OWN_PROGRAM, 'init', '--fleet', '--host', '127.0.0.1'], { cwd });
      this.#toml = this.read('polylog.toml').replace('name = "local"', 'name = "http"');
    }
    const ports: Record<string, number> = {
      9093: this.hub?.kafkaPort,
      8883: this.hub?.mqttPort,
      9640: this.hub?.adminPort,
    };
    const toml = this.#toml.replace(
      /^(bind = "127\.0\.0\.1):(\d+)/gm,
      (_, start, port) => `${start}:${ports[port] ?? 0}`,
    );
    const file = join(cwd, 'polylog.toml');
    writeFileSync(file, `${toml}\n[log]\nformat = "json"\n`);
    this.hub = await startConfiguredHub(cwd, file);
  }

  async mqtt(
    name: string,
    password: string,
    options: IClientOptions = {},
    url = `mqtts://127.0.0.1:${this.hub.mqttPort}`,
  ): Promise<MqttClient> {
    const client = await connectAsync(url, {
      clientId: name,
      username: name,
      password,
      ca: this.read('ca.pem'),
      reconnectPeriod: 0,
      ...options,
    });
    this.#clients.push(client.on('error', () => undefined));
    return client;
  }

  /** Calls the API as an administrator. With a body, the method is POST. */
  async api(path: string, body?: object) {
    const response = await fetch(`${this.hub.adminUrl}/api/v1/${path}`, {
      headers: {
        authorization: `Basic ${btoa(`admin:${this.adminPassword}`)}`,
        'content-type': 'application/json',
      },
      ...(body && { method: 'POST', body: JSON.stringify(body) }),
    });
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
    return response.json();
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.end(true);
    await this.hub?.kill();
    this.#directory.remove();
  }
}
