// Five nodes start one after another, while devices connect and send readings without waiting for their PUBACKs.
import assert from 'node:assert/strict';
import { RoamingClient } from '../../roaming/client.ts';
import { startMqtt } from '../mqtt-environment.ts';
import { SimulatedNode } from '../node.ts';
import type { World } from '../world.ts';
import { type Schedule, SETTLE_MS } from './steps.ts';

const DEVICES = 8;
const READINGS = 17;
const INTERVAL_MS = 1000;

interface Start {
  prepare?(): Promise<void>;
  delayMsOf?(node: SimulatedNode): number;
  onStarted?(node: SimulatedNode): void;
}

/** Returns how many readings were stored more than once, and how many the devices sent again after a disconnect. */
async function coldStart(world: World, { prepare, delayMsOf, onStarted }: Start = {}) {
  const { clock, random, nodes } = world;
  nodes.push(new SimulatedNode(world, 4), new SimulatedNode(world, 5));
  for (const node of nodes) node.start();
  await world.recovered();
  const environment = await startMqtt(world);
  await environment.createTopic('readings', 3);
  await environment.createTopic('status', 1);
  await world.recovered();
  await prepare?.();
  for (const node of nodes) node.kill();
  await clock.sleep(random.pick([0, 4000]));
  for (const node of nodes)
    clock.setTimer(delayMsOf?.(node) ?? random.between(0, 8000), () => {
      node.start();
      onStarted?.(node);
    });
  let resent = 0;
  const runDevice = async (id: string): Promise<void> => {
    const device = new RoamingClient(environment, id, {
      onConnect(session) {
        resent += session.inFlightCount;
        void session.publish(`status/${id}`, 'online', 1, true);
      },
    });
    await device.connect();
    const results: Promise<boolean>[] = [];
    while (results.length < READINGS) {
      results.push(device.session.publish(`readings/${id}`, `${results.length}`, 1));
      await clock.sleep(INTERVAL_MS);
    }
    assert(!(await Promise.all(results)).includes(false));
  };
  await Promise.all(Array.from({ length: DEVICES }, (_, index) => runDevice(`device-${index}`)));
  await world.recovered();
  await clock.sleep(SETTLE_MS);
  const { partitions } = world.node(1).process!.member.hub.topics.get('readings')!;
  const repeats = partitions.reduce((sum, { highWatermark }) => sum + highWatermark, 0) - DEVICES * READINGS;
  world.trace(`MEASURED repeats: ${repeats}`);
  return { repeats, resent };
}

const promptNodes: Schedule = async (world) => {
  assert.equal((await coldStart(world)).repeats, 0);
};

/** Starved of CPU time, the nodes evict each other. The hub then closes connections, but itself repeats nothing. */
const starvedNodes: Schedule = async (world) => {
  const { clock, random } = world;
  const { repeats, resent } = await coldStart(world, {
    onStarted({ actor }) {
      for (const fromMs of [1000, 8000]) {
        const atMs = fromMs + random.between(0, 3000);
        clock.setTimer(atMs, () => actor!.pause());
        clock.setTimer(atMs + random.between(1500, 4000), () => actor!.resume());
      }
    },
  });
  assert(repeats >= 0 && repeats <= resent, `${repeats} repeats, but ${resent} messages were sent again`);
};

/**
 * Nodes 4 and 5 start late, so the retained table lacks replicas while the other topics work. PUBACKs keep their order, so
 * each disconnect for an unfinished "online" would make a device repeat all its readings.
 */
const lateRetainedTable: Schedule = async (world) => {
  const { repeats } = await coldStart(world, {
    async prepare() {
      const { topics, cluster } = world.node(1).process!.member.hub;
      const { operations } = cluster.multiNode!;
      const moves = ['readings', 'status', '__mqtt_sessions', '__mqtt_retained'].flatMap((topic) => {
        const replicas = topic === '__mqtt_retained' ? [3, 4, 5] : [1, 2, 3];
        return topics.get(topic)!.partitions.map(({ partition }) => ({ topic, partition, replicas }));
      });
      await operations.move(moves);
      await world.clock.sleep(SETTLE_MS);
      await world.until('the replicas have moved', () => operations.reassignments().length === 0);
      await world.recovered();
    },
    delayMsOf: ({ id }) => (id > 3 ? 35_000 : 0),
  });
  assert(world.traceLines.some((line) => line.includes('mqtt-publish-waiting')));
  assert.equal(repeats, 0);
};

export const COLD_START_SCHEDULES: Readonly<Record<string, Schedule>> = {
  'cold-start': promptNodes,
  'starved-cold-start': starvedNodes,
  'cold-start-with-late-retained-table': lateRetainedTable,
};
