// The next leader of the delay topic while the previous one is alive and still appending.
import { expect, it, onTestFinished, vi } from 'vitest';
import { DELAY_TOPIC } from '../../../../protocols/records/delay-topic.ts';
import { startCluster } from '../../../helpers/cluster.ts';
import { eventually } from '../../../helpers/wait.ts';
import { delayRecords, untilSummary, valuesOf } from './fixture.ts';

it("waits for a deposed leader's append instead of repeating it", async () => {
  const cluster = await startCluster({ toml: '[[topic]]\nname = "jobs"\n' });
  let openGate = () => {};
  const gate = new Promise<void>((resolve) => {
    openGate = resolve;
  });
  onTestFinished(() => {
    openGate();
    return cluster.stop();
  });
  const first = cluster.node(1).broker.hub;
  expect(await first.delays!.open()).toBeUndefined();
  await eventually(() => expect(cluster.nodes.every(({ broker }) => broker.hub.delays?.queue)).toBe(true));
  await cluster.settled();
  const previous = cluster.leaderOf(DELAY_TOPIC);
  const { hub } = previous.broker;
  await untilSummary(hub, { pending: 0 });
  const original = hub.publish.bind(hub);
  let isAppending = false;
  vi.spyOn(hub, 'publish').mockImplementation((partition, fill) => {
    if (partition.topic !== 'jobs') return original(partition, fill);
    isAppending = true;
    return gate.then(() => original(partition, fill));
  });
  const [id] = await delayRecords(hub, 'jobs', 0, ['once']);
  await eventually(() => expect(isAppending).toBe(true));

  const next = cluster.nodes.find((node) => node !== previous)!;
  const replicas = [next, ...cluster.nodes.filter((node) => node !== next)].map(({ nodeId }) => nodeId);
  const { operations } = next.broker.hub.cluster.multiNode!;
  await operations.move([{ topic: DELAY_TOPIC, partition: 0, replicas }]);
  await eventually(() => expect(hub.cluster.replicasOf(DELAY_TOPIC, 0)).toEqual(replicas));
  await eventually(async () => {
    await operations.electPreferred([{ topic: DELAY_TOPIC, partition: 0 }]);
    expect(cluster.leaderOf(DELAY_TOPIC)).toBe(next);
  });
  await untilSummary(next.broker.hub, { pending: 1 });
  expect(await next.broker.hub.delays!.queue!.cancel(id!)).toBe('busy');
  openGate();
  await untilSummary(next.broker.hub, { pending: 0, delivered: 1 });
  expect(await valuesOf(next.broker.hub, 'jobs')).toEqual(['once']);
});
