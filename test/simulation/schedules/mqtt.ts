// Faults of an MQTT client's node at critical moments. The checks are those of the roaming workloads.
import assert from 'node:assert/strict';
import type { HubPartition } from '../../../src/hub/partition.ts';
import { StorageError } from '../../../storage/index.ts';
import { RoamingClient } from '../../roaming/client.ts';
import { startMessages } from '../../roaming/messages.ts';
import { retained } from '../../roaming/retained.ts';
import { freezeCache } from '../faults.ts';
import { KafkaClient } from '../kafka-client.ts';
import { startMqtt } from '../mqtt-environment.ts';
import type { World } from '../world.ts';
import { deposeSilently, elect, type Schedule, SETTLE_MS } from './steps.ts';

/** Longer than a subscription waits for the retained index. */
const RETAINED_WAIT_MS = 16_000;
/** How long a delivery waits for a new leader of the retained table. */
const RETAINED_LEADER_WAIT_MS = 15_000;

/** Makes a node the leader of every partition of each topic. */
async function electLeaders(world: World, leaderByTopic: Readonly<Record<string, number>>): Promise<void> {
  await world.recovered();
  const { topics } = world.node(1).process!.member.hub;
  for (const [topic, leader] of Object.entries(leaderByTopic))
    for (const source of topics.get(topic)!.partitions) elect(world, source, leader);
  await world.recovered();
}

/** Connects both clients to node 1. Node 2 coordinates the sessions and leads the topic. */
async function arrangeClients(world: World) {
  const environment = await startMqtt(world);
  const workload = await startMessages(environment, 'readings', false);
  await electLeaders(world, { __mqtt_sessions: 2, readings: 2 });
  const subscriber = workload.subscribers[0]!;
  for (const client of [workload.publisher, subscriber]) await client.move('disconnect', 1);
  await world.clock.sleep(SETTLE_MS);
  return { ...workload, environment, subscriber };
}

/** Node 1 dies after it has answered a QoS 2 publish, and the client does not get the PUBREC. */
const lostPubrec: Schedule = async (world) => {
  const { publisher, publish, verify } = await arrangeClients(world);
  publisher.session.connection!.onPacket = () => world.node(1).kill();
  await publish(2);
  world.node(1).start();
  await verify();
};

/** A subscriber moves to node 3 without having received the QoS 1 message that node 1 sent. */
const lostDelivery: Schedule = async (world) => {
  const { subscriber, publish, verify } = await arrangeClients(world);
  subscriber.session.connection!.onPacket = () => {};
  await publish(1);
  await world.clock.sleep(SETTLE_MS);
  await subscriber.move('disconnect', 3);
  await verify();
};

/** Node 1 reads a CONNECT after its client has given up and connected to node 3. */
const abandonedConnect: Schedule = async (world) => {
  const { subscriber, verify } = await arrangeClients(world);
  const actor = world.node(1).actor!;
  await subscriber.move('disconnect', 3);
  actor.pause();
  await subscriber.move('disconnect', 1, 3);
  actor.resume();
  await world.recovered();
  await world.clock.sleep(10 * SETTLE_MS);
  await verify();
};

/** Node 1 does not learn that its connection was replaced, and tries to write the session. */
const unnoticedTakeover: Schedule = async (world) => {
  const { subscriber, verify } = await arrangeClients(world);
  const peers = world.node(2).process!.member.hub.cluster.multiNode!.peers;
  const request = peers.request.bind(peers);
  peers.request = async (...call) =>
    call[0] === 1 && call[1].startsWith('mqtt') ? { failed: 'timeout', message: 'lost' } : request(...call);
  await subscriber.move('abandon', 3);
  await world.clock.sleep(SETTLE_MS);
  peers.request = request;
  await verify();
};

/** A client subscribes on node 1, whose index lacks the latest retained value and cannot catch up. */
const isolatedRetainedIndex =
  (tableLeader: number): Schedule =>
  async (world) => {
    const { writer, reader, write, subscribe, verify } = await retained(await startMqtt(world));
    await electLeaders(world, { __mqtt_retained: tableLeader });
    await writer.move('disconnect', 3);
    await write(false);
    await reader.move('disconnect', 1);
    await world.clock.sleep(SETTLE_MS);
    const heal = await deposeSilently(world, 1);
    await write(false);
    await subscribe(reader.session);
    await world.clock.sleep(RETAINED_WAIT_MS);
    heal();
    await world.recovered();
    await verify();
  };

/** Every node serves retained messages while etcd is down. */
const retainedWithoutEtcd: Schedule = async (world) => {
  const { write, verify } = await retained(await startMqtt(world));
  await write(false);
  await world.recovered();
  world.etcd.setDown(true);
  await world.clock.sleep(RETAINED_WAIT_MS);
  await verify();
  world.etcd.setDown(false);
};

/** A client subscribes after a retained message is committed, but before its leader has copied it to the table. */
const pendingRetainedChange: Schedule = async (world) => {
  const environment = await startMqtt(world);
  await environment.createTopic('status', 1);
  await electLeaders(world, { status: 2, __mqtt_retained: 3 });
  const payloads: string[] = [];
  const writer = await new RoamingClient(environment, 'writer').connect(1);
  const reader = await new RoamingClient(environment, 'reader', {
    isClean: true,
    onMessage: ({ payload }) => payloads.push(`${payload}`),
  }).connect(1);
  await writer.session.publish('status/device', 'old', 1, true);
  const release = holdRequests(world, 2, 'mqtt.retained.write');
  void writer.session.publish('status/device', 'new', 1, true);
  await world.clock.sleep(SETTLE_MS);
  void reader.session.subscribe('status/device', 0);
  await world.clock.sleep(2 * SETTLE_MS);
  release();
  await world.until('the reader receives a message', () => payloads.length > 0);
  assert.equal(payloads[0], 'new', 'stale retained value');
};

/** A client subscribes while the leader waits to retry a refused table write: during the fault, and just after it. */
const refusedRetainedChange: Schedule = async (world) => {
  const { session, payloads } = await arrangeRetained(world);
  await electLeaders(world, { status: 2 });
  const peers = world.node(2).process!.member.hub.cluster.multiNode!.peers;
  const request = peers.request.bind(peers);
  const reply = { refused: 'disk-full', message: 'The disk is full' } as never;
  peers.request = async (...call) => (call[1] === 'mqtt.retained.write' ? { reply } : request(...call));
  const publish = { topic: 'status/device', payload: 'off', qos: 0, dup: false, retain: true } as const;
  session.connection!.send({ cmd: 'publish', ...publish });
  await world.clock.sleep(RETAINED_WAIT_MS);
  await session.subscribe('status/device', 0);
  await world.until('the client is served during the fault', () => payloads.length === 1);
  peers.request = request;
  await session.subscribe('status/device', 0);
  await world.until('the client is served after the fault', () => payloads.length === 2);
  assert.deepEqual(payloads, ['on', 'off']);
};

/**
 * A client repeats a retained QoS 2 publish that is committed, but that its leader cannot copy to the table yet. The
 * duplicate reaches node 1, which may have missed the election, or may map the topic to a partition added since.
 */
const repeatedRetainedPublish =
  (complication?: 'missed-election' | 'added-partitions'): Schedule =>
  async (world) => {
    const { writer, reader, write, verify } = await retained(await startMqtt(world));
    await electLeaders(world, { status: 1, __mqtt_retained: 3, __mqtt_sessions: 3 });
    await writer.move('disconnect', 2);
    await write(false);
    const thaw = complication === 'missed-election' ? freezeCache(world.node(1)) : undefined;
    elect(world, { topic: 'status', partition: 0 }, 2);
    await write(false);
    const release = holdRequests(world, 2, 'mqtt.retained.write');
    const written = write(false);
    await world.clock.sleep(SETTLE_MS);
    if (complication === 'added-partitions')
      world.node(3).run(({ member }) => member.hub.topics.addPartitions('status', 3));
    await writer.move('abandon', 1);
    await world.clock.sleep(SETTLE_MS);
    await reader.move('disconnect', 3);
    await world.clock.sleep(RETAINED_WAIT_MS);
    thaw?.();
    release();
    await written;
    await verify();
  };

/** Node 1 accepts a subscription with a stale index, and catches up before it sends the retained message. */
const lateRetainedCatchUp: Schedule = async (world) => {
  const environment = await startMqtt(world);
  const { writer, reader, write, subscribe, verify } = await retained(environment);
  await environment.createTopic('other', 1);
  await electLeaders(world, { status: 1, other: 2, __mqtt_retained: 1, __mqtt_sessions: 2 });
  await writer.move('disconnect', 3);
  await write(false);
  await reader.move('disconnect', 1);
  await world.clock.sleep(SETTLE_MS);
  const thaw = freezeCache(world.node(1));
  for (const topic of ['status', '__mqtt_retained']) elect(world, { topic, partition: 0 }, 2);
  await write(false);
  let isSubscribed = false;
  void subscribe(reader.session).then(() => {
    isSubscribed = true;
    thaw();
  });
  // Records that arrive while SUBSCRIBE waits make the delivery catch up again.
  while (!isSubscribed) {
    await writer.session.publish('other/device', 'record', 1);
    await world.clock.sleep(5 * SETTLE_MS);
  }
  await world.clock.sleep(RETAINED_WAIT_MS);
  await world.recovered();
  await verify();
};

/** A client publishes and unsubscribes while its new subscription still waits for the retained index. */
const earlyUnsubscribe: Schedule = async (world) => {
  const { environment, publish, verify } = await arrangeClients(world);
  const payloads: string[] = [];
  const client = new RoamingClient(environment, 'echo', {
    isClean: true,
    onMessage: ({ payload }) => payloads.push(`${payload}`),
  });
  const { session } = await client.connect(1);
  await publish(1, 'a');
  const releaseFirst = holdRequests(world, 1, 'mqtt.retained.wait');
  const subscribed = session.subscribe('readings/echo', 1);
  await world.clock.sleep(SETTLE_MS);
  await publish(1, 'a');
  await world.clock.sleep(SETTLE_MS);
  releaseFirst();
  const releaseSecond = holdRequests(world, 1, 'mqtt.retained.wait');
  await subscribed;
  await session.publish('readings/echo', 'own', 1);
  session.connection!.send({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: ['readings/echo'] });
  await world.clock.sleep(SETTLE_MS);
  releaseSecond();
  await world.until('the client receives its message', () => payloads.includes('own'));
  await verify();
};

/**
 * Fails reads on the leader of a topic's partitions, as after a takeover of a shared volume that the node has yet to
 * notice. The returned function elects the successor.
 */
function closeLogs(world: World, topic: string, nodeId: number): (successor: number) => Promise<void> {
  const { partitions } = world.node(nodeId).process!.member.hub.topics.get(topic)!;
  const logs = partitions.map((partition) => (partition as HubPartition).log!);
  for (const log of logs) {
    const [read, readCached] = [log.read.bind(log), log.readCached.bind(log)];
    // Replication reads above the high watermark, and must go on so that writes commit.
    log.readCached = (offset, ...rest) =>
      offset < log.highWatermark ? undefined : readCached(offset, ...rest);
    log.read = async (offset, ...rest) => {
      if (offset < log.highWatermark) throw new StorageError('closed', 'the leader epoch has ended');
      return read(offset, ...rest);
    };
  }
  return async (successor) => {
    await world.clock.sleep(20 * SETTLE_MS);
    for (const source of partitions) elect(world, source, successor);
    await world.clock.sleep(SETTLE_MS);
    for (const log of logs) for (const name of ['read', 'readCached']) Reflect.deleteProperty(log, name);
    await world.recovered();
  };
}

/** Connects a client to node 1, which leads the retained table and has one message that it must read from the log. */
async function arrangeRetained(world: World) {
  world.mqttOptions = { retainedCacheBytesMax: 0 };
  const environment = await startMqtt(world);
  await environment.createTopic('status', 1);
  await electLeaders(world, { __mqtt_retained: 1 });
  const payloads: string[] = [];
  const { session } = await new RoamingClient(environment, 'device', {
    isClean: true,
    onMessage: ({ payload }) => payloads.push(`${payload}`),
  }).connect(1);
  await session.publish('status/device', 'on', 1, true);
  await world.clock.sleep(SETTLE_MS);
  return { session, payloads };
}

const closedRetainedLog: Schedule = async (world) => {
  const { session, payloads } = await arrangeRetained(world);
  const replaceLeader = closeLogs(world, '__mqtt_retained', 1);
  await Promise.all([session.subscribe('status/device', 0), replaceLeader(2)]);
  await world.until('the client receives the retained message', () => payloads.includes('on'));
};

/** No successor is elected in time. The subscription gives up its retained message, and live delivery resumes. */
const leaderlessRetainedLog: Schedule = async (world) => {
  const { session, payloads } = await arrangeRetained(world);
  const failures = () => world.traceLines.filter((line) => line.includes('mqtt-retained-not-sent')).length;
  const replaceLeader = closeLogs(world, '__mqtt_retained', 1);
  await session.subscribe('status/device', 0);
  await session.publish('status/device', 'live', 1, false);
  await world.clock.sleep(RETAINED_LEADER_WAIT_MS - 1000);
  assert.deepEqual(payloads, []);
  world.expectedErrors.add('mqtt-retained-not-sent');
  await world.clock.sleep(2000);
  assert.deepEqual([payloads, failures()], [['live'], 1]);
  await replaceLeader(2);
  assert.deepEqual(payloads, ['live']);
  await session.subscribe('status/device', 0);
  await world.until('a new subscription receives the retained message', () => payloads.includes('on'));
};

/** The leader has committed a retained publish, but cannot read it to copy it to the table. */
const closedSourceLog: Schedule = async (world) => {
  const environment = await startMqtt(world);
  await environment.createTopic('status', 1);
  await electLeaders(world, { status: 2 });
  const { session } = await new RoamingClient(environment, 'device').connect(1);
  const { connection } = session;
  const packets: { readonly cmd: string; readonly reasonCode?: number }[] = [];
  connection!.onPacket = (packet) => void packets.push(packet as (typeof packets)[number]);
  const replaceLeader = closeLogs(world, 'status', 2);
  const publish = { topic: 'status/device', payload: 'on', qos: 1, dup: false, retain: true } as const;
  connection!.send({ cmd: 'publish', messageId: 1, ...publish });
  await replaceLeader(3);
  await world.until('the publish is answered', () => packets.length > 0);
  assert.deepEqual([packets[0]?.cmd, packets[0]?.reasonCode ?? 0], ['puback', 0]);
};

/** The coordinator can neither read a stored session nor apply a new one. An error in its log fails the history. */
const closedSessionLog: Schedule = async (world) => {
  const { environment, subscriber, verify } = await arrangeClients(world);
  let replaceLeader = closeLogs(world, '__mqtt_sessions', 2);
  await Promise.all([subscriber.move('disconnect', 3), replaceLeader(3)]);
  replaceLeader = closeLogs(world, '__mqtt_sessions', 3);
  await Promise.all([new RoamingClient(environment, 'newcomer').connect(1), replaceLeader(2)]);
  await verify();
};

/** A client subscribes on another node after the leader was evicted, while that leader still acknowledges messages. */
const subscriptionAtEvictedLeader: Schedule = async (world) => {
  const environment = await startMqtt(world);
  const [source] = await new KafkaClient(world).createTopic('status', 1, {}, 1);
  await world.recovered();
  const leader = world.recordOf(source!).leader;
  const other = leader === 1 ? 2 : 1;
  await electLeaders(world, { __mqtt_sessions: other, __mqtt_retained: other });
  const payloads: string[] = [];
  const onMessage = ({ payload }: { payload: string | Buffer }) => void payloads.push(`${payload}`);
  const subscriber = await new RoamingClient(environment, 'screen', { onMessage }).connect(other);
  const publisher = await new RoamingClient(environment, 'device', { isClean: true }).connect(leader);
  assert(await publisher.session.publish('status/device', 'before', 1));
  await world.clock.sleep(SETTLE_MS);
  const thaw = freezeCache(world.node(leader));
  world.evict(leader);
  await world.clock.sleep(SETTLE_MS);
  await subscriber.session.subscribe('status/device', 1);
  // The known end must suffice, whatever the record's timestamp.
  world.node(leader).actor.skewMs -= 60_000;
  assert(await publisher.session.publish('status/device', 'after', 1));
  thaw();
  await world.until('the subscriber receives a message', () => payloads.length > 0);
  assert.deepEqual(payloads, ['after']);
};

/** As above, but the subscriber's node restarts after the eviction, and so does not know the partition's end. */
const subscriptionWithoutKnownEnd: Schedule = async (world) => {
  const environment = await startMqtt(world);
  const [source] = await new KafkaClient(world).createTopic('status', 1, {}, 1);
  await world.recovered();
  const leader = world.recordOf(source!).leader;
  const [other, restarted] = [1, 2, 3].filter((nodeId) => nodeId !== leader) as [number, number];
  await electLeaders(world, { __mqtt_sessions: other, __mqtt_retained: other });
  const publisher = await new RoamingClient(environment, 'device', { isClean: true }).connect(leader);
  assert(await publisher.session.publish('status/device', 'before', 1));
  await world.clock.sleep(10_000);
  const thaw = freezeCache(world.node(leader));
  world.evict(leader);
  world.node(restarted).restart();
  await world.clock.sleep(SETTLE_MS);
  const payloads: string[] = [];
  const onMessage = ({ payload }: { payload: string | Buffer }) => void payloads.push(`${payload}`);
  const subscriber = await new RoamingClient(environment, 'screen', { onMessage }).connect(restarted);
  await subscriber.session.subscribe('status/device', 1);
  assert(await publisher.session.publish('status/device', 'after', 1));
  thaw();
  await world.until('the subscriber receives a message', () => payloads.length > 0);
  assert.deepEqual(payloads, ['after']);
};

/** Holds back a node's peer requests of one method, until the returned function is called. */
function holdRequests(world: World, nodeId: number, method: string): () => void {
  const peers = world.node(nodeId).process!.member.hub.cluster.multiNode!.peers;
  const request = peers.request.bind(peers);
  const held: (() => void)[] = [];
  peers.request = async (...call) => {
    if (call[1] === method) await new Promise<void>((resolve) => held.push(resolve));
    return request(...call);
  };
  return () => {
    peers.request = request;
    for (const release of held) release();
  };
}

export const MQTT_SCHEDULES: Readonly<Record<string, Schedule>> = {
  'isolated-retained-index': isolatedRetainedIndex(2),
  'deposed-retained-leader': isolatedRetainedIndex(1),
  'retained-without-etcd': retainedWithoutEtcd,
  'pending-retained-change': pendingRetainedChange,
  'refused-retained-change': refusedRetainedChange,
  'late-retained-catch-up': lateRetainedCatchUp,
  'repeated-retained-publish': repeatedRetainedPublish(),
  'retained-duplicate-at-deposed-leader': repeatedRetainedPublish('missed-election'),
  'retained-duplicate-after-growth': repeatedRetainedPublish('added-partitions'),
  'closed-retained-log': closedRetainedLog,
  'leaderless-retained-log': leaderlessRetainedLog,
  'closed-source-log': closedSourceLog,
  'closed-session-log': closedSessionLog,
  'subscription-at-evicted-leader': subscriptionAtEvictedLeader,
  'subscription-without-known-end': subscriptionWithoutKnownEnd,
  'early-unsubscribe': earlyUnsubscribe,
  'lost-delivery': lostDelivery,
  'lost-pubrec': lostPubrec,
  'abandoned-connect': abandonedConnect,
  'unnoticed-takeover': unnoticedTakeover,
};
