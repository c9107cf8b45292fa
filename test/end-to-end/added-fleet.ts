// A hub or a cluster under the rules of `init --fleet`, with its devices and commands.
import { join } from 'node:path';
import type { IConnectPacket, IPublishPacket } from 'mqtt-packet';
import { expect, onTestFinished } from 'vitest';
import { inProcessPrincipal } from '../../protocols/access/principals.ts';
import { fleetTables } from '../../src/cli/init/fleet.ts';
import type { Broker } from '../../src/lifecycle/running-broker.ts';
import { SkippingClock } from '../helpers/clocks.ts';
import { copyCrashImage } from '../helpers/crash-image.ts';
import { type Connected, connect, subscribe } from '../helpers/mqtt-operations.ts';
import { startSecureHub, TEST_ACTOR } from '../helpers/secure-hub.ts';
import { newDirectory } from '../src/backup/points/fixture.ts';
import { captureCommand } from '../src/cli/run-command.ts';

export const POLL = { timeout: 15_000 };
const listener = (name: string, protocol: string) =>
  `[[listener]]\nname = "${name}"\nprotocol = "${protocol}"\nbind = "127.0.0.1:0"\nauth = ["plain"]\n`;
export const tomlOf = (mqtt = '', partitions = 3) => `${listener('mqtt', 'mqtt')}${listener('api', 'http')}
[topics]
partitions = ${partitions}
[mqtt]
last_values = true
denied_action = "drop"
receipts_topic = "receipts"
${mqtt}
${['admin', 'viewer'].map((role) => `[[user]]\nname = "${role}"\nrole = "${role}"\npassword = "secret"`).join('\n')}
${fleetTables('').replace('password_hash = ""', 'password = "secret"')}`;

export class Fleet {
  readonly #brokers: () => readonly Broker[];
  #turn = 0;

  constructor(brokers: () => readonly Broker[]) {
    this.#brokers = brokers;
  }

  /** Each use goes to the next node. */
  get broker(): Broker {
    const brokers = this.#brokers();
    return brokers[this.#turn++ % brokers.length]!;
  }

  port(listener: string): number {
    return this.broker.listeners().find(({ name }) => name === listener)!.port;
  }

  async add(...names: string[]): Promise<void> {
    const { users } = this.broker.hub;
    for (const name of names)
      await users.put(TEST_ACTOR, name, { password: 'secret', isDevice: true }, 'create');
    await this.settle(...names);
  }

  async remove(...names: string[]): Promise<void> {
    for (const name of names) await this.broker.hub.users.remove(TEST_ACTOR, name);
    await this.settle(...names);
  }

  async settle(...names: string[]): Promise<void> {
    for (const { hub } of this.#brokers()) await hub.cluster.sync();
    expect(await this.broker.messaging!.devices.settle(names)).toBe(true);
  }

  async logIn(
    user: string,
    fields: Partial<IConnectPacket> = {},
    version: 3 | 4 | 5 = 4,
  ): Promise<Connected> {
    const client = await connect(this.port('mqtt'), { ...loginOf(user), ...fields }, version);
    onTestFinished(() => void client.socket.destroy());
    return client;
  }

  /** The payload is also the receipt ID. */
  async command(target: string, id: string, expirySeconds?: number, qos: 0 | 1 | 2 = 1): Promise<void> {
    const result = await this.broker.messaging!.publisher.publish(inProcessPrincipal(''), {
      topic: `commands/${target}`,
      payload: Buffer.from(id),
      qos,
      retain: false,
      userProperties: [['polylog.receipt', id]],
      expirySeconds,
    });
    expect(result.refused).toBeUndefined();
  }

  /** Waits until every node can read the topic's records so far. */
  async awaitReadable(topic: string): Promise<void> {
    const logsOf = ({ hub }: Broker) => hub.topics.get(topic)!.partitions;
    const brokers = this.#brokers();
    const endOf = (index: number) => Math.max(...brokers.map((each) => logsOf(each)[index]!.logEndOffset));
    const isCurrent = (each: Broker) => logsOf(each).every((log, index) => log.highWatermark >= endOf(index));
    await expect.poll(() => brokers.every(isCurrent), POLL).toBe(true);
  }

  async history(filter: string): Promise<() => IPublishPacket[]> {
    const reader = await this.logIn('backend', { clientId: '', clean: true });
    await subscribe(reader, { topic: `$replay/earliest/${filter}`, qos: 0 });
    return () => reader.received.filter((packet) => packet.cmd === 'publish');
  }

  async expectReceipts(device: string, ...expected: string[]): Promise<void> {
    const packets = await this.history(`receipts/${device}`);
    const receipts = () => packets().map(({ payload }) => JSON.parse(`${payload}`));
    await expect
      .poll(
        () =>
          receipts()
            .map(({ id, outcome, reason }) => `${id} ${reason ?? outcome}`)
            .sort(),
        POLL,
      )
      .toEqual(expected.sort());
  }

  async get(path: string) {
    const headers = { authorization: `Basic ${btoa('admin:secret')}` };
    return (await fetch(`http://127.0.0.1:${this.port('api')}/api/v1/${path}`, { headers })).json();
  }

  async polylog(command: string, expectedCode = 0): Promise<string> {
    return (await this.outputOf(command, expectedCode)).out;
  }

  async outputOf(command: string, expectedCode = 0): Promise<{ out: string; err: string }> {
    const environment = {
      POLYLOG_ADMIN: `127.0.0.1:${this.port('api')}`,
      POLYLOG_USER: 'admin',
      POLYLOG_PASSWORD: 'secret',
    };
    const { exitCode, out, err } = await captureCommand(command, '', { environment });
    expect(exitCode, err).toBe(expectedCode);
    return { out, err };
  }

  async leave(client: Connected, name: string): Promise<void> {
    client.send({ cmd: 'disconnect' });
    expect(await client.end()).toEqual([]);
    await this.awaitOffline(name);
  }

  async awaitOffline(name: string): Promise<void> {
    await expect.poll(() => this.get(`mqtt/devices/${name}`), POLL).toMatchObject({ connected: false });
  }
}

export function loginOf(user: string) {
  return { clientId: user, username: user, password: Buffer.from('secret'), clean: false };
}

export async function expectCommands(device: Connected, ...expected: string[]): Promise<void> {
  for (const id of expected) {
    const { payload, qos, messageId } = await device.expect('publish');
    expect(`${payload}`).toBe(id);
    if (qos > 0) device.send({ cmd: 'puback', messageId: messageId! });
  }
}

export async function startFleet(
  directory = newDirectory(),
  mqtt = '',
  clock = new SkippingClock(),
  partitions = 3,
) {
  const hub = await startSecureHub(tomlOf(mqtt, partitions), { directory, clock });
  onTestFinished(hub.stop);
  return Object.assign(new Fleet(() => [hub.broker]), { directory, clock, reload: hub.reload });
}

export function crashImageOf({ directory }: { directory: string }): string {
  const image = newDirectory();
  copyCrashImage(join(directory, 'data'), join(image, 'data'));
  return image;
}
