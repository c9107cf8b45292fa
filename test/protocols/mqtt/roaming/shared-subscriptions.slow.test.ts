// Shared subscriptions whose members and coordinator are on different nodes.
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { Session } from '../../../../protocols/mqtt/sessions/live/session.ts';
import { SessionStore } from '../../../../protocols/mqtt/sessions/persistence/session-store.ts';
import { HubStateTable } from '../../../../src/hub/state-tables.ts';
import type { Connected } from '../../../helpers/mqtt-operations.ts';
import { subscribe } from '../../../helpers/mqtt-operations.ts';
import { leave, message, PERSISTENT, ping } from '../sessions/persistence/sessions-fixture.ts';
import { LOST, RoamingCluster } from './roaming-fixture.ts';

let site: RoamingCluster;
beforeAll(async () => {
  site = await RoamingCluster.start();
});
afterAll(() => site.cluster.stop());

function newGroup() {
  const { id, topic } = site.newClient();
  const filter = `$share/workers/${topic}`;
  const coordinator = site.hub(1).cluster.coordinatorOf('session', filter);
  const [first, second] = [1, 2, 3].filter((nodeId) => nodeId !== coordinator) as [number, number];
  const join = async (nodeId: number, clientId = '', fields = {}, qos: 0 | 1 | 2 = 1) => {
    const client = await site.connect(nodeId, clientId, fields);
    await subscribe(client, { topic: filter, qos });
    return client;
  };
  const publish = async (...payloads: string[]) => {
    for (const payload of payloads) await site.publish(second, topic, payload);
  };
  return { id, topic, filter, coordinator, first, second, join, publish };
}

async function take(client: Connected, count = 1): Promise<string[]> {
  const payloads: string[] = [];
  while (payloads.length < count) {
    const { payload, messageId, qos } = await message(client);
    if (qos === 1) client.send({ cmd: 'puback', messageId: messageId! });
    payloads.push(String(payload));
  }
  return payloads;
}

it.each([0, 1] as const)('gives each new message to one member at QoS %i', async (qos) => {
  const { join, publish } = newGroup();
  await publish('old');
  const members = [await join(1, '', {}, qos), await join(2, '', {}, qos), await join(3, '', {}, qos)];
  await publish(...'abcdef');
  expect(await Promise.all(members.map((member) => take(member, 2)))).toEqual([
    [...'ad'],
    [...'be'],
    [...'cf'],
  ]);
});

it('lends no more than the Receive Maximum, and reassigns when the member leaves', async () => {
  const { join, publish, first, second } = newGroup();
  const stuck = await join(first, '', { properties: { receiveMaximum: 1 } });
  const other = await join(second);
  await publish(...'abcd');
  expect(await take(other, 3)).toEqual([...'bcd']);
  await message(stuck);
  await leave(stuck);
  expect(await take(other)).toEqual(['a']);
});

it('asks the coordinator again when a refused subscription is repeated', async () => {
  const { filter, publish, first } = newGroup();
  const { dataPlane } = site.hub(first).cluster.multiNode!;
  const askLeader = dataPlane.askLeader.bind(dataPlane);
  const member = await site.connect(first, '', {});
  const spy = vi
    .spyOn(dataPlane, 'askLeader')
    .mockImplementation(async (...call) => (call[1] === 'mqtt-share/join' ? 'full' : askLeader(...call)));
  member.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: filter, qos: 1 }] });
  const suback = await member.expect('suback').finally(() => spy.mockRestore());
  expect(suback).toMatchObject({ granted: [0x97] });
  await subscribe(member, filter);
  await publish('a');
  expect(await take(member)).toEqual(['a']);
});

it('delivers once although replies are lost', async () => {
  const { join, publish, first } = newGroup();
  let replies = 0;
  site.intercept(first, /mqtt-share\/(poll|settle)/, (send) =>
    send().then((reply) => (replies++ % 2 ? reply : LOST)),
  );
  const member = await join(first, '', { properties: { receiveMaximum: 2 } });
  await publish(...'abcde');
  expect(await take(member, 5)).toEqual([...'abcde']);
});

it('keeps the backlog of a roaming member until its session ends', async () => {
  const { id, join, publish, first, second } = newGroup();
  await leave(await join(first, id, PERSISTENT));
  await publish('a', 'b');
  const resumed = await site.connect(second, id);
  expect((await take(resumed, 2)).sort()).toEqual(['a', 'b']);
  await leave(resumed);
  await publish('discarded');
  const clean = await join(first, id);
  await publish('new');
  expect(await take(clean)).toEqual(['new']);
});

it('grants QoS 1 for QoS 2, and reassigns the message of a displaced connection', async () => {
  const { id, topic, filter, second } = newGroup();
  const sessionCoordinator = site.hub(1).cluster.coordinatorOf('session', id);
  const unreachable = (sessionCoordinator % 3) + 1;
  const displaced = await site.connect(unreachable, id);
  displaced.send({
    cmd: 'subscribe',
    messageId: 1,
    subscriptions: [
      { topic: filter, qos: 2 },
      { topic: 't/other', qos: 2 },
    ],
  });
  expect((await displaced.expect('suback')).granted).toEqual([1, 2]);
  site.hideTakeovers(sessionCoordinator);
  // The reply to the session's periodic write would also report the takeover.
  site.intercept(unreachable, /session.write/, () => LOST);
  const resumed = await site.connect(sessionCoordinator, id);
  await site.publish(second, topic, 'kept', 2);
  expect(await message(displaced)).toMatchObject({ qos: 1 });
  await leave(displaced);
  expect(await take(resumed)).toEqual(['kept']);
});

it('keeps the backlog of a member that a deposed session coordinator does not know', async () => {
  const { id, join, publish, first, second } = newGroup();
  const member = await join(first, id, PERSISTENT);
  onTestFinished(() => void vi.restoreAllMocks());
  const read = vi.spyOn(SessionStore.prototype, 'read').mockResolvedValue(undefined);
  vi.spyOn(HubStateTable.prototype, 'confirm').mockResolvedValue(false);
  await leave(member);
  await vi.waitUntil(() => read.mock.calls.some(([clientId]) => clientId === id), 10_000);
  await publish('queued');
  vi.restoreAllMocks();
  expect(await take(await site.connect(second, id))).toEqual(['queued']);
});

it('delivers other partitions while a message to reassign is unreadable', async () => {
  const filter = '$share/workers/+/unreadable';
  const coordinator = site.hub(1).cluster.coordinatorOf('session', filter);
  const join = async () => {
    const client = await site.connect(coordinator, '', { properties: { receiveMaximum: 1 } });
    await subscribe(client, filter);
    return client;
  };
  await site.publish(coordinator, 'u/unreadable', 'creates the topic');
  const departing = await join();
  await site.publish(coordinator, 't/unreadable', 'reassigned');
  await message(departing);
  const other = await join();
  const read = vi
    .spyOn(site.hub(coordinator).topics.partition('t', 0)!, 'read')
    .mockResolvedValue({ refused: 'not-leader', message: 'refused by the test' });
  onTestFinished(() => read.mockRestore());
  await leave(departing);
  await vi.waitUntil(() => read.mock.calls.length > 0, 10_000);
  for (const payload of 'abc') await site.publish(coordinator, 'u/unreadable', payload);
  expect(await take(other, 3)).toEqual([...'abc']);
  read.mockRestore();
  expect(await take(other)).toEqual(['reassigned']);
});

it('creates no group for a filter above the limits, which the access rules do not check', async () => {
  const join = vi.fn((send) => send());
  site.intercept(1, /mqtt-share\/join/, join);
  const client = await site.connect(1, '', {});
  client.send({
    cmd: 'subscribe',
    messageId: 1,
    subscriptions: [{ topic: `$share/workers/${'+/'.repeat(500)}#`, qos: 1 }],
  });
  expect((await client.expect('suback')).granted).toEqual([0x8f]);
  expect(join).not.toHaveBeenCalled();
});

it("returns a message that the member's own node forbids", async () => {
  const { id, join, publish, first, second } = newGroup();
  const denied = await join(first, id);
  const other = await join(second);
  const spy = vi.spyOn(Session.prototype, 'mayRead').mockImplementation(function (this: Session) {
    return this.clientId !== id;
  });
  onTestFinished(() => spy.mockRestore());
  await publish('secret');
  expect(await take(other)).toEqual(['secret']);
  await ping(denied);
});

it("keeps the only member's messages across a false eviction", async () => {
  const { join, publish, first } = newGroup();
  const member = await join(first);
  await site.evict(first);
  await publish('a');
  expect(await take(member)).toEqual(['a']);
});

it.each(['first', 'coordinator'] as const)(
  'loses nothing when the %s node dies with a member',
  async (role) => {
    const group = newGroup();
    const lost = await group.join(group[role]);
    const survivor = await group.join(group.second);
    await group.publish('a', 'b');
    await message(lost);
    site.cluster.kill(group[role]);
    await site.cluster.settled();
    await group.publish('c');
    const received = new Set<string>();
    while (received.size < 3) received.add((await take(survivor))[0]!);
    expect([...received].sort()).toEqual([...'abc']);
    if (role === 'first') await site.restart(group.first);
  },
);
