// One client of a node whose windows of coordinator requests are full.
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { CoordinatorClient } from '../../../../protocols/mqtt/server/cluster/sessions/coordinator-client.ts';
import { publishPacket, subscribe } from '../../../helpers/mqtt-operations.ts';
import { leave, message, ping } from '../sessions/persistence/sessions-fixture.ts';
import { RoamingCluster } from './roaming-fixture.ts';

let nodes: RoamingCluster;
beforeAll(async () => {
  nodes = await RoamingCluster.start();
});
afterAll(() => nodes.cluster.stop());

/** Returns a client that has acknowledged a message, and whose periodic write is queued behind unanswered requests. */
async function queueBehindFleet() {
  const { id, topic, first, second } = nodes.newClient();
  const { ask } = CoordinatorClient.prototype;
  const asked = vi.spyOn(CoordinatorClient.prototype, 'ask');
  const client = await nodes.connect(first, id);
  await subscribe(client, { topic, qos: 1 });
  const call = asked.mock.calls.findIndex(([, body]) => body.clientId === id);
  const coordinator = asked.mock.contexts[call] as CoordinatorClient;
  const filler = { clientId: id, connectionId: 'fleet', sequence: 1, records: [], keepsWill: false };
  const answers: (() => void)[] = [];
  asked.mockImplementation(function (this: CoordinatorClient, ...request) {
    if (request[1] !== filler) return ask.apply(this, request);
    return new Promise((resolve) => answers.push(() => resolve('ended')));
  });
  const fleet = (['write', 'release'] as const).flatMap((name) =>
    Array.from({ length: 300 }, () => coordinator.askInTurn(name, filler, { priority: 'background' })),
  );
  onTestFinished(async () => {
    asked.mockRestore();
    for (const answer of answers) answer();
    await Promise.all(fleet);
  });
  const queued = vi.spyOn(coordinator, 'askInTurn');
  onTestFinished(() => queued.mockRestore());
  await nodes.publish(second, topic, 'acknowledged');
  const { messageId } = await message(client);
  await expect.poll(() => queued.mock.calls.some(([, body]) => body.clientId === id)).toBe(true);
  client.send({ cmd: 'puback', messageId: messageId! });
  await ping(client);
  return { id, topic, second, client, answers };
}

it.each(['open', 'closed'])(
  'keeps the acknowledgements of the %s connection that it replaces',
  async (state) => {
    const { id, topic, second, client } = await queueBehindFleet();
    if (state === 'closed') await leave(client);
    const next = await nodes.connect(second, id);
    await nodes.publish(second, topic, 'new');
    expect(String((await message(next)).payload)).toBe('new');
  },
);

it.each(['suback', 'pubrec'] as const)('gets its %s ahead of the periodic writes', async (reply) => {
  const { client, answers } = await queueBehindFleet();
  const promoted = vi.spyOn(CoordinatorClient.prototype, 'promote');
  onTestFinished(() => promoted.mockRestore());
  let isAnswered = false;
  if (reply === 'pubrec') client.send(publishPacket('t/other', { qos: 2, messageId: 9 }));
  else client.send({ cmd: 'subscribe', messageId: 9, subscriptions: [{ topic: 't/more', qos: 1 }] });
  const answered = client.expect(reply).finally(() => {
    isAnswered = true;
  });
  await expect.poll(() => promoted).toHaveBeenCalled();
  // Frees far fewer slots than there are earlier writes.
  const slots = answers.slice(0, 80);
  await vi.waitUntil(
    () => {
      slots.pop()?.();
      return isAnswered;
    },
    { timeout: 30_000, interval: 200 },
  );
  expect(await answered).toMatchObject({ messageId: 9 });
});
