// The faults that a history chooses from. Faults overlap freely, and can strike every node at once.
import type { MemoryEtcdClient } from '../helpers/memory-etcd.ts';
import type { SimulatedNode } from './node.ts';
import { SICK_FAULTS } from './sick-faults.ts';
import type { World } from './world.ts';

/** Starts a fault, and returns the function that ends it, if it lasts. */
export type Fault = (world: World, node: SimulatedNode) => (() => void) | undefined;

const DISK_ERROR_EVENTS = ['log.failed', 'journal.failed', 'maintenance.failed', 'replica-failed'];

const HOUR_MS = 3_600_000;
const YEAR_MS = 365 * 24 * HOUR_MS;
/** Each is corrected within seconds. A clock that stayed a month ahead would be believed in the end. */
const CLOCK_ERRORS_MS = [-55 * YEAR_MS, -2 * HOUR_MS, 30 * 24 * HOUR_MS, 73 * YEAR_MS];

const othersOf = (world: World, node: SimulatedNode): number[] =>
  world.nodes.filter((other) => other !== node).map(({ id }) => id);

function blockLinks({ network }: World, links: readonly (readonly [from: number, to: number])[]): () => void {
  for (const [from, to] of links) network.block(from, to);
  return () => {
    for (const [from, to] of links) network.heal(from, to);
  };
}

function disturbEtcd({ etcd }: SimulatedNode, fields: Partial<MemoryEtcdClient>): () => void {
  if (etcd !== undefined) Object.assign(etcd, fields);
  return () => etcd?.heal();
}

function endAll(...ends: (() => void)[]): () => void {
  return () => {
    for (const end of ends) end();
  };
}

export const freezeCache = (node: SimulatedNode) =>
  disturbEtcd(node, { areWatchesStalled: true, areReadsLost: true });

export const cutFromPeers = (world: World, node: SimulatedNode) =>
  blockLinks(
    world,
    othersOf(world, node).flatMap((other) => [[node.id, other] as const, [other, node.id] as const]),
  );

function losePower({ random }: World, node: SimulatedNode): () => void {
  node.powerOff(random.pick(['nothing', 'anything', 'anything']));
  return () => node.start();
}

/** @param reboots whether the nodes start with the wrong time, as without a battery, or meet it while they run */
function setClocksWrong(world: World, nodes: readonly SimulatedNode[], reboots: boolean): () => void {
  const errorMs = world.random.pick(CLOCK_ERRORS_MS);
  world.trace(`CLOCK wrong by ${errorMs} ms on nodes ${nodes.map(({ id }) => id)}`);
  for (const node of nodes) {
    const start = reboots ? losePower(world, node) : undefined;
    node.setClockError(errorMs);
    start?.();
  }
  return () => {
    for (const node of nodes) node.setClockError(0);
  };
}

/** Starts two other faults at the same moment, on different nodes. */
export const twoAtOnce =
  (faults: Readonly<Record<string, Fault>>): Fault =>
  (world, node) => {
    const ends = [node, world.node(world.random.pick(othersOf(world, node)))].flatMap((target) => {
      const kind = world.random.pick(Object.keys(faults));
      world.trace(`FAULT ${kind} on node ${target.id}`);
      return faults[kind]!(world, target) ?? [];
    });
    return endAll(...ends);
  };

export const FAULTS: Readonly<Record<string, Fault>> = {
  crash(_world, node) {
    node.kill();
    return () => node.start();
  },
  restart: (_world, node) => void node.restart(),
  'power-loss': losePower,
  blackout: (world) => endAll(...world.nodes.map((node) => losePower(world, node))),
  'disk-loss'(world, node) {
    const end = losePower(world, node);
    if (!world.hasLostDisk) node.replaceDisk();
    world.hasLostDisk = true;
    return end;
  },
  'clock-jump': (world, node) =>
    setClocksWrong(world, world.random.chance(0.3) ? world.nodes : [node], false),
  'boot-with-wrong-clock': (world, node) =>
    setClocksWrong(world, world.random.chance(0.3) ? world.nodes : [node], true),
  'slow-disk'(world, node) {
    node.diskDelayMs = world.random.pick([30, 400]);
    return () => {
      node.diskDelayMs = 0.5;
    };
  },
  'disk-error'({ random, expectedErrors }, node) {
    const { actor } = node;
    for (const event of DISK_ERROR_EVENTS) expectedErrors.add(event);
    const code = random.pick(['EIO', 'ENOSPC']);
    node.files.arm(
      random.chance(0.5)
        ? { kind: 'datasync-fails' }
        : { kind: 'write-fails', code, afterBytes: random.below(100) },
    );
    return () => {
      node.files.arm();
      // A kill disarms the fault, but a fault armed while the node was down strikes a later process.
      if (actor === undefined || node.actor === actor) node.kill();
      node.start();
    };
  },
  pause(_world, { actor }) {
    actor?.pause();
    return () => actor?.resume();
  },
  'one-way-partition'(world, node) {
    const others = othersOf(world, node);
    const isOutgoing = world.random.chance(0.5);
    const targets = world.random.chance(0.5) ? others : [world.random.pick(others)];
    return blockLinks(
      world,
      targets.map((other) => (isOutgoing ? [node.id, other] : [other, node.id])),
    );
  },
  ...SICK_FAULTS,
  /** The node reaches only etcd. */
  'peer-isolation': cutFromPeers,
  /** Clients still reach the node. */
  isolation: (world, node) => endAll(cutFromPeers(world, node), disturbEtcd(node, { link: 'lost-request' })),
  'connection-reset': (world, node) =>
    void world.network.reset(node.id, world.random.pick(othersOf(world, node))),
  'lost-replies'(world) {
    world.clientReplyLoss = 0.3;
    return endAll(...world.nodes.map((node) => disturbEtcd(node, { faultRate: 0.3 })), () => {
      world.clientReplyLoss = 0;
    });
  },
  'etcd-partition': (world, node) =>
    disturbEtcd(node, { link: world.random.pick(['refused', 'lost-request', 'lost-reply']) }),
  /** No keepalive gets through, so the lease expires. */
  'etcd-loss': (world, node) => disturbEtcd(node, { link: world.random.pick(['refused', 'lost-request']) }),
  'delayed-etcd-writes': (_world, node) => disturbEtcd(node, { faultOf: () => 'held' }),
  'stale-watch': (world, node) =>
    endAll(() => world.random.chance(0.5) && world.etcd.compact(), freezeCache(node)),
  'false-eviction': (world, node) => void world.evict(node.id),
  'unnoticed-eviction'(world, node) {
    const end = freezeCache(node);
    world.evict(node.id);
    return end;
  },
  'etcd-outage'({ etcd }) {
    etcd.setDown(true);
    return () => etcd.setDown(false);
  },
};
