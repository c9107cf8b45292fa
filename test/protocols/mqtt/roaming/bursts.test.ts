// Session writes that a whole fleet causes at once.
import { expect, it, vi } from 'vitest';
import { ConnectedSessions } from '../../../../protocols/mqtt/delivery/durable/connected-sessions.ts';
import type { DurableSession } from '../../../../protocols/mqtt/delivery/durable/durable-session.ts';
import { ClusterAttachment } from '../../../../protocols/mqtt/server/cluster/sessions/attachment.ts';
import { CoordinatorClient } from '../../../../protocols/mqtt/server/cluster/sessions/coordinator-client.ts';
import type { Requester } from '../../../../protocols/mqtt/server/cluster/sessions/request-window.ts';
import { QUIET_BUDGET_MS } from '../../../../storage/base/work-scheduler.ts';
import { TestClock } from '../../../helpers/clocks.ts';
import { turns } from '../../../helpers/turns.ts';
import { useWorkClock } from '../../../helpers/work-turns.ts';

/** Queues 100 writes for the first of 16 partitions. A client ID is its partition's number. */
async function queueWrites() {
  const sent: ((reply?: string) => void)[] = [];
  const parts = [
    { topics: { get: () => ({ partitions: Array.from({ length: 16 }) }) } },
    { dataPlane: { askLeader: () => new Promise((resolve) => sent.push(resolve)) } },
    { partitionOf: Number },
  ] as unknown as ConstructorParameters<typeof CoordinatorClient>;
  const client = new CoordinatorClient(...parts);
  const write = (clientId: string, priority: Requester['priority'] = 'background') =>
    client.askInTurn('write', { clientId, connectionId: '', sequence: 1, records: [] }, { priority });
  const replies = Array.from({ length: 100 }, () => write('0'));
  await turns(1);
  return { client, sent, write, replies };
}

it('limits the writes in flight for each coordinator', async () => {
  const { sent, write } = await queueWrites();
  expect(sent).toHaveLength(16);
  void write('1');
  sent[0]!('ended');
  await turns(1);
  expect(sent).toHaveLength(18);
});

it('fails the queued writes when one gets no reply, and sends later ones', async () => {
  const { sent, write, replies } = await queueWrites();
  sent[0]!();
  expect(new Set(await Promise.all(replies.slice(16)))).toEqual(new Set([undefined]));
  void write('0');
  await turns(1);
  expect(sent).toHaveLength(17);
});

it('keeps the queued writes when one gets no reply from a coordinator that answers others', async () => {
  const { client, sent } = await queueWrites();
  sent[1]!('ended');
  sent[0]!();
  await turns(1);
  expect([sent.length, client.waitingCount]).toEqual([18, 82]);
});

it('alternates between urgent writes and the oldest', async () => {
  const { sent, write, replies } = await queueWrites();
  const expected = [write('0', 'urgent'), replies[16], write('0', 'urgent'), replies[17]];
  for (let index = 15; index < 20; index++) {
    sent[index]!(String(index));
    await turns(1);
  }
  expect(await Promise.all(expected)).toEqual(['16', '17', '18', '19']);
});

it.each([
  [[60_000, 5000], 0],
  [[5000, 5000, 5000], 1],
])('after write attempts that fail in %j ms, disconnects %i clients', async (durationsMs, count) => {
  const clock = new TestClock();
  const remainingMs = [...durationsMs];
  const reply = { brokerEpoch: 1 };
  const coordinator = {
    hub: { clock, random: { uuid: () => '' } },
    partitionOf: Number,
    ask: async () => reply,
    askInTurn: async () => (remainingMs.length === 0 ? reply : void clock.advance(remainingMs.shift()!)),
    repeat: async (attempt: () => unknown): Promise<unknown> =>
      (await attempt()) ?? coordinator.repeat(attempt),
  };
  const fail = vi.fn();
  const parts = [{ coordinator }, { fail }, '0'] as unknown as ConstructorParameters<
    typeof ClusterAttachment
  >;
  const attachment = new ClusterAttachment(...parts);
  await attachment.attach({} as never, 1000);
  await attachment.verify();
  expect(fail).toHaveBeenCalledTimes(count);
});

it('spreads the periodic flush over several turns', async () => {
  const clock = new TestClock();
  const sessions = new ConnectedSessions(clock);
  let flushCount = 0;
  useWorkClock(() => flushCount);
  for (let count = 0; count < 3 * QUIET_BUDGET_MS; count++)
    sessions.markDirty({ flush: async () => void flushCount++ } as unknown as DurableSession);
  clock.advance(1000);
  expect(flushCount).toBe(1 + QUIET_BUDGET_MS);
  await turns(5);
  expect(flushCount).toBe(3 * QUIET_BUDGET_MS);
});
