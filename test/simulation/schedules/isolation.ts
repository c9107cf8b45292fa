// Delivery and publishing depend only on the nodes that they need. Virtual time makes the latencies exact.
import assert from 'node:assert/strict';
import { mappingOf } from '../../../protocols/mapping/hub-mapping.ts';
import { api } from '../../protocols/kafka/kafka-requests.ts';
import { RoamingClient } from '../../roaming/client.ts';
import { SKEW_MAX_MS } from '../config.ts';
import { cutFromPeers, freezeCache } from '../faults.ts';
import { startMqtt } from '../mqtt-environment.ts';
import { SimulatedNode } from '../node.ts';
import { Producer } from '../producer.ts';
import type { World } from '../world.ts';
import { changeRecord, elect, type Schedule, SETTLE_MS } from './steps.ts';

const LINK_MS = 20;
const ROUND_TRIP_MS = 2 * LINK_MS;
/** Allows for flushes, lingering and the clients' links. It is shorter than one hop. */
const LOCAL_MS = 15;
/** From a node that does not lead: one round trip to the leader, and one to its followers. */
const PUBLISH_MS = 2 * ROUND_TRIP_MS + LOCAL_MS;

const numbers = (count: number) => Array.from({ length: count }, (_, index) => index);

/** @param replicasByTopic each topic has one partition, and its first replica leads */
async function arrange(world: World, replicasByTopic: Readonly<Record<string, number[]>>) {
  const { clock, network } = world;
  const environment = await startMqtt(world);
  const create = (name: string, replicas: number[]) =>
    new Promise((resolve) => {
      const assignments = [world.volume ? replicas.slice(0, 1) : replicas];
      const request = { name, partitions: 1, replicationFactor: -1, assignments, config: {} };
      world.node(1).run(({ member }) => member.hub.topics.create(request).then(resolve));
    });
  for (const [name, replicas] of Object.entries(replicasByTopic)) await create(name, replicas);
  await world.recovered();
  if (world.volume === undefined) elect(world, { topic: '__mqtt_sessions', partition: 0 }, 1);
  await world.recovered();
  network.delayMsOf = () => LINK_MS;
  let clientCount = 0;
  const connect = async (nodeId: number, ...filters: string[]) => {
    const received = new Map<string, number>();
    const clientId = `client-${clientCount++}`;
    const client = await new RoamingClient(environment, clientId, {
      onMessage: ({ payload }) => void received.set(`${payload}`, clock.monotonic()),
    }).connect(nodeId);
    for (const filter of filters) await client.session.subscribe(filter, 1);
    if (filters.length > 0) await clock.sleep(4 * SETTLE_MS);
    const sent: string[] = [];
    return {
      /** The time of arrival, by payload. */
      received,
      sent,
      /** Pipelines one message to each topic, and returns the time until the last PUBACK. */
      async publish(...topics: string[]): Promise<number> {
        const startMs = clock.monotonic();
        const results = topics.map((topic) => {
          sent.push(`${clientId}:${sent.length}`);
          return client.session.publish(`${topic}/x`, sent.at(-1)!, 1);
        });
        assert(!(await Promise.all(results)).includes(false));
        return clock.monotonic() - startMs;
      },
      async expectInOrder(payloads: readonly string[]): Promise<void> {
        await world.until('all messages arrive', () => payloads.every((payload) => received.has(payload)));
        assert.deepEqual(
          [...received.keys()].filter((payload) => payloads.includes(payload)),
          payloads,
        );
      },
    };
  };
  return { connect, create };
}

function expectWithin(world: World, subject: string, elapsedMs: number, limitMs: number): void {
  world.trace(`MEASURED ${subject}: ${elapsedMs.toFixed(1)} ms`);
  assert(elapsedMs <= limitMs, `${subject} took ${elapsedMs} ms; the limit is ${limitMs} ms`);
}

/** Node 1 leads the commands. One device is on their replica, node 2. The other's topic has no replica there. */
const commandsBeside =
  (startFault: (world: World) => (() => void) | undefined): Schedule =>
  async (world) => {
    const { clock } = world;
    const { connect } = await arrange(world, { commands: [1, 2], remote: [1], unrelated: [3, 1, 2] });
    const devices = { commands: await connect(2, 'commands/#'), remote: await connect(2, 'remote/#') };
    await connect(2, '#');
    const [backend, neighbour] = [await connect(1), await connect(1)];
    await backend.publish('commands', 'remote', 'unrelated');
    await clock.sleep(4 * SETTLE_MS);
    const endFault = startFault(world);
    const commands: { topic: keyof typeof devices; payload: string; atMs: number }[] = [];
    const others: Promise<number>[] = [];
    for (const _ of numbers(20)) {
      others.push(neighbour.publish('unrelated'));
      for (const topic of ['commands', 'remote'] as const) {
        await backend.publish(topic);
        commands.push({ topic, payload: backend.sent.at(-1)!, atMs: clock.monotonic() });
        await clock.sleep(200);
      }
    }
    endFault?.();
    await Promise.all(others);
    for (const { topic, payload, atMs } of commands) {
      // Without a replica, the node also reads the record and asks for a report.
      const limitMs = LINK_MS + LOCAL_MS + (topic === 'remote' ? 2 * ROUND_TRIP_MS : 0);
      expectWithin(world, `a delivery from ${topic}`, devices[topic].received.get(payload)! - atMs, limitMs);
    }
  };

function addFirewalledNode(world: World): () => void {
  const node = new SimulatedNode(world, 4);
  world.nodes.push(node);
  const heal = cutFromPeers(world, node);
  node.start();
  return heal;
}

function pauseThirdNode(world: World): () => void {
  const actor = world.node(3).actor!;
  actor.pause();
  return () => actor.resume();
}

function moveThirdNodeAway({ network }: World): undefined {
  network.delayMsOf = (from, to) => (from === 3 || to === 3 ? 150 : LINK_MS);
}

/** Each follower gets the batch, acknowledges it, and gets the commit notice. */
const loneCommand: Schedule = async (world) => {
  const { clock, network } = world;
  const { connect } = await arrange(world, { commands: [1, 2, 3] });
  const device = await connect(2, 'commands/#');
  const producer = await new Producer(world).init();
  const target = { topic: 'commands', partition: 0 };
  const counts: number[] = [];
  network.onFrame = (bytes) => {
    if (!bytes.includes('suspects')) counts[counts.length - 1]!++;
  };
  for (const index of numbers(21)) {
    counts.push(0);
    await producer.send(target, { value: `${index}` });
    await clock.sleep(SETTLE_MS);
  }
  assert.equal(device.received.size, counts.length);
  // The median leaves out the periodic writes of the session's cursor.
  assert.equal(counts.toSorted((left, right) => left - right)[10], 6, `frames per command: ${counts}`);
};

/** A fleet's readings carry the commit notices for node 3, which delivers none. Node 2 gets its notices at once. */
const commitNotices: Schedule = async (world) => {
  const { clock, network } = world;
  const { connect } = await arrange(world, { readings: [1, 2, 3] });
  network.delayMsOf = () => 0.1;
  const dashboard = await connect(2, 'readings/#');
  const devices = await Promise.all(numbers(50).map(() => connect(1)));
  const sendReadings = async (count: number): Promise<void> => {
    for (const index of numbers(count)) {
      void devices[index % devices.length]!.publish('readings');
      await clock.sleep(2);
    }
  };
  await sendReadings(200);
  const frames = [0, 0, 0, 0];
  let notices = 0;
  network.onFrame = (bytes, to) => {
    frames[to]!++;
    if (to === 3 && bytes.includes('byteLength\0')) notices++;
  };
  await sendReadings(200);
  assert.equal(notices, 0, 'notices to node 3 during the readings');
  await world.recovered();
  await world.until('all readings arrive', () => dashboard.received.size === 400);
  world.trace(`MEASURED frames to node 3 per frame to node 2: ${frames[3]! / frames[2]!}`);
  assert(frames[3]! < 0.7 * frames[2]!, `frames by node: ${frames}`);
};

/** The topics that MQTT creates share a leader, so their order costs no round trip. */
const pipelinedPublishes: Schedule = async (world) => {
  const { connect } = await arrange(world, {});
  const subscriber = await connect(3, '#');
  for (const nodeId of [1, 2, 3]) {
    const sender = await connect(nodeId);
    await sender.publish('a', 'b', 'c');
    expectWithin(world, 'a sensor', await sender.publish('a', 'b'), PUBLISH_MS);
    expectWithin(world, 'a gateway', await sender.publish(...'abc'.repeat(10)), PUBLISH_MS);
    await subscriber.expectInOrder(sender.sent);
  }
};

const SPREAD = { a: [1, 2, 3], b: [2, 3, 1], c: [3, 1, 2] };

/** With several leaders, the order costs one round trip. Clocks that disagree add a hop, and unmeasured links a round trip. */
const severalLeaders =
  (clocks: 'equal' | 'skewed'): Schedule =>
  async (world) => {
    if (clocks === 'equal') for (const { actor } of world.nodes) actor!.skewMs = SKEW_MAX_MS;
    else world.node(2).actor!.skewMs += 2 * SKEW_MAX_MS;
    const { connect } = await arrange(world, SPREAD);
    const subscriber = await connect(3, '#');
    const burst = [...'abc'.repeat(10)];
    const sensorMs = PUBLISH_MS + ROUND_TRIP_MS;
    const gatewayMs = sensorMs + (clocks === 'equal' ? 0 : LINK_MS);
    for (const nodeId of [1, 2]) {
      const sender = await connect(nodeId);
      await sender.publish('a', 'b', 'c');
      expectWithin(world, 'a sensor', await sender.publish('b', 'c'), sensorMs);
      expectWithin(world, 'the first burst', await sender.publish(...burst), gatewayMs + ROUND_TRIP_MS);
      expectWithin(world, 'a gateway', await sender.publish(...burst), gatewayMs);
      await subscriber.expectInOrder(sender.sent);
    }
  };

/** Two senders wait for node 3, which is slow. That delays neither the partitions that they have used, nor others. */
const independentSenders: Schedule = async (world) => {
  const { connect } = await arrange(world, {
    a: [2, 1],
    b: [2, 1],
    c: [2, 1],
    d: [1, 2],
    far: [3],
    near: [2, 1],
  });
  const [sensor, gateway, other] = [await connect(1), await connect(1), await connect(1)];
  const subscriber = await connect(2, '#');
  await other.publish('a', 'b', 'c', 'd', 'far', 'near');
  moveThirdNodeAway(world);
  const slow = [
    sensor.publish('a', 'far', 'b'),
    gateway.publish(...numbers(5).flatMap(() => ['near', 'far'])),
  ];
  for (const _ of numbers(3)) {
    expectWithin(world, 'another sensor', await other.publish('a', 'b'), PUBLISH_MS);
    expectWithin(
      world,
      'another gateway',
      await other.publish(...'cd'.repeat(5)),
      PUBLISH_MS + ROUND_TRIP_MS,
    );
  }
  await Promise.all(slow);
  for (const { sent } of [sensor, gateway, other]) await subscriber.expectInOrder(sent);
};

/** Senders on all nodes contend for the same partitions, over links of unequal length. */
const contendedOrder: Schedule = async (world) => {
  const { random, network, clock } = world;
  const { connect } = await arrange(world, { ...SPREAD, d: [1, 2, 3], e: [2] });
  const everything = await connect(3, '#');
  const replicated = [await connect(1, 'a/#', 'c/#', 'd/#'), await connect(2, 'a/#', 'c/#', 'd/#')];
  const senders: (typeof everything)[] = [];
  for (const index of numbers(6)) senders.push(await connect(1 + (index % 3)));
  const delays = numbers(16).map(() => random.pick([1, 5, 30]));
  network.delayMsOf = (from, to) => delays[4 * from + to]! * random.between(0.5, 1);
  const run = async (sender: typeof everything): Promise<void> => {
    const topics: string[] = [];
    for (const _ of numbers(6)) {
      const names = [...random.pick(['ad', 'abc', 'abcde'])];
      const bursts: Promise<number>[] = [];
      for (const _ of numbers(3)) {
        const burst = numbers(random.pick([1, 2, 12])).map(() => random.pick(names));
        topics.push(...burst);
        bursts.push(sender.publish(...burst));
        await clock.sleep(random.between(0, 40));
      }
      await Promise.all(bursts);
    }
    await everything.expectInOrder(sender.sent);
    for (const subscriber of replicated)
      await subscriber.expectInOrder(sender.sent.filter((_, index) => 'acd'.includes(topics[index]!)));
  };
  await Promise.all(senders.map(run));
};

/** Links stall and clocks jump at random, so batches arrive after their rounds' stamps are due. */
const lateRounds: Schedule = async (world) => {
  const { random, network, clock } = world;
  const { connect } = await arrange(world, { ...SPREAD, d: [1, 2, 3] });
  const subscriber = await connect(3, '#');
  const senders = await Promise.all(numbers(9).map((index) => connect(1 + (index % 3))));
  network.delayMsOf = () => (random.below(40) === 0 ? 60 : 5);
  const run = async (sender: typeof subscriber, index: number): Promise<void> => {
    const [burstCount, length] = index < 4 ? [10, 16] : [20, 2];
    for (const _ of numbers(burstCount)) {
      if (random.below(20) === 0) world.node(1 + random.below(3)).actor!.skewMs += random.pick([-3000, 3000]);
      await sender.publish(...numbers(length).map(() => random.pick([...'abcd'])));
      await clock.sleep(random.between(0, 10));
    }
    await subscriber.expectInOrder(sender.sent);
  };
  await Promise.all(senders.map(run));
};

/** A burst's first publish waits for another node's overdue round, in a partition that the rest of the burst does not use. */
const deferredPredecessor: Schedule = async (world) => {
  const { clock, network } = world;
  const { connect } = await arrange(world, { a: [1], b: [2], c: [3], p: [2] });
  const [subscriber, sender, other] = [await connect(1, '#'), await connect(1), await connect(3)];
  const [burst, otherBurst] = [['p', ...'ab'.repeat(5)], [...'cp'.repeat(5)]];
  await sender.publish(...burst);
  await other.publish(...otherBurst);
  const overdue = other.publish(...otherBurst);
  await clock.sleep(LINK_MS);
  network.delayMsOf = (from, to) => (from === 3 && to === 2 ? 400 : LINK_MS);
  await clock.sleep(2 * ROUND_TRIP_MS);
  await Promise.all([overdue, sender.publish(...burst)]);
  network.delayMsOf = () => LINK_MS;
  await subscriber.expectInOrder(sender.sent);
};

/** A stall during a link's first measurement delays one round. That costs neither the order nor the speed of later ones. */
const roundsAfterStall: Schedule = async (world) => {
  const { clock, network } = world;
  const { connect } = await arrange(world, { a: [1], b: [2] });
  const [subscriber, gateway] = [await connect(1, '#'), await connect(1)];
  const delayRequests = (delayMs: number): void => {
    network.delayMsOf = (from, to) => (from === 1 && to === 2 ? delayMs : LINK_MS);
  };
  const burst = [...'ab'.repeat(5)];
  await gateway.publish('a', 'b');
  delayRequests(600);
  const first = gateway.publish(...burst);
  await clock.sleep(LINK_MS);
  delayRequests(LINK_MS);
  await clock.sleep(1000);
  delayRequests(300);
  // These publishes miss the round. The time until the batches are sent must not count as a wait for node 2.
  await Promise.all([first, gateway.publish('a', 'b', 'a')]);
  delayRequests(LINK_MS);
  await subscriber.expectInOrder(gateway.sent);
  await clock.sleep(1000);
  expectWithin(world, 'a later burst', await gateway.publish(...burst), PUBLISH_MS + 2 * ROUND_TRIP_MS);
};

/** A leader changes at each stage of a round. Every publish is stored once, and each partition keeps its order. */
const electionsDuringRounds: Schedule = async (world) => {
  const { connect } = await arrange(world, SPREAD);
  const [subscriber, gateway] = [await connect(3, 'b/#'), await connect(1)];
  const dashboard = await connect(1, '#');
  const burst = [...'abc'.repeat(4)];
  for (const index of numbers(10)) {
    await gateway.publish(...burst);
    const round = gateway.publish(...burst);
    await world.clock.sleep(10 * index);
    elect(world, { topic: 'b', partition: 0 }, 3 - (index % 2));
    await Promise.all([round, gateway.publish(...burst)]);
    const acknowledgedMs = world.clock.monotonic();
    await dashboard.expectInOrder(gateway.sent.slice(-1));
    // The former leader's reports must not wait for the lease of its reservation.
    expectWithin(
      world,
      'a delivery',
      dashboard.received.get(gateway.sent.at(-1)!)! - acknowledgedMs,
      4 * ROUND_TRIP_MS,
    );
    await world.recovered();
  }
  const expected = gateway.sent.filter((_, index) => index % 3 === 1);
  await subscriber.expectInOrder(expected);
  const { topics } = world.node(2).process!.member.hub;
  assert.equal(topics.get('b')!.partitions[0]!.highWatermark, expected.length);
};

/** The subscriber's node has no replica of a new topic, and has not heard of it when the next message arrives. */
const unknownTopic: Schedule = async (world) => {
  const { connect, create } = await arrange(world, { a: [1, 2] });
  const [subscriber, sender] = [await connect(2, 'a/#', 'new/#'), await connect(1)];
  await sender.publish('a');
  await subscriber.expectInOrder(sender.sent);
  const thaw = freezeCache(world.node(2));
  await create('new', [3]);
  await sender.publish('new');
  await sender.publish('a');
  await world.clock.sleep(SETTLE_MS);
  thaw();
  await subscriber.expectInOrder(sender.sent);
};

function delayFirstToSecond({ network }: World): void {
  network.delayMsOf = (from, to) => (from === 1 && to === 2 ? 400 : LINK_MS);
}

/** Node 2 leaves an ISR. Neither it nor the leader of the next message learns that from etcd. */
const unnoticedRemoval: Schedule = async (world) => {
  const { connect } = await arrange(world, { a: [1, 2], b: [3, 2] });
  const [subscriber, sender] = [await connect(2, 'a/#', 'b/#'), await connect(3)];
  await sender.publish('a');
  await subscriber.expectInOrder(sender.sent);
  const thaws = [2, 3].map((nodeId) => freezeCache(world.node(nodeId)));
  delayFirstToSecond(world);
  changeRecord(world, { topic: 'a', partition: 0 }, { replicas: [1], isr: [1], minIsr: 1 });
  await sender.publish('a');
  await sender.publish('b');
  await subscriber.expectInOrder(sender.sent);
  for (const thaw of thaws) thaw();
};

/** With `acks=1`, an in-sync replica can lack an acknowledged record. */
const earlyAcknowledgement: Schedule = async (world) => {
  const { connect } = await arrange(world, { a: [1, 2], b: [3, 2] });
  const [subscriber, sender] = [await connect(2, 'a/#', 'b/#'), await connect(3)];
  const producer = await new Producer(world).init();
  const target = { topic: 'a', partition: 0 };
  for (const value of ['prompt', 'delayed']) {
    await producer.client.send(1, api.produce, 11, { ...producer.nextRequest(target, { value }), acks: 1 });
    await world.clock.sleep(ROUND_TRIP_MS);
    await sender.publish('b');
    await subscriber.expectInOrder([value, sender.sent.at(-1)!]);
    delayFirstToSecond(world);
  }
};

/**
 * A gateway's rounds include node 3. The other writers to its near partition, on its own node and on the leader, are as
 * fast as without it. So are their deliveries.
 * @param disturb called before each burst; returns the function that ends the fault
 */
const commandsBesideRounds =
  (disturb: (world: World) => (() => void) | undefined): Schedule =>
  async (world) => {
    const { clock } = world;
    const { connect } = await arrange(world, { near: [2, 1], other: [2, 1], far: [3] });
    const [gateway, neighbour, backend] = [await connect(1), await connect(1), await connect(2)];
    const [subscriber, device] = [await connect(2, '#'), await connect(2, 'near/#', 'other/#')];
    const producer = await new Producer(world).init();
    const target = { topic: 'near', partition: 0 };
    const produce = async (value: string): Promise<number> => {
      const startMs = clock.monotonic();
      await producer.send(target, { value });
      await device.expectInOrder([value]);
      return device.received.get(value)! - startMs;
    };
    await produce('first');
    const burst = numbers(5).flatMap(() => ['near', 'far']);
    for (const index of numbers(16)) {
      for (const _ of numbers(2)) await gateway.publish(...burst);
      const endFault = disturb(world);
      const round = gateway.publish(...burst);
      await clock.sleep(2 * index ** 2);
      const timesMs = await Promise.all([
        neighbour.publish('near'),
        backend.publish('near'),
        produce(`${index}`),
      ]);
      expectWithin(world, "a command from the gateway's node", timesMs[0], PUBLISH_MS);
      expectWithin(world, 'a command from the leader', timesMs[1], ROUND_TRIP_MS + LOCAL_MS);
      expectWithin(world, 'a delivery from Kafka', timesMs[2], ROUND_TRIP_MS + LOCAL_MS);
      endFault?.();
      await round;
    }
    await subscriber.expectInOrder(gateway.sent);
  };

/** Each node has a gateway and a device, which all write to the same partitions. */
const gatewaysBesideTraffic =
  (clockErrorMs: number): Schedule =>
  async (world) => {
    const { clock, random } = world;
    const { connect } = await arrange(world, SPREAD);
    const subscriber = await connect(3, '#');
    const connectToAll = () => Promise.all([1, 2, 3].map((nodeId) => connect(nodeId)));
    const [gateways, devices] = [await connectToAll(), await connectToAll()];
    const burst = [...'abc'.repeat(10)];
    world.node(2).actor!.skewMs += clockErrorMs;
    for (const gateway of gateways) for (const _ of numbers(2)) await gateway.publish(...burst);
    const repeat = async (count: number, publish: () => Promise<number>): Promise<number[]> => {
      const timesMs: number[] = [];
      while (timesMs.length < count) {
        await clock.sleep(random.between(0, 10));
        timesMs.push(await publish());
      }
      return timesMs;
    };
    const bursts = Promise.all(gateways.map((gateway) => repeat(10, () => gateway.publish(...burst))));
    const readings = Promise.all(
      devices.map((device) => repeat(20, () => device.publish(random.pick(burst)))),
    );
    expectWithin(world, 'the slowest reading', Math.max(...(await readings).flat()), PUBLISH_MS);
    const burstsMs = (await bursts).flat();
    const meanMs = burstsMs.reduce((sum, timeMs) => sum + timeMs) / burstsMs.length;
    // Locking two other leaders in turn takes that long without any contention.
    expectWithin(world, 'the mean burst', meanMs, 4 * ROUND_TRIP_MS);
    for (const { sent } of [...gateways, ...devices]) await subscriber.expectInOrder(sent);
  };

/** A record with a new redirect is acknowledged once the healthy nodes know of it. */
const redirectsBesideFirewalledNode: Schedule = async (world) => {
  const { clock } = world;
  await arrange(world, { commands: [1, 2] });
  const heal = addFirewalledNode(world);
  for (const index of numbers(10)) {
    await world.until('node 4 is registered', () => world.node(1).process!.member.context.view.live.has(4));
    const startMs = clock.monotonic();
    await new Promise((resolve) =>
      world.node(1).run(async ({ member: { hub } }) => {
        resolve(mappingOf(hub).redirects.add(hub.topics.get('commands')!.topicId, 'record', `${index}/x`));
      }),
    );
    const elapsedMs = clock.monotonic() - startMs;
    assert(elapsedMs > LINK_MS, 'the writer waits for the healthy nodes');
    expectWithin(world, 'an announcement', elapsedMs, ROUND_TRIP_MS + LOCAL_MS);
    await clock.sleep(600);
  }
  heal();
};

export const VOLUME_ORDER_SCHEDULES: Readonly<Record<string, Schedule>> = {
  'contended-order': contendedOrder,
  'order-after-unknown-topic': unknownTopic,
  'order-after-acks-1': earlyAcknowledgement,
};

export const ISOLATION_SCHEDULES: Readonly<Record<string, Schedule>> = {
  'commands-beside-isolated-node': commandsBeside((world) => cutFromPeers(world, world.node(3))),
  'commands-beside-firewalled-node': commandsBeside(addFirewalledNode),
  'commands-beside-paused-node': commandsBeside(pauseThirdNode),
  'commands-beside-restarting-leader': commandsBeside((world) => void world.node(3).restart()),
  'commands-beside-distant-node': commandsBeside(moveThirdNodeAway),
  'lone-command': loneCommand,
  'commit-notices': commitNotices,
  'pipelined-publishes': pipelinedPublishes,
  'several-leaders': severalLeaders('equal'),
  'several-leaders-with-skew': severalLeaders('skewed'),
  'order-after-deferred-predecessor': deferredPredecessor,
  'rounds-after-stall': roundsAfterStall,
  'independent-senders': independentSenders,
  'contended-order': contendedOrder,
  'order-after-unknown-topic': unknownTopic,
  'order-after-unnoticed-removal': unnoticedRemoval,
  'order-after-acks-1': earlyAcknowledgement,
  'commands-beside-distant-rounds': commandsBesideRounds(moveThirdNodeAway),
  'commands-beside-rounds-with-silent-leader': commandsBesideRounds(pauseThirdNode),
  'gateways-beside-traffic': gatewaysBesideTraffic(0),
  'gateways-with-wrong-clock': gatewaysBesideTraffic(50_000),
  'elections-during-rounds': electionsDuringRounds,
  'order-with-late-rounds': lateRounds,
  'redirects-beside-firewalled-node': redirectsBesideFirewalledNode,
};
