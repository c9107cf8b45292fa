// Bridges and the embedding API cannot write client events, and a change of coordinator keeps them in order.
import { expect, it, onTestFinished, vi } from 'vitest';
import { startTestPolylog } from '../../src/testing.ts';
import { RoamingCluster } from '../protocols/mqtt/roaming/roaming-fixture.ts';
import { leave } from '../protocols/mqtt/sessions/persistence/sessions-fixture.ts';

it('refuses events from the embedding API and from a bridge', async () => {
  const remote = await startTestPolylog();
  onTestFinished(() => remote.close());
  for (const topic of ['presence/forged', 'plant/1']) await remote.publish(topic, 'x', { retain: true });
  const bridge = { name: 'up', url: remote.mqttUrl, in: ['presence/#', 'plant/#'] };
  const local = await startTestPolylog({
    config: { mqtt: { client_events_topic: 'presence' }, bridge: [bridge] },
  });
  onTestFinished(() => local.close());
  await expect(local.produce('presence', { value: 'x' })).rejects.toMatchObject({ code: 'internal_topic' });
  await expect(local.publish('presence/forged', 'x')).rejects.toThrow('reserved');
  await expect
    .poll(async () => (await fetch(`${local.adminUrl}/api/v1/mqtt/bridges`)).json(), { timeout: 10_000 })
    .toMatchObject({ items: [{ received: 1, dropped: 1, lastRefusal: { topic: 'presence/forged' } }] });
  for await (const record of local.consume('presence', { follow: false })) expect.fail(String(record.value));
});

it("writes a client's next event only after the previous coordinator's append has ended", async () => {
  const settings = ['mqtt.client_events_topic=presence', 'topics.partitions=1'];
  const site = await RoamingCluster.start({ settings });
  onTestFinished(() => site.cluster.stop());
  const { id, coordinator, first, second } = site.newClient();
  const watcher = await site.watch(first, `presence/${id}`);
  // The watcher's own event.
  await vi.waitUntil(() => site.hub(coordinator).topics.partition('presence', 0)?.highWatermark, 10_000);
  await site.cluster.settled();

  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  onTestFinished(release);
  const hub = site.hub(coordinator);
  const publish = hub.publish.bind(hub);
  const delayed = vi.spyOn(hub, 'publish').mockImplementation(async (partition, fill) => {
    await released;
    return publish(partition, fill);
  });
  const client = await site.connect(first, id, {});
  await vi.waitUntil(() => delayed.mock.calls.length > 0, 10_000);
  await site.hub(first).cluster.multiNode!.operations.drain(coordinator, { force: true });
  const successor = await vi.waitUntil(
    () => [first, second].find((nodeId) => site.hub(nodeId).cluster.coordinatorOf('session', id) === nodeId),
    10_000,
  );
  await leave(client);
  const readDevice = async () =>
    (await fetch(`${site.cluster.node(successor).adminUrl}/api/v1/mqtt/devices/${id}`)).json();
  await expect.poll(readDevice, { timeout: 10_000 }).toMatchObject({ connected: false });
  release();

  await Promise.all(delayed.mock.results.map(({ value }) => value));

  await site.connect(second, id, {});
  const events: { event: string; nodeId: number }[] = [];
  while (events.at(-1)?.nodeId !== second) events.push(JSON.parse(await watcher.next()));
  // The successor repeats the event that it found unfinished.
  expect(events.map(({ event }) => event).join()).toMatch(/^(connected,)+(disconnected,)+connected$/);
});
