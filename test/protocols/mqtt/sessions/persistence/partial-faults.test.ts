// Sessions on a single node whose data partitions and state partitions fail or recover at different times.
import { describe, expect, it, vi } from 'vitest';
import { type Connected, publish, publishPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { type Serving, serve } from '../../front-end-fixture.ts';
import {
  crash,
  leave,
  message,
  PERSISTENT,
  ping,
  recordCount,
  roundTrip,
  stateLogOf,
} from './sessions-fixture.ts';

const FULL = { refused: 'disk-full', message: 'the disk is full' } as const;
const WILL = { topic: 't', payload: Buffer.from('gone'), qos: 1 };

const connect = (broker: Serving, fields = {}) =>
  broker.client(5, { clientId: 'p', ...PERSISTENT, ...fields });

const logged = ({ hub }: Serving, name: string) =>
  untilTrue(() => hub.log.entries.some(({ event }) => event === name));

async function failFinalWrite(broker: Serving, disconnect: () => unknown): Promise<void> {
  stateLogOf(broker).rejection = FULL;
  await disconnect();
  await logged(broker, 'mqtt-session-not-stored');
  stateLogOf(broker).rejection = undefined;
}

describe('after a failed state write', () => {
  it.each([
    ['persistent', {}],
    ['clean', { clean: true, properties: {} }],
  ])('a restart does not publish the discarded will of a %s session', async (_label, fields) => {
    const broker = await serve();
    const client = await connect(broker, { will: WILL, ...fields });
    await failFinalWrite(broker, () => leave(client));
    broker.hub.clock.advance(2000);
    await broker.expectAlive();
    await ping(await (await crash(broker))('p'));
    expect(recordCount(broker, 't')).toBe(0);
  });

  it('a delayed will does not make its session expire early', async () => {
    const broker = await serve();
    broker.hub.clock.jump(7_200_000);
    const client = await connect(broker, { will: { ...WILL, properties: { willDelayInterval: 1 } } });
    await failFinalWrite(broker, () => client.socket.destroy());
    broker.hub.clock.advance(1000);
    await untilTrue(() => recordCount(broker, 't') === 1);
    expect((await connect(broker)).connack.sessionPresent).toBe(true);
  });

  it('the expiry interval of DISCONNECT applies', async () => {
    const broker = await serve();
    const client = await connect(broker, { properties: { sessionExpiryInterval: 1 } });
    await failFinalWrite(broker, () =>
      client.send({ cmd: 'disconnect', properties: { sessionExpiryInterval: 3600 } }),
    );
    broker.hub.clock.advance(1500);
    expect((await connect(broker)).connack.sessionPresent).toBe(true);
  });

  it('the final write does not keep a subscription without its cursors', async () => {
    const broker = await serve();
    const client = await connect(broker);
    await subscribe(client, 't');
    const rejections = [FULL];
    Object.defineProperty(stateLogOf(broker), 'rejection', { get: () => rejections.shift() });
    client.send({ cmd: 'unsubscribe', messageId: 9, unsubscriptions: ['t'] });
    await client.end();
    const resumed = await connect(broker);
    resumed.send({ cmd: 'unsubscribe', messageId: 9, unsubscriptions: ['t'] });
    expect(await resumed.expect('unsuback')).toMatchObject({ granted: [0x11] });
  });
});

describe('while only a data partition is unavailable', () => {
  it('a refused QoS 2 publish does not make crash recovery restore released packet IDs', async () => {
    const broker = await serve();
    const [partition] = broker.hub.topics.getOrCreate('t').partitions;
    const client = await connect(broker);
    client.send(publishPacket('t', { qos: 2, messageId: 1 }));
    await client.expect('pubrec');
    partition.rejection = FULL;
    client.send(publishPacket('t', { qos: 2, messageId: 2 }));
    await logged(broker, 'mqtt-publish-waiting');
    client.send({ cmd: 'pubrel', messageId: 1 });
    await client.expect('pubcomp');
    const resumed = await (await crash(broker))('p');
    partition.rejection = undefined;
    resumed.send(publishPacket('t', { qos: 2, messageId: 1 }));
    await resumed.expect('pubrec');
    expect(recordCount(broker, 't')).toBe(2);
  });

  describe.each(['t', '$share/g/t'])('an unacknowledged message of %s', (filter) => {
    async function resumeWithFailingReads(rejection: object) {
      const broker = await serve();
      const [partition] = broker.hub.topics.getOrCreate('t').partitions;
      const client = await connect(broker);
      await subscribe(client, filter);
      await publish(await broker.client(5), 't');
      await message(client);
      await leave(client);
      const read = vi.spyOn(partition, 'read').mockResolvedValue({ ...rejection, message: 'unreadable' });
      const resumed = await connect(broker);
      await untilTrue(() => read.mock.calls.length > 0);
      await roundTrip(resumed);
      return { broker, read, resumed };
    }

    it.each([{ refused: 'not-leader' }, { refused: 'storage', isTemporary: true }])(
      'waits for the end of %j',
      async (rejection) => {
        const { broker, read, resumed } = await resumeWithFailingReads(rejection);
        read.mockRestore();
        broker.hub.clock.advance(500);
        expect(await message(resumed)).toMatchObject({ topic: 't' });
      },
    );

    it.each([{ refused: 'storage' }, { refused: 'not-leader', isTemporary: false }])(
      'outlasts %j without blocking other messages',
      async (rejection) => {
        const { broker, read, resumed } = await resumeWithFailingReads(rejection);
        await subscribe(resumed, 'other');
        await publish(await broker.client(5), 'other');
        expect(await message(resumed)).toMatchObject({ topic: 'other' });
        read.mockRestore();
        broker.hub.clock.advance(1000);
        expect(await message(resumed)).toMatchObject({ topic: 't' });
      },
    );
  });
});

describe('a session that resumes with a full window of messages from a failed partition', () => {
  async function resume(queued: readonly string[] = [], qos: 1 | 2 = 1) {
    const broker = await serve();
    const [partition] = broker.hub.topics.getOrCreate('t').partitions;
    const reconnect = () => connect(broker, { properties: { ...PERSISTENT.properties, receiveMaximum: 2 } });
    const publisher = await broker.client(5);
    const send = (topic: string, payload: string) => publish(publisher, topic, { payload, qos });
    const client = await reconnect();
    await subscribe(client, { topic: 't', qos }, 'other');
    for (const payload of ['a', 'b', ...queued]) await send('t', payload);
    const ids = [(await message(client)).messageId!, (await message(client)).messageId!];
    await leave(client);
    await send('other', 'overtakes');
    const read = vi.spyOn(partition, 'read').mockResolvedValue({ refused: 'storage', message: 'offline' });
    const resumed = await reconnect();
    await take(resumed, 'overtakes');
    await ping(resumed);
    return { broker, read, resumed, reconnect, send, ids };
  }

  async function take(client: Connected, payload: string) {
    const packet = await message(client);
    expect(String(packet.payload)).toBe(payload);
    client.send({ cmd: 'puback', messageId: packet.messageId! });
    return packet;
  }

  it.each([[[]], [['queued']]])('gets them before the backlog %j and later messages', async (queued) => {
    const { broker, read, resumed, send, ids } = await resume(queued);
    broker.hub.clock.advance(60_000);
    await ping(resumed);
    read.mockRestore();
    await send('t', 'later');
    await send('other', 'live');
    await take(resumed, 'live');
    broker.hub.clock.advance(1000);
    expect(await take(resumed, 'a')).toMatchObject({ dup: true, messageId: ids[0] });
    expect(await take(resumed, 'b')).toMatchObject({ dup: true, messageId: ids[1] });
    for (const payload of [...queued, 'later']) await take(resumed, payload);
  });

  it('keeps them for its next connection', async () => {
    const { read, resumed, reconnect } = await resume(['queued']);
    await leave(resumed);
    read.mockRestore();
    const next = await reconnect();
    for (const payload of ['a', 'b', 'queued']) await take(next, payload);
  });

  it('stays within its Receive Maximum when the partition returns', async () => {
    const { broker, read, resumed, send } = await resume();
    for (const payload of ['x', 'y', 'z']) await send('other', payload);
    const { messageId } = await message(resumed);
    await message(resumed);
    read.mockRestore();
    broker.hub.clock.advance(1000);
    await ping(resumed);
    resumed.send({ cmd: 'puback', messageId: messageId! });
    expect(String((await message(resumed)).payload)).toBe('a');
    await ping(resumed);
  });

  it('does not get a QoS 2 message again that it has answered meanwhile', async () => {
    const { broker, read, resumed, ids } = await resume([], 2);
    resumed.send({ cmd: 'pubrec', messageId: ids[0]! });
    await resumed.expect('pubrel');
    read.mockRestore();
    broker.hub.clock.advance(1000);
    expect(await message(resumed)).toMatchObject({ messageId: ids[1], qos: 2 });
  });
});
