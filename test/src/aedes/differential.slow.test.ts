// The same client traffic against aedes with its memory store and with Polylog's.
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { Aedes } from 'aedes';
import type { IConnectPacket, IPublishPacket } from 'mqtt-packet';
import { describe, expect, it, onTestFinished } from 'vitest';
import { openAedesStore } from '../../../src/aedes/aedes-store.ts';
import { portOf, withPort } from '../../../src/embedded/port.ts';
import type { Polylog } from '../../../src/polylog.ts';
import {
  connect as connectTo,
  publishPacket,
  subscribe as subscribeTo,
} from '../../helpers/mqtt-operations.ts';
import type { RawMqtt } from '../../helpers/raw-mqtt.ts';
import { openAedesFixture } from './aedes-fixture.ts';

type Qos = 0 | 1 | 2;

/** Polylog with a hook before each append. The append is rejected if the hook returns false. */
async function openHub(beforeAppend: () => boolean | Promise<boolean> = () => true): Promise<Polylog> {
  const polylog = await openAedesFixture();
  onTestFinished(() => polylog.close());
  const { hub, messaging } = portOf(polylog);
  const publish: typeof messaging.publisher.publish = async (...request) =>
    (await beforeAppend())
      ? messaging.publisher.publish(...request)
      : { refused: 'storage', message: 'disk full' };
  return withPort(polylog, { hub, messaging: { ...messaging, publisher: { publish } } });
}

/** Uses the memory store if there is no hub. */
async function startBroker(hub: Polylog | undefined) {
  const aedes = await Aedes.createBroker(hub && (await openAedesStore(hub)));
  const server = createServer({ noDelay: true }, aedes.handle).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(async () => {
    await new Promise<void>((resolve) => aedes.close(resolve));
    server.close();
  });
  const connect = (clientId: string, options: Partial<IConnectPacket> = {}) =>
    connectTo((server.address() as AddressInfo).port, { clientId, clean: false, ...options }, 4);
  const subscribe = async (clientId: string, qos: Qos = 2) => {
    const client = await connect(clientId);
    await subscribeTo(client, { topic: 'plant/#', qos });
    return client;
  };
  const publish = (packet: IPublishPacket) =>
    new Promise<void>((resolve, reject) =>
      aedes.publish(packet, (error) => (error ? reject(error) : resolve())),
    );
  return { aedes, connect, subscribe, publish };
}

function message(payload: string, qos: Qos, more: Partial<IPublishPacket> = {}): IPublishPacket {
  return publishPacket('plant/a', { payload, qos, ...more });
}

const numbers = (count: number): string[] => Array.from({ length: count }, (_, index) => `${index}`);

async function disconnect(client: RawMqtt): Promise<void> {
  client.send({ cmd: 'disconnect' });
  await client.end();
}

/** Acknowledges messages and returns their payloads. */
async function receive(client: RawMqtt, count: number): Promise<string[]> {
  const payloads: string[] = [];
  while (payloads.length < count) {
    const packet = await client.next();
    const { messageId = 0 } = packet;
    if (packet.cmd === 'pubrel') client.send({ cmd: 'pubcomp', messageId });
    if (packet.cmd !== 'publish') continue;
    payloads.push(`${packet.payload}`);
    if (packet.qos > 0) client.send({ cmd: packet.qos === 1 ? 'puback' : 'pubrec', messageId });
  }
  return payloads;
}

/** Holds appends until `release` is called. */
function appendGate() {
  const gate = new EventTarget();
  const released = once(gate, 'release').then(() => true);
  return {
    reached: once(gate, 'reach'),
    release: () => gate.dispatchEvent(new Event('release')),
    wait: () => {
      gate.dispatchEvent(new Event('reach'));
      return released;
    },
  };
}

describe.each(['memory', 'polylog'])('aedes with the %s store', (store) => {
  const start = async () => startBroker(store === 'polylog' ? await openHub() : undefined);

  it('keeps retained and other messages in order, live and queued', async () => {
    const broker = await start();
    await disconnect(await broker.subscribe('away'));
    const live = await broker.subscribe('live');
    const publisher = await broker.connect('publisher');
    publisher.send(
      ...numbers(10).map((n, index) => message(n, 1, { messageId: index + 1, retain: index % 2 === 0 })),
    );
    expect(await receive(live, 10)).toEqual(numbers(10));
    expect(await receive(await broker.connect('away'), 10)).toEqual(numbers(10));
    expect(await receive(await broker.subscribe('new'), 1)).toEqual(['8']);
  });

  it.each([1, 2] as const)(
    'delivers each QoS %i message once to a session that resumes under load',
    async (qos) => {
      const broker = await start();
      await disconnect(await broker.subscribe('returning'));
      const sent = numbers(60);
      const publishAll = (payloads: string[]) =>
        Promise.all(payloads.map((n) => broker.publish(message(n, qos))));
      await publishAll(sent.slice(0, 30));
      const client = await broker.connect('returning');
      // The replay has begun. Before that, the memory store itself can send a message twice.
      await client.until(() => client.received.length > 1);
      const [received] = await Promise.all([receive(client, 60), publishAll(sent.slice(30))]);
      // The memory store lets live messages overtake the backlog.
      if (store === 'memory') received.sort((a, b) => Number(a) - Number(b));
      expect(received).toEqual(sent);
      await broker.publish(message('end', qos));
      expect(await receive(client, 1)).toEqual(['end']);
    },
  );

  it('publishes a resent QoS 2 message once and frees its identifier at PUBREL', async () => {
    const broker = await start();
    const live = await broker.subscribe('live');
    const first = await broker.connect('publisher');
    first.send(message('once', 2));
    await first.expect('pubrec');
    const second = await broker.connect('publisher');
    second.send(message('once', 2, { dup: true }));
    await second.expect('pubrec');
    second.send({ cmd: 'pubrel', messageId: 1 });
    await second.expect('pubcomp');
    second.send(message('next', 2));
    expect(await receive(live, 2)).toEqual(['once', 'next']);
  });

  it('continues after a publish that aedes rejects', async () => {
    const broker = await start();
    const live = await broker.subscribe('live');
    await expect(broker.publish(message('deep', 1, { topic: 'plant/'.repeat(200) }))).rejects.toThrow(
      'levels',
    );
    await broker.publish(message('next', 1));
    expect(await receive(live, 1)).toEqual(['next']);
  });
});

describe('aedes with a log that delays or rejects appends', () => {
  it('does not acknowledge, retain or queue a rejected QoS 2 message', async () => {
    let accepts = false;
    const broker = await startBroker(await openHub(() => accepts));
    await disconnect(await broker.subscribe('away'));
    for (const dup of [false, true]) {
      const publisher = await broker.connect('publisher');
      publisher.send(message('refused', 2, { dup, retain: true }));
      await expect(publisher.next()).rejects.toThrow('the connection ended');
    }
    const live = await broker.subscribe('live');
    accepts = true;
    const publisher = await broker.connect('publisher');
    publisher.send(message('accepted', 2, { dup: true }));
    await publisher.expect('pubrec');
    expect(await receive(live, 1)).toEqual(['accepted']);
    expect(await receive(await broker.connect('away'), 1)).toEqual(['accepted']);
  });

  it('delivers once if clients resume, subscribe and resend during the append', async () => {
    const gate = appendGate();
    const broker = await startBroker(await openHub(gate.wait));
    await disconnect(await broker.subscribe('returning'));
    (await broker.connect('publisher')).send(message('held', 2));
    await gate.reached;
    const publisher = await broker.connect('publisher');
    publisher.send(message('held', 2, { dup: true }));
    const clients = [await broker.connect('returning'), await broker.subscribe('new')];
    expect(publisher.received.map(({ cmd }) => cmd)).toEqual(['connack']);
    gate.release();
    await publisher.expect('pubrec');
    await broker.publish(message('end', 2));
    for (const client of clients) expect(await receive(client, 2)).toEqual(['held', 'end']);
  });

  it('sends CONNACK, the backlog and then messages published during the handshake', async () => {
    const broker = await startBroker(await openHub());
    await disconnect(await broker.subscribe('returning'));
    await broker.publish(message('0', 1));
    const publishing: Promise<void>[] = [];
    let isReady = false;
    broker.aedes.once('clientReady', () => {
      isReady = true;
    });
    const connecting = broker.connect('returning', { will: { topic: 'will', payload: Buffer.from('gone') } });
    while (!isReady && publishing.length < 300) {
      publishing.push(broker.publish(message(`${publishing.length + 1}`, 1)));
      await new Promise((resolve) => setImmediate(resolve));
    }
    await Promise.all([...publishing, broker.publish(message('end', 1))]);
    const expected = [...numbers(publishing.length + 1), 'end'];
    expect(await receive(await connecting, expected.length)).toEqual(expected);
  });

  it.each([0, 2] as const)('keeps retained and other QoS %i messages in order', async (qos) => {
    const broker = await startBroker(await openHub());
    const live = await broker.subscribe('live');
    const publisher = await broker.connect('publisher');
    publisher.send(
      ...numbers(10).map((n, index) => message(n, qos, { messageId: index + 1, retain: index % 2 === 0 })),
    );
    expect(await receive(live, 10)).toEqual(numbers(10));
  });
});
