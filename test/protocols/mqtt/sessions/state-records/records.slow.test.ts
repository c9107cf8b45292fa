// Session state records: write volume with many partitions or subscriptions, recovery, and older format versions.
import type { IPublishPacket } from 'mqtt-packet';
import { describe, expect, it } from 'vitest';
import { SubscriptionChunks } from '../../../../../protocols/mqtt/sessions/persistence/subscription-chunks.ts';
import {
  decodeCursors,
  decodeDelivery,
  encodeCursors,
  encodeDelivery,
} from '../../../../../protocols/mqtt/sessions/state-records/delivery-record.ts';
import {
  encodePositions,
  mergePositions,
  writePositions,
} from '../../../../../protocols/mqtt/sessions/state-records/log-positions.ts';
import {
  RecordUnreadable,
  RecordWriter,
} from '../../../../../protocols/mqtt/sessions/state-records/record-bytes.ts';
import {
  decodeSession,
  encodeSession,
  RECORD_KIND,
  recordKey,
} from '../../../../../protocols/mqtt/sessions/state-records/session-records.ts';
import {
  decodeGroup,
  encodeGroup,
} from '../../../../../protocols/mqtt/sessions/state-records/share-record.ts';
import {
  decodeSubscriptions,
  encodeSubscriptions,
} from '../../../../../protocols/mqtt/sessions/state-records/subscription-record.ts';
import type { Connected } from '../../../../helpers/mqtt-operations.ts';
import { publishPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { turns } from '../../../../helpers/turns.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import type { Serving } from '../../front-end-fixture.ts';
import { serve } from '../../front-end-fixture.ts';
import { crash, leave, message, PERSISTENT, ping, stateLogOf } from '../persistence/sessions-fixture.ts';

const TOPICS = 200;

/** Starts a broker with more non-empty topics than a delivery record lists inline. */
async function serveManyTopics(): Promise<Serving> {
  // The device's last state would be written beside the session's records.
  const broker = await serve({ lastValues: false });
  for (let index = 0; index < TOPICS; index++) await broker.hub.produce(`t${index}`, { value: 'old' });
  return broker;
}

/** Records written since `from`, by the kind of their key. */
function written(broker: Serving, from: number): { readonly kind: string; readonly bytes: number }[] {
  return recordsOf(broker)
    .slice(from)
    .map(({ key, value }) => ({ kind: String.fromCharCode(key[0]!), bytes: value?.length ?? 0 }));
}

const recordsOf = (broker: Serving) => stateLogOf(broker).partitions.flat();

const ack = (client: Connected, { messageId }: IPublishPacket) =>
  client.send({ cmd: 'puback', messageId: messageId! });

async function advanceSecond({ hub }: Serving): Promise<void> {
  hub.clock.advance(1000);
  await turns(10);
}

describe('cursors of very many partitions', () => {
  it('are written in full on SUBSCRIBE, then only for partitions with deliveries', async () => {
    const broker = await serveManyTopics();
    const client = await broker.client(5, { clientId: 'one', ...PERSISTENT });
    await subscribe(client, '#');
    expect(written(broker, 0).find(({ kind }) => kind === 'k')!.bytes).toBeGreaterThan(TOPICS * 3);
    const before = recordsOf(broker).length;
    for (let round = 0; round < 5; round++) {
      for (let index = 0; index < 3; index++) await broker.hub.produce(`t${index}`, { value: 'new' });
      for (let index = 0; index < 3; index++) ack(client, await message(client));
      await ping(client);
      await advanceSecond(broker);
    }
    const after = written(broker, before);
    expect(new Set(after.map(({ kind }) => kind))).toEqual(new Set(['c']));
    for (const { bytes } of after) expect(bytes).toBeLessThan(100);
  });

  it.each(['a crash', 'a stop', 'another connection'])('are restored after %s', async (scenario) => {
    const broker = await serveManyTopics();
    const client = await broker.client(5, { clientId: 'one', ...PERSISTENT });
    await subscribe(client, 't1');
    await subscribe(client, 't2');
    for (const topic of ['t1', 't3', 't2', 't1'])
      await broker.hub.produce(topic, { value: `first ${topic}` });
    for (const value of ['first t1', 'first t2', 'first t1']) {
      const packet = await message(client);
      expect(packet.payload.toString()).toBe(value);
      ack(client, packet);
    }
    await ping(client);
    await advanceSecond(broker);
    if (scenario !== 'a crash') await leave(client);
    const connect =
      scenario === 'another connection'
        ? (clientId: string) => broker.client(5, { clientId, ...PERSISTENT })
        : await crash(broker);
    for (const topic of ['t3', 't2', 't1', 'made-meanwhile'])
      await broker.hub.produce(topic, { value: 'second' });
    const resumed = await connect('one');
    expect(resumed.connack.sessionPresent).toBe(true);
    const topics = [await message(resumed), await message(resumed)].map(({ topic }) => topic);
    expect(topics.sort()).toEqual(['t1', 't2']);
    await ping(resumed);
  });

  it('do not replay older records for a newly added filter', async () => {
    const broker = await serveManyTopics();
    const client = await broker.client(5, { clientId: 'one', ...PERSISTENT });
    await subscribe(client, 't1');
    await broker.hub.produce('t2', { value: 'before' });
    await broker.hub.produce('t3', { value: 'before' });
    await subscribe(client, 't2');
    await broker.hub.produce('t2', { value: 'after' });
    ack(client, await message(client));
    await ping(client);
    await advanceSecond(broker);
    const connect = await crash(broker);
    await broker.hub.produce('t2', { value: 'later' });
    await broker.hub.produce('t3', { value: 'later' });
    const resumed = await connect('one');
    expect((await message(resumed)).payload.toString()).toBe('later');
    await ping(resumed);
  });

  it('are checkpointed after a minute even without deliveries', async () => {
    const broker = await serveManyTopics();
    const client = await broker.client(5, { clientId: 'one', ...PERSISTENT });
    await subscribe(client, 't1');
    const before = recordsOf(broker).length;
    for (let index = 2; index < TOPICS; index++) await broker.hub.produce(`t${index}`, { value: 'new' });
    for (let second = 0; second < 62; second++) await advanceSecond(broker);
    expect(written(broker, before).map(({ kind }) => kind)).toEqual(['c', 'k']);
    // Nothing has moved since.
    for (let second = 0; second < 70; second++) await advanceSecond(broker);
    expect(written(broker, before)).toHaveLength(2);
  });

  it('use the same checkpoint across sessions, and are not rewritten on reconnect', async () => {
    const broker = await serveManyTopics();
    const [first, second] = [
      await broker.client(5, { clientId: 'one', ...PERSISTENT }),
      await broker.client(5, { clientId: 'two', ...PERSISTENT }),
    ];
    await subscribe(first, '#');
    await subscribe(second, '#');
    const checkpoints = () => recordsOf(broker).filter(({ key }) => key[0] === RECORD_KIND.CHECKPOINT);
    const stored = checkpoints();
    expect(new Set(stored.map(({ value }) => decodeCursors(value!).id)).size).toBe(1);
    const before = recordsOf(broker).length;
    await leave(first);
    const resumed = await broker.client(5, { clientId: 'one', ...PERSISTENT });
    await leave(resumed);
    await untilTrue(() => written(broker, before).length >= 5);
    expect(checkpoints()).toEqual(stored);
    expect(written(broker, before).map(({ kind }) => kind)).not.toContain('b');
  });

  it('leave the session resumable after a failed write', async () => {
    const broker = await serveManyTopics();
    const client = await broker.client(5, { clientId: 'one', ...PERSISTENT });
    const log = stateLogOf(broker);
    log.rejection = { refused: 'storage', message: 'the disk is gone' };
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 1 }] });
    const ended = client.end();
    await untilTrue(() => broker.hub.log.entries.some(({ event }) => event === 'mqtt-disconnecting'));
    log.rejection = undefined;
    await ended;
    await broker.hub.produce('t5', { value: 'new' });
    const resumed = await broker.client(5, { clientId: 'one', ...PERSISTENT });
    // The subscription was never acknowledged and is absent, but the session is readable.
    expect(resumed.connack.reasonCode).toBe(0);
    await ping(resumed);
  });
});

describe('very many subscriptions', () => {
  it('rewrite only the changed chunk', async () => {
    const broker = await serve();
    const client = await broker.client(5, { clientId: 'one', ...PERSISTENT });
    const total = 500;
    for (let index = 0; index < total; index++) {
      client.send({
        cmd: 'subscribe',
        messageId: index + 1,
        subscriptions: [{ topic: `plant/${index}/commands`, qos: 1 }],
      });
    }
    for (let index = 0; index < total; index++) await client.expect('suback');
    const before = recordsOf(broker).length;
    await subscribe(client, 'the/last');
    const last = written(broker, before);
    expect(last.map(({ kind }) => kind).sort()).toEqual(['c', 'u']);
    for (const { bytes } of last) expect(bytes).toBeLessThan(64 * 40);
    await leave(client);
    await broker.hub.produce('plant', { key: 'plant/7/commands', value: 'go' });
    await broker.hub.produce('plant', { key: 'the/last', value: 'no such topic' });
    const resumed = await broker.client(5, { clientId: 'one', ...PERSISTENT });
    expect((await message(resumed)).topic).toBe('plant/7/commands');
    resumed.send({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: ['plant/7/commands'] });
    await resumed.expect('unsuback');
    const connect = await crash(broker);
    await broker.hub.produce('plant', { key: 'plant/7/commands', value: 'no more' });
    await broker.hub.produce('plant', { key: 'plant/8/commands', value: 'still' });
    const third = await connect('one');
    // The unacknowledged message, then the new one.
    const payloads = [await message(third), await message(third)].map(({ payload }) => payload.toString());
    expect(payloads).toEqual(['go', 'still']);
  });

  it('leave nothing behind when the session ends', async () => {
    const broker = await serve();
    const client = await broker.client(5, { clientId: 'one', ...PERSISTENT });
    for (let index = 0; index < 150; index++) await subscribe(client, `a/${index}`);
    client.send({ cmd: 'disconnect', properties: { sessionExpiryInterval: 0 } });
    await client.end();
    await untilTrue(() => stateLogOf(broker).live.size === 0);
  });

  it('stay in their chunk, and only modified chunks are reported', () => {
    const chunks = new SubscriptionChunks(new Map());
    for (let index = 0; index < 200; index++) chunks.set(`f${index}`);
    expect([...chunks.takeChanged().keys()]).toEqual([0, 1, 2, 3]);
    chunks.delete('f70');
    expect([...chunks.takeChanged()].map(([number, filters]) => [number, filters.length])).toEqual([[1, 63]]);
    chunks.set('f3');
    expect([...chunks.takeChanged().keys()]).toEqual([0]);
    for (let index = 192; index < 200; index++) chunks.delete(`f${index}`);
    expect([...chunks.takeChanged()]).toEqual([[3, []]]);
    chunks.set('x'.repeat(60_000));
    chunks.set('y'.repeat(60_000));
    expect(chunks.takeChanged().size).toBe(2);
  });
});

describe('state record codecs', () => {
  const position = (topicId: string, partition: number, offset: number) => ({ topicId, partition, offset });

  it('merge cursor overrides into a base snapshot', () => {
    const base = [position('a', 0, 5), position('a', 1, 6), position('b', 0, 7)];
    expect(mergePositions(base, [position('a', 1, 0), position('c', 0, 9)])).toEqual([
      position('a', 0, 5),
      position('a', 1, 0),
      position('b', 0, 7),
      position('c', 0, 9),
    ]);
    expect(decodeCursors(encodeCursors({ id: 'x', positions: base }))).toEqual({ id: 'x', positions: base });
  });

  it('read a version 1 delivery record, which lists all cursors', () => {
    const delivery = { cursors: [position('a', 0, 5)], lastPacketId: 3, inFlight: [] };
    const value = encodeDelivery(delivery);
    expect(value[0]).toBe(2);
    value[0] = 1;
    expect(decodeDelivery(value)).toEqual(delivery);
  });

  it('reject a newer version with a clear error', () => {
    const value = encodeSession({ sessionNumber: 1, expirySeconds: 2, disconnectedAtMs: 3, will: undefined });
    expect(value[0]).toBe(2);
    value[0] = 3;
    expect(() => decodeSession(value)).toThrow(RecordUnreadable);
    expect(() => decodeSession(value)).toThrow('State record has version 3; supported versions are 1 to 2');
  });

  it('add the owner as a flag and a suffix', () => {
    const session = { sessionNumber: 1, expirySeconds: 2, disconnectedAtMs: 3, will: undefined };
    const owned = { ...session, owner: { name: 'a', listener: 'b', remoteAddress: 'c' } };
    expect(encodeSession(session).toString('hex')).toBe('0200010203');
    expect(encodeSession(owned).toString('hex')).toBe('02040102030793a161a162a163');
    expect(decodeSession(encodeSession(owned)).session).toEqual(owned);
  });

  it('read group records of version 2 and both version 1 layouts', () => {
    const group = {
      overrides: [position('a', 0, 5)],
      unacknowledged: [position('a', 0, 3)],
      memberIds: new Set(['one', 'two']),
    };
    const value = encodeGroup(group);
    expect(value[0]).toBe(2);
    const base = encodeCursors({ id: 'x', positions: [position('a', 0, 1), position('b', 0, 2)] });
    expect(decodeGroup(value, base)).toMatchObject({
      ...group,
      cursors: [position('a', 0, 5), position('b', 0, 2)],
    });
    value[0] = 1;
    expect(decodeGroup(value, undefined)).toMatchObject({ ...group, cursors: group.overrides });
    const first = new RecordWriter();
    first.byte(1);
    first.bytes(encodePositions(group.overrides));
    first.integer(2);
    first.string('one');
    first.string('two');
    expect(decodeGroup(first.finish(), undefined)).toMatchObject({
      ...group,
      unacknowledged: [],
      cursors: group.overrides,
    });
  });

  it('upgrade a version 1 session on reconnect', async () => {
    const broker = await serve();
    await broker.hub.produce('a', { value: 'old' });
    const client = await broker.client(5, { clientId: 'one', ...PERSISTENT });
    await subscribe(client, 'a');
    await subscribe(client, 'b');
    await leave(client);
    const { sessions } = broker.frontEnd.messaging;
    await untilTrue(() => sessions.get('one')?.connected === false);
    // The read waits for the session's final write.
    await sessions.read('one');
    toVersionOne(broker, 'one');
    const connect = await crash(broker);
    await broker.hub.produce('a', { value: 'new' });
    const resumed = await connect('one');
    expect(resumed.connack.sessionPresent).toBe(true);
    expect((await message(resumed)).payload.toString()).toBe('new');
    resumed.send(publishPacket('b', { payload: 'more', qos: 0 }));
    expect((await message(resumed)).topic).toBe('b');
    const kinds = [...stateLogOf(broker).live.keys()].map((key) => key[0]);
    expect(kinds.sort()).toEqual(['c', 's', 'u']);
  });
});

/** Rewrites what is on disk as it was before subscriptions had records of their own. */
function toVersionOne(broker: Serving, clientId: string): void {
  const log = stateLogOf(broker);
  const key = recordKey(RECORD_KIND.SESSION, clientId);
  const chunkKey = [...log.live.keys()].find((liveKey) => liveKey.startsWith('u'))!;
  const subscriptions = decodeSubscriptions(log.live.get(chunkKey)!);
  const { session } = decodeSession(log.live.get(key.toString('latin1'))!);
  const delivery = recordKey(RECORD_KIND.DELIVERY, clientId);
  const oldDelivery = Buffer.from(log.live.get(delivery.toString('latin1'))!);
  oldDelivery[0] = 1;
  const writer = new RecordWriter();
  writer.byte(1);
  writer.byte(0);
  writer.integer(session.sessionNumber);
  writer.integer(session.expirySeconds);
  writer.integer(session.disconnectedAtMs);
  writer.integer(subscriptions.length);
  for (const { filter, qos, identifier, starts } of subscriptions) {
    writer.string(filter);
    writer.byte(qos);
    writer.integer(identifier);
    writePositions(writer, starts);
  }
  const partition = log.partitions.find((records) => records.some((record) => record.key.equals(key)))!;
  partition.push(
    { key, value: writer.finish() },
    { key: delivery, value: oldDelivery },
    { key: Buffer.from(chunkKey, 'latin1'), value: null },
  );
}

it('subscription records round-trip', () => {
  const subscription = {
    filter: 'a/+',
    qos: 2,
    noLocal: true,
    retainAsPublished: true,
    identifier: 70_000,
    starts: [{ topicId: 'x', partition: 3, offset: 2 ** 40 }],
  } as const;
  expect(decodeSubscriptions(encodeSubscriptions([subscription]))).toEqual([subscription]);
});
