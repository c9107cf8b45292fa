// Inbound and outbound QoS 2 across reconnects and crashes.
import { describe, expect, it } from 'vitest';
import { publishPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { serve } from '../../front-end-fixture.ts';
import { crash, leave, message, PERSISTENT, ping, recordCount, stateLogOf } from './sessions-fixture.ts';

const FIRST = publishPacket('t', { payload: 'once', qos: 2, messageId: 5 });
const DUPLICATE = publishPacket('t', { payload: 'once', qos: 2, messageId: 5, dup: true });

describe.each([4, 5] as const)('open QoS 2 exchanges at protocol level %i', (version) => {
  async function leaveOpen(count: number) {
    const broker = await serve();
    const connect = () => broker.client(version, { clientId: 'p', ...PERSISTENT });
    let client = await connect();
    const reconnect = async () => {
      client = await connect();
    };
    const restart = async () => {
      client = await (await crash(broker))('p');
    };
    const ids = Array.from({ length: count }, (_, index) => index + 1);
    const send = async (messageIds: number[], dup = false) => {
      client.send(...messageIds.map((messageId) => publishPacket('t', { qos: 2, messageId, dup })));
      for (const _ of messageIds) await client.expect('pubrec');
    };
    const release = async (messageIds: number[]) => {
      client.send(...messageIds.map((messageId) => ({ cmd: 'pubrel' as const, messageId })));
      for (const _ of messageIds) expect((await client.expect('pubcomp')).reasonCode ?? 0).toBe(0);
    };
    await send(ids);
    return { broker, ids, send, release, reconnect, restart };
  }

  it('survive a crash, whether they were stored in the bitmap or only in the log', async () => {
    const { broker, ids, send, release, restart } = await leaveOpen(3000);
    await release([1, 2000]);
    await send([65_535]);
    await restart();
    await send([...ids.filter((id) => id !== 1 && id !== 2000), 65_535], true);
    expect(recordCount(broker, 't')).toBe(3001);
    await send([1, 2000]);
    expect(recordCount(broker, 't')).toBe(3003);
  });

  it("keep all of a bridge's backlog, also if new publishes precede its resends", async () => {
    const { broker, ids, send, release, reconnect } = await leaveOpen(3000);
    await release(ids.slice(0, 100));
    await reconnect();
    await send([40_000]);
    await release([40_000]);
    await send([40_001]);
    await send(ids.slice(100), true);
    await release([40_001, ...ids.slice(100)]);
    expect(recordCount(broker, 't')).toBe(3002);
  });

  it('are stored as a bitmap above 1,024', async () => {
    const { broker, ids, send, release, reconnect } = await leaveOpen(1024);
    const storedVersion = () =>
      stateLogOf(broker)
        .partitions.flat()
        .findLast(({ key }) => String(key) === 'rp')!.value![0];
    await release([1]);
    expect(storedVersion()).toBe(1);
    await send([2001, 2002, 2003]);
    await release([2]);
    expect(storedVersion()).toBe(3);
    await reconnect();
    expect(storedVersion()).toBe(3);
    await release([...ids.slice(2), 2001, 2002, 2003]);
    expect(storedVersion()).toBe(1);
  });
});

describe('inbound QoS 2', () => {
  it('deduplicates an unreleased publish after a crash', async () => {
    const broker = await serve();
    const client = await broker.client(5, { clientId: 'p', ...PERSISTENT });
    client.send(FIRST);
    await client.expect('pubrec');
    const connect = await crash(broker);
    const resumed = await connect('p');
    expect(resumed.connack.sessionPresent).toBe(true);
    resumed.send(DUPLICATE);
    expect(await resumed.expect('pubrec')).toMatchObject({ reasonCode: 0 });
    resumed.send({ cmd: 'pubrel', messageId: 5 });
    expect(await resumed.expect('pubcomp')).toMatchObject({ reasonCode: 0 });
    expect(recordCount(broker, 't')).toBe(1);
    resumed.send(FIRST);
    await resumed.expect('pubrec');
    expect(recordCount(broker, 't')).toBe(2);
  });

  it('allows reuse of a packet ID released before a crash', async () => {
    const broker = await serve();
    const client = await broker.client(5, { clientId: 'p', ...PERSISTENT });
    client.send(FIRST);
    await client.expect('pubrec');
    client.send({ cmd: 'pubrel', messageId: 5 });
    await client.expect('pubcomp');
    const connect = await crash(broker);
    const resumed = await connect('p');
    resumed.send({ cmd: 'pubrel', messageId: 5 });
    expect(await resumed.expect('pubcomp')).toMatchObject({ reasonCode: 0x92 });
    resumed.send(FIRST);
    await resumed.expect('pubrec');
    expect(recordCount(broker, 't')).toBe(2);
  });

  it('sends PUBCOMP only after the release is durable', async () => {
    const broker = await serve();
    const client = await broker.client(5, { clientId: 'p', ...PERSISTENT });
    client.send(FIRST);
    await client.expect('pubrec');
    const log = stateLogOf(broker);
    let release = () => {};
    log.barrier = new Promise((resolve) => {
      release = resolve;
    });
    client.send({ cmd: 'pubrel', messageId: 5 });
    await ping(client);
    log.barrier = undefined;
    release();
    await client.expect('pubcomp');
  });

  it('deduplicates a publish that was unflushed when its connection closed', async () => {
    const broker = await serve();
    const client = await broker.client(5, { clientId: 'p', ...PERSISTENT });
    client.send(publishPacket('t', { payload: 'first', qos: 2, messageId: 1 }));
    await client.expect('pubrec');
    broker.hub.flushMode = 'manual';
    client.send(FIRST);
    await ping(client);
    client.socket.destroy();
    const next = broker.client(5, { clientId: 'p', ...PERSISTENT });
    await untilTrue(() => broker.frontEnd.listeners()[0]?.connections === 1);
    broker.hub.flushMode = 'immediate';
    (broker.hub.topics.partition('t', 0) as unknown as { flush(): void }).flush();
    const resumed = await next;
    resumed.send(DUPLICATE);
    await resumed.expect('pubrec');
    expect(recordCount(broker, 't')).toBe(2);
  });

  it('discards packet IDs on a clean start, even across a crash', async () => {
    const broker = await serve();
    let counter = 0;
    Object.assign(broker.hub.random, { below: () => ++counter });
    const client = await broker.client(5, { clientId: 'p', ...PERSISTENT });
    client.send(FIRST);
    await client.expect('pubrec');
    client.socket.destroy();
    await broker.client(5, { clientId: 'p', ...PERSISTENT, clean: true });
    const connect = await crash(broker);
    const resumed = await connect('p');
    resumed.send(FIRST);
    await resumed.expect('pubrec');
    expect(recordCount(broker, 't')).toBe(2);
  });

  it('recovery does not scan the log before the last checkpoint', async () => {
    const broker = await serve();
    const client = await broker.client(5, { clientId: 'p', ...PERSISTENT });
    client.send(FIRST);
    await client.expect('pubrec');
    broker.hub.clock.advance(10_001);
    const log = stateLogOf(broker);
    const checkpoints = () => log.partitions.flat().filter(({ key }) => key[0] === 0x71);
    await untilTrue(() => checkpoints().length === 2);
    const reads = broker.hub.topics.partition('t', 0) as unknown as { reads: number };
    const before = reads.reads;
    const connect = await crash(broker);
    expect(reads.reads).toBe(before);
    const resumed = await connect('p');
    resumed.send(DUPLICATE);
    await resumed.expect('pubrec');
    expect(recordCount(broker, 't')).toBe(1);
  });

  it('recovery on a full disk blocks only the affected session, until space is freed', async () => {
    const broker = await serve();
    const client = await broker.client(5, { clientId: 'p', ...PERSISTENT });
    client.send(FIRST);
    await client.expect('pubrec');
    const log = stateLogOf(broker);
    log.rejection = { refused: 'disk-full', message: 'the disk is full' };
    const connect = await crash(broker);
    await expect(connect('p')).rejects.toThrow('the connection ended');
    expect((await connect('other', { clean: true })).connack).toMatchObject({ reasonCode: 0 });
    log.rejection = undefined;
    const resumed = await connect('p');
    expect(resumed.connack).toMatchObject({ reasonCode: 0, sessionPresent: true });
    resumed.send(DUPLICATE);
    await resumed.expect('pubrec');
    expect(recordCount(broker, 't')).toBe(1);
  });

  it('recovers a packet ID that the previous recovery failed to store, despite later checkpoints', async () => {
    const broker = await serve();
    const client = await broker.client(5, { clientId: 'p', ...PERSISTENT });
    client.send(FIRST);
    await client.expect('pubrec');
    const log = stateLogOf(broker);
    log.rejection = { refused: 'disk-full', message: 'the disk is full' };
    const connect = await crash(broker);
    log.rejection = undefined;
    const other = await connect('other');
    other.send(publishPacket('t', { payload: 'more', qos: 2, messageId: 1 }));
    await other.expect('pubrec');
    const written = () => log.partitions.flat().filter(({ key }) => String(key) === 'rother').length;
    const before = written();
    broker.hub.clock.advance(10_001);
    await untilTrue(() => written() > before);
    await ping(other);
    const resumed = await (await crash(broker))('p');
    resumed.send(DUPLICATE);
    await resumed.expect('pubrec');
    expect(recordCount(broker, 't')).toBe(2);
  });

  it('discards an unstored recovered packet ID on a clean start and advances the checkpoint', async () => {
    const broker = await serve();
    const client = await broker.client(5, { clientId: 'p', ...PERSISTENT });
    client.send(FIRST);
    await client.expect('pubrec');
    const log = stateLogOf(broker);
    log.rejection = { refused: 'disk-full', message: 'the disk is full' };
    const connect = await crash(broker);
    log.rejection = undefined;
    const next = await connect('p', { ...PERSISTENT, clean: true });
    next.send(DUPLICATE);
    await next.expect('pubrec');
    expect(recordCount(broker, 't')).toBe(2);
    const position = () => log.live.get('qid-of-t');
    const before = position();
    broker.hub.clock.advance(10_001);
    await untilTrue(() => log.live.has('rp'));
    await ping(next);
    expect(position()).toBeDefined();
    expect(position()).not.toEqual(before);
  });
});

describe('a session that cannot be stored when its connection ends', () => {
  async function leaveOnFullDisk(options = {}) {
    const broker = await serve();
    const client = await broker.client(5, { clientId: 'p', ...PERSISTENT, ...options });
    client.send(FIRST);
    await client.expect('pubrec');
    const log = stateLogOf(broker);
    log.rejection = { refused: 'disk-full', message: 'the disk is full' };
    await leave(client);
    await untilTrue(() => broker.hub.log.entries.some(({ event }) => event === 'mqtt-session-not-stored'));
    log.rejection = undefined;
    return broker;
  }

  it('still recognises a repeated QoS 2 publish', async () => {
    const broker = await leaveOnFullDisk();
    const resumed = await broker.client(5, { clientId: 'p', ...PERSISTENT });
    resumed.send(DUPLICATE);
    await resumed.expect('pubrec');
    expect(recordCount(broker, 't')).toBe(1);
  });

  it('stores its packet IDs with the next checkpoint, which then advances', async () => {
    const broker = await leaveOnFullDisk();
    const position = () => stateLogOf(broker).live.get('qid-of-t');
    const before = position();
    broker.hub.clock.advance(10_001);
    await expect.poll(position).not.toEqual(before);
    const resumed = await (await crash(broker))('p');
    resumed.send(DUPLICATE);
    await resumed.expect('pubrec');
    expect(recordCount(broker, 't')).toBe(1);
  });

  it('passes no packet ID to the session of a clean start', async () => {
    const broker = await leaveOnFullDisk();
    await leave(await broker.client(5, { clientId: 'p', ...PERSISTENT, clean: true }));
    const resumed = await broker.client(5, { clientId: 'p', ...PERSISTENT });
    resumed.send(FIRST);
    await resumed.expect('pubrec');
    expect(recordCount(broker, 't')).toBe(2);
  });

  it('does not publish the will that DISCONNECT discarded', async () => {
    const broker = await leaveOnFullDisk({ will: { topic: 't', payload: Buffer.from('gone'), qos: 1 } });
    broker.hub.clock.advance(1000);
    await ping(await broker.client(5, { clientId: 'p', ...PERSISTENT }));
    expect(recordCount(broker, 't')).toBe(1);
  });
});

describe('outbound QoS 2', () => {
  it('does not resend a message after a crash if its redelivery got PUBREC', async () => {
    const broker = await serve();
    const client = await broker.client(5, { clientId: 's', ...PERSISTENT });
    await subscribe(client, { topic: '#', qos: 2 });
    await broker.hub.produce('t', { value: 'foreign' });
    const publisher = await broker.client(5);
    publisher.send(publishPacket('t', { messageId: 7, qos: 2 }));
    await message(client);
    const { messageId } = await message(client);
    client.socket.destroy();
    const second = await broker.client(5, { clientId: 's', ...PERSISTENT });
    await message(second);
    expect(await message(second)).toMatchObject({ messageId, dup: true });
    second.send({ cmd: 'pubrec', messageId: messageId! });
    await second.expect('pubrel');
    const connect = await crash(broker);
    const third = await connect('s');
    expect(await message(third)).toMatchObject({ qos: 1, payload: Buffer.from('foreign') });
    expect(await third.expect('pubrel')).toMatchObject({ messageId });
  });

  it('stores the packet ID before PUBLISH and the PUBREC before PUBREL', async () => {
    const broker = await serve();
    const client = await broker.client(5, { clientId: 's', ...PERSISTENT });
    await subscribe(client, { topic: '#', qos: 2 });
    const publisher = await broker.client(5);
    const log = stateLogOf(broker);
    const blockWrites = () => {
      let release = () => {};
      log.barrier = new Promise((resolve) => {
        release = resolve;
      });
      return () => {
        log.barrier = undefined;
        release();
      };
    };
    let release = blockWrites();
    publisher.send(publishPacket('t', { messageId: 7, qos: 2 }));
    await publisher.expect('pubrec');
    await ping(client);
    release();
    const { messageId } = await message(client);
    release = blockWrites();
    client.send({ cmd: 'pubrec', messageId: messageId! });
    await ping(client);
    release();
    await client.expect('pubrel');
  });

  it('resends PUBLISH after a crash, or PUBREL if PUBREC was received, with the same ID', async () => {
    const broker = await serve();
    const client = await broker.client(5, { clientId: 's', ...PERSISTENT });
    await subscribe(client, { topic: '#', qos: 2 });
    const publisher = await broker.client(5);
    for (const payload of ['1', '2'])
      publisher.send(publishPacket('t', { payload, qos: 2, messageId: 1 + +payload }));
    const sent = [await message(client), await message(client)];
    client.send({ cmd: 'pubrec', messageId: sent[0]!.messageId! });
    await client.expect('pubrel');
    const connect = await crash(broker);
    const resumed = await connect('s');
    expect(await resumed.expect('pubrel')).toMatchObject({ messageId: sent[0]!.messageId });
    expect(await message(resumed)).toMatchObject({
      messageId: sent[1]!.messageId,
      dup: true,
      qos: 2,
      payload: Buffer.from('2'),
    });
    resumed.send({ cmd: 'pubcomp', messageId: sent[0]!.messageId! });
    resumed.send({ cmd: 'pubrec', messageId: sent[1]!.messageId! });
    await resumed.expect('pubrel');
    resumed.send({ cmd: 'pubcomp', messageId: sent[1]!.messageId! });
    await ping(resumed);
    await leave(resumed);
    const last = await connect('s');
    await ping(last);
  });
});
