// Roaming subscribers add narrow subscriptions to a topic with two replicas, so one node reads each partition from its
// leader. Every message that is published after a SUBACK and acknowledged arrives, and arrives once.
import assert from 'node:assert/strict';
import { METHOD } from '../../../src/cluster/forwarding/messages.ts';
import { RoamingClient } from '../../roaming/client.ts';
import { KafkaClient } from '../kafka-client.ts';
import { startMqtt } from '../mqtt-environment.ts';
import type { NodeProcess } from '../node.ts';
import type { Workload } from './workload.ts';

const IN_FLIGHT_MAX = 12;
const NOISE = 'n'.repeat(600);

export const remoteReads: Workload = async (world) => {
  const { random, clock } = world;
  const environment = await startMqtt(world);
  // With two replicas the default minimum is 1, which does not survive the loss of a disk.
  const config = { 'segment.bytes': '8192', ...(!world.volume && { 'min.insync.replicas': '2' }) };
  await new KafkaClient(world).createTopic('sensors', random.pick([1, 2]), config, 2);
  const publisher = await new RoamingClient(environment, 'sensor').connect();
  const subscribedTopics: string[] = [];
  const accepted: string[] = [];
  const received = new Set<string>();
  let count = 0;

  function onMessage({ payload }: { payload: string | Buffer }): void {
    assert(!received.has(`${payload}`), `duplicate: ${payload}`);
    received.add(`${payload}`);
  }

  async function publish(topic: string): Promise<void> {
    const payload = `message ${count++} to ${topic}`;
    void publisher.session.publish('sensors/noise', NOISE, 1);
    if (await publisher.session.publish(topic, payload, 2)) accepted.push(payload);
  }

  async function publishSome(): Promise<void> {
    for (let left = 3; left > 0 && publisher.session.inFlightCount < IN_FLIGHT_MAX; left--) {
      void publish(random.pick(subscribedTopics));
      await clock.sleep(random.between(0, 20));
    }
  }

  async function subscribe({ session }: RoamingClient): Promise<void> {
    const topic = `sensors/${count++}`;
    await session.subscribe(random.pick([topic, `${topic}/#`, topic.replace('sensors', '+')]), 2);
    subscribedTopics.push(topic);
    void publish(topic);
  }

  /** Lets a read from before a subscription reach the leader after new messages. */
  function delayReads({ member, actor }: NodeProcess): void {
    const peers = member.hub.cluster.multiNode!.peers;
    const request = peers.request.bind(peers);
    peers.request = async (...call) => {
      if (call[1] === METHOD.READ && random.chance(0.2))
        await new Promise<void>((resolve) => actor.setTimer(random.pick([30, 300]), resolve));
      return request(...call);
    };
  }

  for (const { process } of world.nodes) delayReads(process!);
  world.processHooks.push(delayReads);
  const subscribers = await Promise.all(
    ['first', 'second'].map((name) => new RoamingClient(environment, name, { onMessage }).connect()),
  );
  await Promise.all(subscribers.map(subscribe));
  return {
    clients: [
      publishSome,
      ...subscribers.map((client) => () => (random.chance(0.2) ? subscribe(client) : client.roam())),
    ],
    async verify() {
      await environment.until(() => {
        if (publisher.session.inFlightCount > 0) return 'a publish is unanswered';
        const missing = accepted.find((payload) => !received.has(payload));
        return missing && `lost: ${missing}`;
      });
      await Promise.all([publisher, ...subscribers].map((client) => client.stop()));
    },
  };
};
