// The small form of the fleet benchmark: it counts the reads, writes and bytes that each device costs.

import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { QueueSearch } from '../../../../../protocols/mqtt/delivery/backlog/queue-search.ts';
import { Dispatcher } from '../../../../../protocols/mqtt/delivery/dispatch/dispatcher.ts';
import { DUE_SESSIONS_MAX } from '../../../../../protocols/mqtt/sessions/persistence/session-timers.ts';
import {
  encodeReceived,
  encodeSession,
  RECORD_KIND,
  recordKey,
  type StoredSession,
} from '../../../../../protocols/mqtt/sessions/state-records/session-records.ts';
import { RecordTopics } from '../../../../../protocols/mqtt/sessions/subscriptions/record-topic.ts';
import { SubscriptionTree } from '../../../../../protocols/mqtt/sessions/subscriptions/subscription-tree.ts';
import { INDEX_DELAY_MS } from '../../../../../src/topic-index/follower.ts';
import { FakePartition } from '../../../../helpers/fake-mqtt-hub.ts';
import { type Connected, publishPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { turns } from '../../../../helpers/turns.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { settle } from '../../delivery/dispatch/delivery-fixture.ts';
import { type Serving, serve } from '../../front-end-fixture.ts';
import { crash, leave, message, PERSISTENT, ping, recordCount, stateLogOf } from './sessions-fixture.ts';

const DEVICES = 40;
const NAMES = Array.from({ length: DEVICES }, (_, index) => `d${index}`);
/** One batch per read, and no other reader, so that reads count the records that a session passes. */
const OPTIONS = { followBytesMax: 1, lastValues: false };

const willOf = (name: string) =>
  ({ topic: `status/${name}`, payload: Buffer.from('offline'), qos: 1, retain: true }) as const;

async function serveFleet(unrelated: number) {
  onTestFinished(() => void vi.restoreAllMocks());
  const broker = await serve(OPTIONS);
  const { hub } = broker;
  let connect = (clientId: string, fields: object) => broker.client(5, { clientId, ...fields });
  let devices: Connected[] = [];
  const fleet = {
    broker,
    async sendUnrelated() {
      for (let index = 0; index < unrelated; index++) await hub.produce(`other${index}`, { value: 'order' });
      hub.clock.advance(INDEX_DELAY_MS);
      await hub.topicIndex.caughtUp();
      await settle();
    },
    /** Two messages for each device. */
    async sendCommands() {
      for (const name of [...NAMES, 'all']) await hub.produce('cmd', { key: `cmd/${name}`, value: name });
    },
    async arrive(hasCommands: boolean) {
      devices = [];
      for (const name of NAMES) {
        const device = await connect(name, { ...PERSISTENT, will: willOf(name) });
        for (const payload of hasCommands ? [name, 'all'] : []) {
          const packet = await message(device);
          expect(String(packet.payload)).toBe(payload);
          device.send({ cmd: 'puback', messageId: packet.messageId! });
        }
        await subscribe(device, `cmd/${name}/#`, 'cmd/all');
        device.send(publishPacket(`status/${name}`, { payload: 'online', retain: true }));
        await device.expect('puback');
        devices.push(device);
      }
      return devices;
    },
    async vanish() {
      const wills = recordCount(broker, 'status') + DEVICES;
      for (const device of devices) device.socket.destroy();
      await untilTrue(() => recordCount(broker, 'status') === wills);
      await settle();
    },
    async crash(options = {}) {
      connect = await crash(broker, { ...OPTIONS, ...options });
    },
  };
  await fleet.sendUnrelated();
  await fleet.arrive(false);
  await fleet.sendUnrelated();
  return fleet;
}

/** Returns the costs of `work`. Shared checkpoints are listed apart from the sessions' own records. */
async function count(broker: Serving, work: () => Promise<unknown>) {
  const log = stateLogOf(broker);
  const ends = log.partitions.map(({ length }) => length);
  const earlierReads = log.reads + log.scans;
  const logReads = vi.spyOn(FakePartition.prototype, 'read').mockClear();
  const lookUps = vi.spyOn(QueueSearch.prototype, 'find').mockClear();
  const matches = vi.spyOn(SubscriptionTree.prototype, 'find').mockClear();
  await work();
  const written = log.partitions.flatMap((records, partition) => records.slice(ends[partition]));
  const own = written.filter(({ key }) => 'subcr'.includes(String.fromCharCode(key[0]!)));
  return {
    stateReads: log.reads + log.scans - earlierReads,
    logReads: logReads.mock.calls.length,
    lookUps: lookUps.mock.calls.length,
    subscribersVisited: matches.mock.results.reduce((sum, { value }) => sum + value.subscriptions.length, 0),
    checkpoints: written.filter(({ key, value }) => key[0] === RECORD_KIND.CHECKPOINT && value).length,
    records: own.length,
    bytes: own.reduce((sum, { value }) => sum + (value?.length ?? 0), 0),
  };
}

describe.each([0, 1000])('a fleet beside %i unrelated partitions', (unrelated) => {
  it('leaves with two small records per device', async () => {
    const fleet = await serveFleet(unrelated);
    const costs = await count(fleet.broker, fleet.vanish);
    expect(costs).toMatchObject({ stateReads: 0, records: 2 * DEVICES });
    expect(costs.bytes).toBeLessThan(100 * DEVICES);
    expect(costs.checkpoints).toBeLessThanOrEqual(stateLogOf(fleet.broker).partitions.length);
  });

  it('returns and repeats its SUBSCRIBE with one record per device', async () => {
    const fleet = await serveFleet(unrelated);
    await fleet.vanish();
    expect(await count(fleet.broker, () => fleet.arrive(false))).toMatchObject({
      records: DEVICES,
      checkpoints: 0,
    });
  });

  it.each(['vanish', 'crash'] as const)(
    'reads only its own messages after it has had to %s',
    async (event) => {
      const fleet = await serveFleet(unrelated);
      expect(await count(fleet.broker, fleet[event])).toMatchObject({ stateReads: expect.toBeOneOf([0, 1]) });
      await fleet.sendCommands();
      await fleet.sendUnrelated();
      const costs = await count(fleet.broker, () => fleet.arrive(true));
      expect(costs.stateReads).toBeLessThanOrEqual(2);
      // Two commands, and the index's read of "online".
      expect(costs.logReads).toBeLessThanOrEqual(3 * DEVICES);
      // The first device has each partition indexed for the others.
      expect(costs.lookUps).toBeLessThan(unrelated + 4 * DEVICES);
      expect(costs.subscribersVisited).toBeLessThanOrEqual(DEVICES);
      expect(costs.bytes).toBeLessThan(200 * DEVICES);
    },
  );
});

describe('devices that sleep', () => {
  async function serveSleepers(options: object = {}) {
    onTestFinished(() => void vi.restoreAllMocks());
    const broker = await serve(options);
    let connect = (clientId: string, fields: object) => broker.client(5, { clientId, ...fields });
    const wakeAll = async () => {
      for (const name of NAMES) {
        const device = await connect(name, { ...PERSISTENT, will: willOf(name) });
        await subscribe(device, `devices/${name}/cmd/#`);
        device.send(publishPacket(`devices/${name}/reading`));
        await device.expect('puback');
        await leave(device);
      }
      await settle();
    };
    const restart = async () => {
      connect = await crash(broker, options);
    };
    await wakeAll();
    return { broker, wakeAll, restart };
  }

  it('write three records per wake, and read none with a cache of 256 bytes each', async () => {
    const { broker, wakeAll, restart } = await serveSleepers({ sessionCacheBytesMax: 256 * DEVICES });
    await restart();
    const costs = await count(broker, wakeAll);
    expect(costs).toMatchObject({ records: 3 * DEVICES, stateReads: 0 });
    expect(costs.bytes).toBeLessThan(128 * DEVICES);
  });

  it('read two batches per wake after their eviction from the cache', async () => {
    const { broker, wakeAll } = await serveSleepers({ sessionCacheBytesMax: 1024 });
    expect(await count(broker, wakeAll)).toMatchObject({ records: 3 * DEVICES, stateReads: 2 * DEVICES });
  });

  it('delete the empty QoS 2 state of release 0.5.0 once', async () => {
    const { broker, wakeAll, restart } = await serveSleepers();
    const log = stateLogOf(broker);
    log.partitions
      .find((records) => records.some(({ key }) => String(key) === 'sd0'))!
      .push({
        key: recordKey(RECORD_KIND.RECEIVED, 'd0'),
        value: encodeReceived({ completeUpTo: [], publishes: [] }),
      });
    await restart();
    expect(await count(broker, wakeAll)).toMatchObject({ records: 3 * DEVICES + 1 });
    expect(log.live.has('rd0')).toBe(false);
    expect(await count(broker, wakeAll)).toMatchObject({ records: 3 * DEVICES });
  });
});

it('rebuilds an outdated topic index once, instead of scanning the log for every device', async () => {
  const fleet = await serveFleet(0);
  const { broker } = fleet;
  const readings = 500;
  await fleet.vanish();
  await fleet.sendCommands();
  for (let index = 0; index < readings; index++) await broker.hub.produce('plant', { value: 'reading' });
  await fleet.crash({ topicLevelsMax: 20 });
  const { logReads } = await count(broker, () => fleet.arrive(true));
  expect(logReads).toBeLessThan(6 * readings);
});

it("does not match other devices' commands in the same batch", async () => {
  const fleet = await serveFleet(0);
  const { hub } = fleet.broker;
  await fleet.vanish();
  for (const name of [...NAMES, ...Array<string>(500).fill('other'), 'all', 'other'])
    await hub.produce('cmd', { key: `cmd/${name}`, value: name });
  const commands = hub.topics.partition('cmd', 0) as FakePartition;
  const wholeLog = commands.rangeFrom(0, Number.POSITIVE_INFINITY);
  vi.spyOn(commands, 'read').mockResolvedValue(wholeLog);
  await fleet.sendUnrelated();
  const match = vi.spyOn(RecordTopics.prototype, 'match');
  await fleet.arrive(true);
  expect(match.mock.calls.length).toBeLessThan(20 * DEVICES);
});

it('starts a new subscription without visiting idle partitions', async () => {
  const { broker } = await serveFleet(100);
  const start = vi.spyOn(Dispatcher.prototype, 'startSubscriptions');
  await subscribe(await broker.client(5), 'cmd/new');
  expect(start).not.toHaveBeenCalled();
});

it('resumes from the log when the cache is too small', async () => {
  const fleet = await serveFleet(100);
  await fleet.vanish();
  await fleet.sendCommands();
  await fleet.crash({ sessionCacheBytesMax: 1000 });
  const { stateReads } = await count(fleet.broker, () => fleet.arrive(true));
  expect(stateReads).toBeGreaterThan(DEVICES);
});

it('resumes from the log after a memory shortage has emptied the caches', async () => {
  const fleet = await serveFleet(100);
  await fleet.vanish();
  await fleet.sendCommands();
  for (const empty of fleet.broker.hub.memory.pressure.caches) empty();
  const { stateReads } = await count(fleet.broker, () => fleet.arrive(true));
  expect(stateReads).toBeGreaterThan(DEVICES);
});

it('keeps the sessions of a damaged checkpoint, reports them, and repeats nothing from their own topics', async () => {
  const fleet = await serveFleet(100);
  const { hub } = fleet.broker;
  await fleet.vanish();
  await fleet.sendCommands();
  await fleet.arrive(true);
  await fleet.sendUnrelated();
  hub.clock.advance(60_000);
  await fleet.vanish();
  await fleet.sendCommands();
  const checkpoints = stateLogOf(fleet.broker)
    .partitions.flat()
    .filter(({ key }) => key[0] === RECORD_KIND.CHECKPOINT);
  expect(checkpoints).not.toEqual([]);
  for (const { value } of checkpoints) value?.fill(0);
  await fleet.crash();
  const reports = () => JSON.stringify(hub.log.entries).match(/mqtt-session-checkpoint-lost/g);
  for (const { connack } of await fleet.arrive(true)) expect(connack.sessionPresent).toBe(true);
  expect(reports()).toHaveLength(DEVICES);
  await fleet.vanish();
  await fleet.arrive(false);
  expect(reports()).toHaveLength(DEVICES);
});

it.each([100, 1000])(
  'stores a new subscription in few bytes beside %i busy partitions',
  async (unrelated) => {
    const { broker } = await serveFleet(unrelated);
    const costs = await count(broker, async () => {
      for (const name of NAMES) {
        await broker.hub.produce(name, { key: `${name}/cmd`, value: 'too early' });
        await subscribe(await broker.client(5, { clientId: `own-${name}`, ...PERSISTENT }), `${name}/cmd`);
      }
    });
    expect(costs.bytes).toBeLessThan(100 * DEVICES);
    expect(costs.checkpoints).toBeLessThanOrEqual(stateLogOf(broker).partitions.length);
    const connect = await crash(broker);
    for (const name of NAMES) {
      await broker.hub.produce(name, { key: `${name}/cmd`, value: 'queued' });
      expect(String((await message(await connect(`own-${name}`))).payload)).toBe('queued');
    }
  },
);

it('shares a checkpoint between devices that are never connected together', async () => {
  const { broker, vanish } = await serveFleet(100);
  await vanish();
  const costs = await count(broker, async () => {
    for (const name of NAMES) {
      await broker.hub.produce('cmd', { key: `cmd/${name}`, value: 'too early' });
      const device = await broker.client(5, { clientId: `own-${name}`, ...PERSISTENT });
      await subscribe(device, `cmd/${name}`);
      await leave(device);
      await settle();
    }
  });
  expect(costs.checkpoints).toBeLessThanOrEqual(stateLogOf(broker).partitions.length);
  await broker.hub.produce('cmd', { key: 'cmd/d7', value: 'queued' });
  const device = await broker.client(5, { clientId: 'own-d7', ...PERSISTENT });
  expect(String((await message(device)).payload)).toBe('queued');
});

it('deletes the checkpoints that sessions have left behind', async () => {
  const fleet = await serveFleet(100);
  for (let outage = 0; outage < 4; outage++) {
    await fleet.vanish();
    await fleet.arrive(false);
    await fleet.sendUnrelated();
    fleet.broker.hub.clock.advance(60_000);
  }
  await fleet.vanish();
  // A deletion accompanies the next write.
  await fleet.arrive(false);
  const { live } = stateLogOf(fleet.broker);
  expect([...live.keys()].filter((key) => key.startsWith('k'))).toHaveLength(1);
});

it("does not store every session for one device's QoS 2 messages", async () => {
  const { broker } = await serveFleet(0);
  const publisher = await broker.client(5, { clientId: 'exact', ...PERSISTENT });
  publisher.send(publishPacket('plant/a', { qos: 2 }));
  await publisher.expect('pubrec');
  broker.hub.clock.advance(10_000);
  await ping(publisher);
  await settle();
  expect([...stateLogOf(broker).live.keys()].filter((key) => key.startsWith('r'))).toEqual(['rexact']);
});

describe('sessions that are due together', () => {
  async function restartWith(sessions: number, fields: (name: string) => Partial<StoredSession>) {
    const broker = await serve();
    const { partitions } = stateLogOf(broker);
    for (let sessionNumber = 0; sessionNumber < sessions; sessionNumber++) {
      const name = `d${sessionNumber}`;
      const session = {
        sessionNumber,
        expirySeconds: 60,
        disconnectedAtMs: -1,
        will: undefined,
        ...fields(name),
      };
      const record = { key: recordKey(RECORD_KIND.SESSION, name), value: encodeSession(session) };
      partitions[broker.hub.partitionFor(Buffer.from(name), partitions.length)]!.push(record);
    }
    return { broker, connect: await crash(broker) };
  }
  const withWill = (delaySeconds: number) => (name: string) => ({
    will: { ...willOf(name), properties: Buffer.alloc(0), delaySeconds, principal: undefined },
  });

  it('expire in bounded rounds, of 50,000 in all', async () => {
    const { broker } = await restartWith(50_000, () => ({}));
    const log = stateLogOf(broker);
    let openBarrier!: () => void;
    log.barrier = new Promise((resolve) => {
      openBarrier = resolve;
    });
    broker.hub.clock.advance(60_000);
    await turns(10);
    const deletions = log.partitions
      .flat()
      .filter(({ key, value }) => key[0] === RECORD_KIND.SESSION && !value);
    openBarrier();
    expect(deletions).toHaveLength(DUE_SESSIONS_MAX);
    await untilTrue(() => broker.hub.log.entries.length >= 50_000);
    await turns(10);
    expect([...log.live.keys()].filter((key) => key.startsWith('s'))).toEqual([]);
    expect(log.reads + log.scans).toBe(0);
  }, 60_000);

  it('publish the wills of a crash before any client is accepted', async () => {
    const { broker } = await restartWith(1000, withWill(0));
    expect(recordCount(broker, 'status')).toBe(1000);
    expect(stateLogOf(broker)).toMatchObject({ reads: 0, scans: 0 });
  });

  it("publish a will whose timer has not run yet before its device's CONNACK, and only then", async () => {
    const { broker, connect } = await restartWith(1, withWill(5));
    const { clock } = broker.hub;
    const now = vi.spyOn(clock, 'now').mockReturnValue(clock.now() + 5000);
    await connect('d0');
    expect(recordCount(broker, 'status')).toBe(1);
    now.mockRestore();
    clock.advance(20_000);
    await settle();
    expect(recordCount(broker, 'status')).toBe(1);
  });
});
