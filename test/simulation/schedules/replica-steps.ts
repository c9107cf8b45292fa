// Steps that the schedules of replicated partitions share.
import { KEY_PREFIX } from '../config.ts';
import type { SimulatedNode } from '../node.ts';
import { Producer } from '../producer.ts';
import type { World } from '../world.ts';
import { arrange, SETTLE_MS } from './steps.ts';

export const RECORD = { value: 'value' };
export const RELAXED_FLUSH = { 'flush.messages': '1000', 'flush.ms': '600000' };

export async function setUp(world: World, config: Record<string, string> = {}) {
  const producer = await new Producer(world).init();
  const { client } = producer;
  const target = await arrange(world, client, config);
  await producer.send(target, RECORD);
  await world.recovered();
  /** Pauses and evicts a node. Returns the function that resumes it. */
  const suspend = async (nodeId: number): Promise<() => void> => {
    const actor = world.node(nodeId).actor!;
    actor.pause();
    world.evict(nodeId);
    await world.clock.sleep(SETTLE_MS);
    return () => actor.resume();
  };
  /** Leaves the leader's transaction that adds node 3 to the ISR on its way to etcd. */
  const holdExpansion = async (): Promise<void> => {
    const resume = await suspend(3);
    let isHeld = false;
    world.node(1).etcd!.faultOf = () => {
      isHeld = true;
      return 'held';
    };
    resume();
    await world.until('the leader proposes node 3', () => isHeld);
  };
  return { producer, client, target, suspend, holdExpansion };
}

export function killAll(world: World): void {
  for (const node of world.nodes) {
    node.kill();
    world.evict(node.id);
  }
}

export function wipe(world: World, nodeId: number): void {
  const node = world.node(nodeId);
  node.kill();
  node.replaceDisk();
  world.evict(nodeId);
  node.start();
}

/** Leaves a node's transactions that write below the prefix on their way to etcd. */
export function holdWrites({ etcd }: SimulatedNode, prefix: string): void {
  etcd!.faultOf = ({ put }) =>
    put.some(({ key }) => key.startsWith(KEY_PREFIX + prefix)) ? 'held' : undefined;
}

export function controllerOf(world: World): SimulatedNode {
  return world.node(world.node(1).process!.member.hub.cluster.controller());
}

export function lowerMinIsrRequest(resourceName: string) {
  const configs = [{ name: 'min.insync.replicas', value: '1' }];
  return { resources: [{ resourceType: 2, resourceName, configs }], validateOnly: false };
}
