// One suite for both implementations of `Sessions`. MODES pins their differences.
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { SessionStore } from '../../../../../protocols/mqtt/sessions/persistence/session-store.ts';
import { TimerHeap } from '../../../../../protocols/mqtt/sessions/persistence/timer-heap.ts';
import {
  RECORD_KIND,
  SESSIONS_TOPIC,
} from '../../../../../protocols/mqtt/sessions/state-records/session-records.ts';
import { startCluster } from '../../../../helpers/cluster.ts';
import type { TestHub } from '../../../../helpers/hub.ts';
import {
  type Connected,
  connectPacket,
  publishPacket,
  subscribe,
} from '../../../../helpers/mqtt-operations.ts';
import { rawMqtt } from '../../../../helpers/raw-mqtt.ts';
import { startSecureHub } from '../../../../helpers/secure-hub.ts';
import { willOn } from '../../roaming/roaming-fixture.ts';
import { passwordOf } from '../../server/security/credentials.ts';
import { credentials, listener } from '../../server/security/fixture.ts';
import { keysAfterConnect, leave, message, PERSISTENT, ping } from './sessions-fixture.ts';

vi.setConfig({ testTimeout: 30_000, hookTimeout: 30_000 });

const TOML = `
${listener('users', 'auth = ["plain"]\nanonymous = true')}
[[topic]]
name = "t"
partitions = 1

[[user]]
name = "alice"
password = "${passwordOf('alice')}"

[[quota]]
user = "alice"
sessions_max = 1

[[access]]
user = "ANONYMOUS"
allow = ["read", "write"]
mqtt = "t/#"
`;

type Running = readonly [node: Pick<TestHub, 'broker' | 'logged'>, stop: () => Promise<unknown>];

const MODES = [
  {
    name: 'a single node',
    async start(): Promise<Running> {
      const node = await startSecureHub(`[server]\ndata_dir = "data"\n${TOML}`);
      return [node, () => node.stop()];
    },
    storesHolder: false,
    countsExpiryAtConnect: false,
    terminationCode: 'administrative-action',
    retryMs: 10_000,
    sharedQosMax: 2,
    qos2RecordKind: RECORD_KIND.QOS2_CHECKPOINT,
  },
  {
    name: 'a cluster',
    async start(): Promise<Running> {
      const cluster = await startCluster({ nodes: 1, toml: `anonymous = true\n${TOML}` });
      await vi.waitUntil(() => cluster.node(1).broker.hub.topics.get('t'), 10_000);
      await cluster.settled();
      return [cluster.node(1), () => cluster.stop()];
    },
    storesHolder: true,
    countsExpiryAtConnect: true,
    terminationCode: 'administrative',
    retryMs: 1000,
    sharedQosMax: 1,
    qos2RecordKind: RECORD_KIND.RECEIVED,
  },
];

const packetIds = (count: number) => Array.from({ length: count }, (_, index) => index + 1);
const expiringIn = (seconds: number) => ({ clean: false, properties: { sessionExpiryInterval: seconds } });

describe.each(MODES)('a session on $name', (mode) => {
  let node: Running[0];
  let stop: Running[1];
  beforeAll(async () => {
    [node, stop] = await mode.start();
  });
  afterAll(() => stop());
  afterEach(() => void vi.restoreAllMocks());

  const admin = () => node.broker.messaging!.sessions;
  const logged = (event: string, clientId: string) =>
    node.logged.filter((line) => line.includes(` ${event} `) && line.includes(`"${clientId}"`));

  async function connect(clientId: string, fields: object = PERSISTENT): Promise<Connected> {
    const { port } = node.broker.listeners().find(({ name }) => name === 'users')!;
    const raw = await rawMqtt(port, 5);
    raw.send(connectPacket(5, { clientId, ...fields }));
    return Object.assign(raw, { connack: await raw.expect('connack') });
  }

  async function publish(topic: string, payload: string): Promise<void> {
    const publisher = await connect('', {});
    publisher.send(publishPacket(topic, { payload, messageId: 7 }));
    await publisher.expect('puback');
  }

  /** Returns a function that publishes a marker and returns the payloads before it. */
  async function watch(topic: string): Promise<() => Promise<string[]>> {
    const client = await connect('', {});
    await subscribe(client, { topic, qos: 0 });
    const next = async () => String((await message(client)).payload);
    return async () => {
      await publish(topic, 'end');
      const payloads: string[] = [];
      for (let payload = await next(); payload !== 'end'; payload = await next()) payloads.push(payload);
      return payloads;
    };
  }

  /** Closes the connection, keeps its will, and waits until the session's final state is stored. */
  const drop = (clientId: string) => node.broker.messaging!.clients.disconnect(clientId);

  /** Stops the wall clock, and returns a function that advances it. Timers keep running. */
  function freezeClock(): (byMs: number) => number {
    const { clock } = node.broker.hub;
    let nowMs = clock.now();
    vi.spyOn(clock, 'now').mockImplementation(() => nowMs);
    return (byMs) => (nowMs += byMs);
  }

  it(`stores ${mode.storesHolder ? 'the holder and' : 'only'} the device's state for a CONNECT without will or expiry`, async () => {
    expect((await connect('plain', {})).connack).toMatchObject({ reasonCode: 0, sessionPresent: false });
    const keys = await keysAfterConnect(node.broker.hub, 'plain');
    expect(keys).toEqual(mode.storesHolder ? ['oplain', 'dplain'] : ['dplain']);
    expect(admin().get('plain')).toBeUndefined();
  });

  it('resumes with its backlog, and is discarded by a clean start', async () => {
    const first = await connect('resumed');
    await subscribe(first, 't/resumed');
    await leave(first);
    await publish('t/resumed', 'queued');
    const second = await connect('resumed');
    expect(second.connack.sessionPresent).toBe(true);
    expect(String((await message(second)).payload)).toBe('queued');
    const third = await connect('resumed', { ...PERSISTENT, clean: true });
    expect(third.connack.sessionPresent).toBe(false);
    expect(await second.end()).toMatchObject([{ cmd: 'disconnect', reasonCode: 0x8e }]);
    await ping(third);
    expect(admin().ids({ search: 'resumed', limit: 5 }).names).toEqual(['resumed']);
  });

  it('ends with a connection that resumed it with an expiry of 0', async () => {
    await leave(await connect('last'));
    const client = await connect('last', expiringIn(0));
    expect(client.connack.sessionPresent).toBe(true);
    await leave(client);
    expect((await connect('last')).connack.sessionPresent).toBe(false);
    expect(logged('mqtt-session-expired', 'last')).toEqual([]);
  });

  it("belongs to its user, and counts towards the user's limit", async () => {
    const alice = { ...PERSISTENT, ...credentials('alice') };
    const client = await connect('owned', alice);
    expect((await connect('owned')).connack.reasonCode).toBe(0x87);
    await leave(client);
    expect((await connect('owned', {})).connack.reasonCode).toBe(0x87);
    expect((await connect('another', alice)).connack.reasonCode).toBe(0x97);
    expect((await connect('another', credentials('alice'))).connack.reasonCode).toBe(0);
    expect((await connect('owned', { ...alice, clean: true })).connack.reasonCode).toBe(0);
  });

  it.each([
    ['transient', {}],
    ['persistent', PERSISTENT],
  ])('publishes the will of a %s connection before its successor connects', async (id, fields) => {
    const wills = await watch(`t/${id}`);
    await connect(id, { ...fields, ...willOn(`t/${id}`) });
    await leave(await connect(id, { ...fields, ...willOn(`t/${id}`) }));
    await connect(id, fields);
    expect(await wills()).toEqual(['will']);
  });

  it('cancels a delayed will by resuming, and publishes it when it is discarded', async () => {
    const wills = await watch('t/delayed');
    const fields = { ...PERSISTENT, ...willOn('t/delayed', 600) };
    await connect('delayed', fields);
    await connect('delayed', fields);
    expect(await wills()).toEqual([]);
    await connect('delayed', {});
    expect(await wills()).toEqual(['will']);
  });

  it('publishes a delayed will and expires on time, and retries a failed expiry', async () => {
    const wills = await watch('t/timed');
    const advance = freezeClock();
    await connect('will', { ...PERSISTENT, ...willOn('t/timed', 1) });
    await connect('stuck', expiringIn(1));
    await connect('expired', { ...expiringIn(1), ...willOn('t/timed', 600) });
    for (const clientId of ['will', 'stuck', 'expired']) await drop(clientId);
    const { removals } = SessionStore.prototype;
    vi.spyOn(SessionStore.prototype, 'removals').mockImplementation(function (this: SessionStore, clientId) {
      if (clientId === 'stuck') throw new Error('failed by the test');
      return removals.call(this, clientId);
    });
    const schedule = vi.spyOn(TimerHeap.prototype, 'set');
    const nowMs = advance(1000);
    expect(admin().get('expired')).toMatchObject({ connected: false, expiresAtMs: nowMs });
    await vi.waitFor(() => {
      expect(logged('mqtt-session-expired', 'expired')).toHaveLength(1);
      expect(schedule).toHaveBeenCalledWith('will', nowMs + 3_599_000);
      expect(schedule).toHaveBeenCalledWith('stuck', nowMs + mode.retryMs);
    }, 20_000);
    expect(await wills()).toEqual(['will', 'will']);
    expect(admin().get('expired')).toBeUndefined();
  });

  it(`${mode.countsExpiryAtConnect ? 'counts' : 'does not count'} an expiry found at CONNECT`, async () => {
    const advance = freezeClock();
    // Without a timer, only CONNECT can find the deadline.
    vi.spyOn(TimerHeap.prototype, 'set').mockReturnValue();
    await connect('late', expiringIn(600));
    await drop('late');
    advance(600_000);
    expect((await connect('late')).connack.sessionPresent).toBe(false);
    expect(logged('mqtt-session-expired', 'late')).toHaveLength(mode.countsExpiryAtConnect ? 1 : 0);
  });

  it(`is ended by an administrator with the code ${mode.terminationCode}`, async () => {
    const client = await connect('ended');
    expect(await admin().end('ended')).toBe(true);
    expect(await client.end()).toMatchObject([{ cmd: 'disconnect', reasonCode: 0x98 }]);
    expect(logged('mqtt-disconnecting', 'ended')[0]).toContain(`"code":"${mode.terminationCode}"`);
    expect(await admin().end('ended')).toBe(false);
  });

  it(`is granted at most QoS ${mode.sharedQosMax} for a shared subscription`, async () => {
    const client = await connect('member', {});
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '$share/g/t/jobs', qos: 2 }] });
    expect((await client.expect('suback')).granted).toEqual([mode.sharedQosMax]);
  });

  it('stores a repeated QoS 2 publish once, with an arrival stamp and the recovery state of its mode', async () => {
    const { hub } = node.broker;
    const partition = hub.topics.partition('t', 0)!;
    const received = await watch('t/once');
    const offset = partition.highWatermark;
    const first = await connect('once');
    const apply = vi.spyOn(SessionStore.prototype, 'apply');
    first.send(publishPacket('t/once', { payload: 'one', messageId: 7, qos: 2 }));
    await first.expect('pubrec');
    expect(apply.mock.calls.map(([, key]) => key[0])).toContain(mode.qos2RecordKind);
    const second = await connect('once');
    second.send(publishPacket('t/once', { payload: 'one', messageId: 7, qos: 2, dup: true }));
    await second.expect('pubrec');
    expect(await received()).toEqual(['one']);
    const range = await partition.read({ offset, maxBytes: 1024, upTo: 'highWatermark' });
    if (range.refused !== undefined) throw new Error(range.message);
    onTestFinished(() => range.release?.());
    const cursor = hub.cursor();
    cursor.reset(range);
    expect(cursor.nextBatch() && cursor.nextRecord()).toBe(true);
    expect(cursor.arrivalStamp).toBeGreaterThan(0);
  });

  async function openExchanges(client: Connected, messageIds: number[]): Promise<void> {
    client.send(...messageIds.map((messageId) => publishPacket('t/open', { qos: 2, messageId })));
    for (const _ of messageIds) await client.expect('pubrec');
  }

  /** Returns the bytes of session state that the release has stored. */
  async function release(client: Connected, messageId: number): Promise<number> {
    const { partitions } = node.broker.hub.topics.get(SESSIONS_TOPIC)!;
    const storedBytes = () => partitions.reduce((sum, { byteSize }) => sum + byteSize, 0);
    const before = storedBytes();
    client.send({ cmd: 'pubrel', messageId });
    expect(await client.expect('pubcomp')).toMatchObject({ reasonCode: 0 });
    return storedBytes() - before;
  }

  it('stores a bounded state for 30,000 open QoS 2 exchanges, and forgets none', async () => {
    const partition = node.broker.hub.topics.get('t')!.partitions[0]!;
    const startOffset = partition.highWatermark;
    const ids = packetIds(30_000);
    for (const [round, released] of [
      [1, 2, 30_000],
      [3, 4, 20_000],
    ].entries()) {
      const client = await connect('backlog');
      await openExchanges(client, ids);
      // The second connection repeats every publish. Only the three released IDs are new messages.
      expect(partition.highWatermark - startOffset).toBe(30_000 + 3 * round);
      const sizes: number[] = [];
      for (const id of released) sizes.push(await release(client, id));
      // A periodic checkpoint can coincide with one release.
      expect(sizes.sort((a, b) => a - b)[1]).toBeLessThan(40_000);
      await drop('backlog');
    }
  });
});
