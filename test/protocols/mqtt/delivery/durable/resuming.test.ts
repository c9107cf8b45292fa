import type { IPublishPacket } from 'mqtt-packet';
import { describe, expect, it } from 'vitest';
import { INDEX_DELAY_MS } from '../../../../../src/topic-index/follower.ts';
import type { Connected } from '../../../../helpers/mqtt-operations.ts';
import { publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { mappingRule } from '../../../mapping/rule-fixture.ts';
import type { Serving } from '../../front-end-fixture.ts';
import { serve } from '../../front-end-fixture.ts';
import { crash, leave, PERSISTENT, ping, stateLogOf } from '../../sessions/persistence/sessions-fixture.ts';

function ack(client: Connected, { messageId }: IPublishPacket): void {
  client.send({ cmd: 'puback', messageId: messageId! });
}

/** Creates a persistent session with one subscription, then disconnects. */
async function createOfflineSession(broker: Serving, filter: string, qos: 0 | 1 | 2 = 1): Promise<void> {
  const client = await broker.client(5, { clientId: 'kept', ...PERSISTENT });
  expect(client.connack.sessionPresent).toBe(false);
  await subscribe(client, { topic: filter, qos });
  await leave(client);
}

const connectPersistent = (broker: Serving) => broker.client(5, { clientId: 'kept', ...PERSISTENT });

describe('a persistent session', () => {
  it('reports no acknowledged message as queued while its final state is being stored', async () => {
    const broker = await serve();
    await createOfflineSession(broker, 'a/#');
    const publisher = await broker.client(4);
    await publish(publisher, 'a/b');
    const client = await connectPersistent(broker);
    const delivered = await client.expect('publish');
    let flush = () => {};
    stateLogOf(broker).barrier = new Promise((resolve) => {
      flush = resolve;
    });
    ack(client, delivered);
    await leave(client);
    const { sessions } = broker.frontEnd.messaging;
    await untilTrue(() => sessions.get('kept')?.connected === false);
    const detail = sessions.read('kept');
    await ping(publisher);
    flush();
    expect(await detail).toMatchObject({ queued: 0, inflight: 0, queuedIsEstimate: false });
  });

  it('receives its offline backlog in order, then live messages', async () => {
    const broker = await serve();
    await createOfflineSession(broker, 'a/#');
    const publisher = await broker.client(4);
    for (const payload of ['1', '2', '3']) await publish(publisher, 'a/b', { payload });
    await publish(publisher, 'other');
    const client = await connectPersistent(broker);
    expect(client.connack.sessionPresent).toBe(true);
    for (const payload of ['1', '2', '3']) {
      const message = await client.expect('publish');
      expect(message).toMatchObject({ payload: Buffer.from(payload), qos: 1, dup: false });
      ack(client, message);
    }
    await publish(publisher, 'a/b', { payload: '4' });
    expect(await client.expect('publish')).toMatchObject({ payload: Buffer.from('4') });
  });

  it('first receives unacknowledged messages again, in order, with DUP and the same IDs', async () => {
    const broker = await serve();
    const first = await connectPersistent(broker);
    await subscribe(first, '#');
    const publisher = await broker.client(4);
    for (const payload of ['1', '2', '3']) await publish(publisher, 't', { payload });
    const sent = [
      await first.expect('publish'),
      await first.expect('publish'),
      await first.expect('publish'),
    ];
    ack(first, sent[1]!);
    first.send({ cmd: 'pingreq' });
    await first.expect('pingresp');
    await leave(first);
    await publish(publisher, 't', { payload: '4' });
    const client = await connectPersistent(broker);
    const resent = [await client.expect('publish'), await client.expect('publish')];
    expect(resent.map(({ messageId, dup, payload }) => [messageId, dup, payload.toString()])).toEqual([
      [sent[0]!.messageId, true, '1'],
      [sent[2]!.messageId, true, '3'],
    ]);
    expect(await client.expect('publish')).toMatchObject({ payload: Buffer.from('4'), dup: false });
  });

  it('ends with a clean start [MQTT-3.1.2-4]', async () => {
    const broker = await serve();
    await createOfflineSession(broker, '#');
    await leave(await broker.client(5, { clientId: 'kept', clean: true }));
    const client = await connectPersistent(broker);
    expect(client.connack.sessionPresent).toBe(false);
  });

  it('expires only after its expiry interval', async () => {
    const broker = await serve();
    await createOfflineSession(broker, '#');
    broker.hub.clock.advance(3_599_000);
    const client = await connectPersistent(broker);
    expect(client.connack.sessionPresent).toBe(true);
    await leave(client);
    broker.hub.clock.advance(3_601_000);
    expect((await connectPersistent(broker)).connack.sessionPresent).toBe(false);
  });

  it('has its removal retried after a delay if it fails on expiry', async () => {
    const broker = await serve();
    await createOfflineSession(broker, '#');
    const log = stateLogOf(broker);
    const { clock, log: logger } = broker.hub;
    const failures = () => logger.entries.filter(({ event }) => event === 'mqtt-session-not-ended').length;
    log.rejection = { refused: 'disk-full', message: 'the disk is full' };
    clock.advance(3_601_000);
    await untilTrue(() => failures() === 1);
    clock.advance(9_000);
    await ping(await broker.client(5, { clientId: 'other' }));
    expect(failures()).toBe(1);
    log.rejection = undefined;
    clock.advance(1_000);
    await untilTrue(() => log.live.size === 0);
  });

  it('inherits nothing from an expired session whose removal failed', async () => {
    // The write of a device's state would take one of the rejections.
    const broker = await serve({ lastValues: false });
    await createOfflineSession(broker, '#');
    const { hub } = broker;
    let rejectionsLeft = 0;
    const rejection = { refused: 'disk-full', message: 'the disk is full' } as const;
    Object.defineProperty(stateLogOf(broker), 'rejection', {
      get: () => (rejectionsLeft-- > 0 ? rejection : undefined),
    });
    rejectionsLeft = 1;
    hub.clock.advance(3_601_000);
    await untilTrue(() => hub.log.entries.some(({ event }) => event === 'mqtt-session-not-ended'));
    rejectionsLeft = 1;
    const next = await connectPersistent(broker);
    expect(next.connack.sessionPresent).toBe(false);
    await leave(next);
    await hub.produce('t', { value: 'for nobody' });
    const resumed = await connectPersistent(broker);
    expect(resumed.connack.sessionPresent).toBe(true);
    await ping(resumed);
  });

  it('never expires by default in MQTT 3.1.1', async () => {
    const broker = await serve();
    await leave(await broker.client(4, { clientId: 'kept', clean: false }));
    broker.hub.clock.jump(1e12);
    const client = await broker.client(4, { clientId: 'kept', clean: false });
    expect(client.connack.sessionPresent).toBe(true);
  });

  it('takes its expiry from DISCONNECT only if CONNECT set one', async () => {
    const broker = await serve();
    const client = await connectPersistent(broker);
    client.send({ cmd: 'disconnect', properties: { sessionExpiryInterval: 0 } });
    await client.end();
    expect((await connectPersistent(broker)).connack.sessionPresent).toBe(false);
    const cleanClient = await broker.client(5);
    cleanClient.send({ cmd: 'disconnect', properties: { sessionExpiryInterval: 10 } });
    expect(await cleanClient.expect('disconnect')).toMatchObject({ reasonCode: 0x82 });
  });

  it('leaves no records if it ends during a subscription write', async () => {
    const broker = await serve();
    const client = await connectPersistent(broker);
    const log = stateLogOf(broker);
    let release = (): void => undefined;
    log.barrier = new Promise((resolve) => {
      release = resolve;
    });
    const count = () => log.partitions.flat().length;
    const before = count();
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 1 }] });
    await untilTrue(() => count() > before);
    client.send({ cmd: 'disconnect', properties: { sessionExpiryInterval: 0 } });
    await client.end();
    release();
    await untilTrue(() => log.live.size === 0);
  });

  it('has its expiry capped, as reported in CONNACK', async () => {
    const broker = await serve({ sessionExpiryMaxSeconds: 60 });
    const client = await connectPersistent(broker);
    expect(client.connack.properties?.sessionExpiryInterval).toBe(60);
    await leave(client);
    broker.hub.clock.advance(61_000);
    expect((await connectPersistent(broker)).connack.sessionPresent).toBe(false);
  });

  it('is rejected above the session limit', async () => {
    const broker = await serve({ sessionsMax: 1 });
    await leave(await connectPersistent(broker));
    expect((await broker.client(5, { clientId: 'another', ...PERSISTENT })).connack.reasonCode).toBe(0x97);
    expect((await broker.client(4, { clientId: 'another', clean: false })).connack.returnCode).toBe(3);
    expect((await broker.client(5, { clientId: 'another' })).connack.reasonCode).toBe(0);
    expect((await connectPersistent(broker)).connack.sessionPresent).toBe(true);
  });

  it('is taken over by the newest connection; the old one gets 0x8E [MQTT-3.1.4-3]', async () => {
    const broker = await serve();
    const older = await connectPersistent(broker);
    await subscribe(older, '#');
    const newer = await connectPersistent(broker);
    expect(newer.connack.sessionPresent).toBe(true);
    expect(await older.expect('disconnect')).toMatchObject({ reasonCode: 0x8e });
    await older.end();
    await broker.hub.produce('t', { value: 'x' });
    expect(await newer.expect('publish')).toMatchObject({ topic: 't' });
  });

  it('does not queue QoS 0 messages while offline', async () => {
    const broker = await serve();
    await createOfflineSession(broker, '#', 0);
    const publisher = await broker.client(4);
    await publish(publisher, 't', { payload: 'missed' });
    const client = await connectPersistent(broker);
    await publish(publisher, 't', { payload: 'seen' });
    expect(await client.expect('publish')).toMatchObject({ payload: Buffer.from('seen') });
    expect(broker.frontEnd.counters.droppedOffline).toBe(1);
  });

  it('receives topics created while offline, but no messages older than its subscription', async () => {
    const broker = await serve();
    await broker.hub.produce('old', { value: 'history' });
    await createOfflineSession(broker, '#');
    await broker.hub.produce('new', { value: 'news' });
    const client = await connectPersistent(broker);
    expect(await client.expect('publish')).toMatchObject({ topic: 'new', payload: Buffer.from('news') });
    client.send({ cmd: 'pingreq' });
    await client.expect('pingresp');
  });
});

describe('stored session state', () => {
  const bytesWritten = (broker: Serving): number =>
    stateLogOf(broker)
      .partitions.flat()
      .reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0);

  it('omits empty partitions', async () => {
    const broker = await serve();
    for (let index = 0; index < 1000; index++) broker.hub.topics.getOrCreate(`empty-${index}`);
    await createOfflineSession(broker, '#');
    expect(bytesWritten(broker)).toBeLessThan(500);
    await broker.hub.produce('empty-7', { value: 'first' });
    expect((await (await connectPersistent(broker)).expect('publish')).payload.toString()).toBe('first');
  });
});

describe('a session backlog', () => {
  const skippedOf = ({ properties }: IPublishPacket): unknown =>
    properties?.userProperties?.['polylog.skipped'];

  it('reports messages lost to retention in polylog.skipped', async () => {
    const broker = await serve();
    await broker.hub.produce('t', { value: 'before' });
    await createOfflineSession(broker, '#');
    for (const value of ['1', '2', '3']) await broker.hub.produce('t', { value });
    broker.hub.clock.advance(INDEX_DELAY_MS);
    await broker.hub.topicIndex.caughtUp();
    await broker.hub.topics.partition('t', 0)?.deleteRecords(3);
    const client = await connectPersistent(broker);
    const first = await client.expect('publish');
    expect([first.payload.toString(), skippedOf(first)]).toEqual(['3', '2']);
    ack(client, first);
    await broker.hub.produce('t', { value: '4' });
    expect(skippedOf(await client.expect('publish'))).toBeUndefined();
    expect(broker.frontEnd.counters.droppedRetention).toBe(2);
  });

  it.each([0, 1] as const)('reports an earlier connection’s loss once, at QoS %i', async (qos) => {
    const broker = await serve();
    await createOfflineSession(broker, 't');
    for (const value of ['1', '2', '3']) await broker.hub.produce('t', { value });
    await broker.hub.topics.partition('t', 0)?.deleteRecords(3);
    const idle = await connectPersistent(broker);
    const { counters } = broker.frontEnd;
    await untilTrue(() => counters.unknownLosses + counters.droppedRetention > 0);
    await subscribe(idle, { topic: 't', qos });
    await leave(idle);
    for (const expected of ['unknown', undefined]) {
      const client = await connectPersistent(broker);
      await broker.hub.produce('t', { value: 'next' });
      const next = await client.expect('publish');
      expect(skippedOf(next)).toBe(expected);
      if (qos > 0) ack(client, next);
      await leave(client);
    }
  });

  it('skips the oldest messages above the count limit', async () => {
    const broker = await serve({ queueCountMax: 2 });
    await broker.hub.produce('t', { value: 'before' });
    await createOfflineSession(broker, 't');
    for (const value of ['1', '2', '3', '4']) {
      await broker.hub.produce('t', { value });
      await broker.hub.produce('other', { value });
      broker.hub.clock.advance(1);
    }
    const client = await connectPersistent(broker);
    const first = await client.expect('publish');
    expect([first.payload.toString(), skippedOf(first)]).toEqual([
      '3',
      String(broker.frontEnd.counters.droppedQueueLimit),
    ]);
    expect((await client.expect('publish')).payload.toString()).toBe('4');
  });

  it.each([
    ['past', -60_000],
    ['future', 60_000],
  ])('counts the age from the arrival if a publisher states a %s time', async (_name, shiftMs) => {
    const broker = await serve({ queueAgeMaxMs: 10_000 });
    const { clock } = broker.hub;
    await createOfflineSession(broker, 't');
    const device = await broker.client(5);
    for (const payload of ['1', '2', '3', '4']) {
      const userProperties = { 'polylog.timestamp': String(clock.now() + shiftMs) };
      expect(await publish(device, 't', { payload, properties: { userProperties } })).toBe(0);
      clock.advance(4000);
    }
    const first = await (await connectPersistent(broker)).expect('publish');
    expect([first.payload.toString(), skippedOf(first)]).toEqual(['3', '2']);
  });

  it('skips messages above the age limit', async () => {
    const broker = await serve({ queueAgeMaxMs: 10_000 });
    await broker.hub.produce('t', { value: 'before' });
    await createOfflineSession(broker, 't');
    for (const value of ['1', '2', '3', '4']) {
      await broker.hub.produce('t', { value });
      broker.hub.clock.advance(4000);
    }
    // 1 and 2 are 16 and 12 seconds old.
    const client = await connectPersistent(broker);
    const first = await client.expect('publish');
    expect([first.payload.toString(), skippedOf(first)]).toEqual(['3', '2']);
    expect((await client.expect('publish')).payload.toString()).toBe('4');
    expect(broker.frontEnd.counters.droppedQueueLimit).toBe(2);
  });

  it.each([
    ['count', { queueCountMax: 2 }],
    ['age', { queueAgeMaxMs: 10_000 }],
  ])('is also limited by %s for a connected client that does not acknowledge', async (_name, limit) => {
    const broker = await serve(limit);
    const client = await broker.client(5, { properties: { receiveMaximum: 1 } });
    await subscribe(client, 't');
    await broker.hub.produce('t', { value: 'first' });
    const first = await client.expect('publish');
    for (const value of ['1', '2', '3', '4']) {
      await broker.hub.produce('t', { value });
      broker.hub.clock.advance(4000);
    }
    ack(client, first);
    const next = await client.expect('publish');
    expect([next.payload.toString(), skippedOf(next)]).toEqual(['3', '2']);
    ack(client, next);
    expect((await client.expect('publish')).payload.toString()).toBe('4');
  });

  it('resends no QoS 1 message above the age limit, unless it is retained', async () => {
    const broker = await serve({ queueAgeMaxMs: 10_000 });
    const [backend, silent] = [await broker.client(5), await connectPersistent(broker)];
    await publish(backend, 't', { payload: 'state', retain: true });
    await subscribe(silent, { topic: 't', qos: 2 });
    await silent.expect('publish');
    for (const [payload, qos] of [
      ['exact', 2],
      ['stale', 1],
      ['fresh', 1],
    ] as const) {
      await publish(backend, 't', { payload, qos });
      await silent.expect('publish');
      broker.hub.clock.advance(6000);
    }
    const client = await connectPersistent(broker);
    for (const expected of [
      ['state', undefined],
      ['exact', undefined],
      ['fresh', '1'],
    ]) {
      const packet = await client.expect('publish');
      expect([packet.payload.toString(), skippedOf(packet)]).toEqual(expected);
    }
    expect(broker.frontEnd.counters.droppedQueueLimit).toBe(1);
  });

  it('is not limited during replay', async () => {
    const broker = await serve({ queueCountMax: 2, queueAgeMaxMs: 10_000 });
    for (const value of ['1', '2', '3', '4']) await broker.hub.produce('t', { value });
    broker.hub.clock.advance(60_000);
    const client = await broker.client(5, { properties: { receiveMaximum: 1 } });
    client.send({
      cmd: 'subscribe',
      messageId: 1,
      subscriptions: [{ topic: 't', qos: 1 }],
      properties: { userProperties: { 'polylog.from': 'earliest' } },
    });
    await client.expect('suback');
    for (const value of ['1', '2', '3', '4']) {
      const packet = await client.expect('publish');
      expect(packet.payload.toString()).toBe(value);
      ack(client, packet);
    }
  });

  it('drops messages of a deleted topic and continues when it is recreated', async () => {
    const broker = await serve();
    const client = await connectPersistent(broker);
    await subscribe(client, '#');
    await broker.hub.produce('t', { value: 'in flight' });
    await client.expect('publish');
    await leave(client);
    await broker.hub.topics.delete('t');
    const resumed = await connectPersistent(broker);
    await untilTrue(() => broker.frontEnd.counters.droppedRetention === 1);
    await broker.hub.produce('t', { value: 'new' });
    expect(await resumed.expect('publish')).toMatchObject({ payload: Buffer.from('new'), dup: false });
  });

  it('is resent within the Receive Maximum of the new connection', async () => {
    const broker = await serve();
    const client = await connectPersistent(broker);
    await subscribe(client, '#');
    for (const value of ['1', '2', '3']) await broker.hub.produce('t', { value });
    for (let count = 0; count < 3; count++) await client.expect('publish');
    await leave(client);
    const smallWindow = { ...PERSISTENT, properties: { ...PERSISTENT.properties, receiveMaximum: 1 } };
    const resumed = await broker.client(5, { clientId: 'kept', ...smallWindow });
    const received: string[] = [];
    for (let count = 0; count < 3; count++) {
      const resent = await resumed.expect('publish');
      received.push(resent.payload.toString());
      resumed.send({ cmd: 'pingreq' });
      await resumed.expect('pingresp');
      ack(resumed, resent);
    }
    expect(received).toEqual(['1', '2', '3']);
  });

  it('does not apply reloaded mapping rules to older records after a crash', async () => {
    const mappings = [mappingRule({ match: 'device/{id}/state', topic: 'states', key: '{id}' })];
    const broker = await serve();
    await broker.hub.produce('states', { key: '42', value: 'first' });
    const client = await connectPersistent(broker);
    await subscribe(client, 'device/#');
    await broker.hub.produce('states', { key: '42', value: 'of nobody' });
    await ping(client);
    broker.hub.clock.advance(1);
    broker.reconfigure({ mappings });
    const { partitions } = stateLogOf(broker);
    const before = partitions.flat().length;
    broker.hub.clock.advance(11_000);
    await untilTrue(() => partitions.flat().length > before);
    const resumed = await (await crash(broker, { mappings }))('kept');
    await broker.hub.produce('states', { key: '42', value: 'new' });
    expect(await resumed.expect('publish')).toMatchObject({
      topic: 'device/42/state',
      payload: Buffer.from('new'),
    });
  });
});
