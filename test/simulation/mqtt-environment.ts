// Connects the roaming MQTT workloads to the simulated nodes.
import type { Duplex } from 'node:stream';
import type { Environment, Transport, TransportEvents } from '../roaming/environment.ts';
import { Outages } from '../roaming/outages.ts';
import { KafkaClient } from './kafka-client.ts';
import { SimulatedSocket } from './mqtt-socket.ts';
import type { NodeProcess, SimulatedNode } from './node.ts';
import type { World } from './world.ts';

/** Logged when a state partition cannot commit. */
const REFUSED_WRITE_EVENTS = ['mqtt-retained-not-written', 'mqtt-shared-not-stored'];

/** Opens the MQTT front end on every node of a healthy cluster. */
export async function startMqtt(world: World): Promise<Environment> {
  const { clock, nodes } = world;
  for (const event of REFUSED_WRITE_EVENTS) world.expectedErrors.add(event);
  for (const node of nodes) node.serveMqtt();
  await world.until('all nodes serve MQTT', () => nodes.every(({ process }) => process?.mqtt));
  return {
    nodeIds: nodes.map(({ id }) => id),
    random: world.random,
    open: (nodeId, events) => open(world, world.node(nodeId), events),
    createTopic: (topic, partitions) => new KafkaClient(world).createTopic(topic, partitions),
    nowMs: () => clock.monotonic(),
    setTimer: (delayMs, callback) => clock.setTimer(delayMs, callback),
    backOff: (delayMs) => world.backOff(delayMs),
    until: (findProblem) =>
      world.until(
        () => `the check passes: ${findProblem()}`,
        () => findProblem() === undefined,
      ),
    outages: recordOutages(world),
    trace: (message) => world.trace(message),
    fail: world.scheduler.fail,
  };
}

function open({ clock }: World, node: SimulatedNode, events: TransportEvents): Transport {
  if (node.process === undefined) {
    clock.setTimer(1, events.onClose);
    return { write() {}, end() {} };
  }
  const socket = new SimulatedSocket(node.process.actor, clock, events);
  node.run(async ({ mqtt }) => {
    if (node.process === undefined) return socket.end();
    await mqtt!.accept({
      stream: socket as unknown as Duplex,
      isWebSocket: false,
      listener: 'mqtt',
      remoteAddress: '127.0.0.1',
      rejection: undefined,
      security: { settings: {} },
    });
  });
  return socket.client;
}

function recordOutages(world: World): Outages {
  const { clock, nodes } = world;
  const outages = new Outages(world.config.cluster.leaseTtlMs);
  const watchExit = ({ actor }: NodeProcess, { id }: SimulatedNode): void =>
    void actor.killListeners.add(() => outages.recordExit(id, clock.monotonic()));
  for (const node of nodes) watchExit(node.process!, node);
  world.processHooks.push(watchExit);
  world.etcd.observers.add(() => {
    for (const { id } of nodes)
      outages.recordRegistration(id, world.brokerEpochOf(id) !== undefined, clock.monotonic());
  });
  return outages;
}
