// Session writes that a whole fleet causes at once.
import { expect, it } from 'vitest';
import { CoordinatorClient } from '../../../../protocols/mqtt/cluster/sessions/coordinator-client.ts';
import {
  ConnectedSessions,
  FLUSHES_PER_TURN,
} from '../../../../protocols/mqtt/persistence/connected-sessions.ts';
import type { DurableSession } from '../../../../protocols/mqtt/persistence/durable-session.ts';
import { TestClock } from '../../../helpers/clocks.ts';
import { turns } from '../../../helpers/turns.ts';

/** Queues 100 writes for the first of 16 partitions. A client ID is its partition's number. */
async function queueWrites() {
  const sent: ((reply?: string) => void)[] = [];
  const parts = [
    { topics: { get: () => ({ partitions: Array.from({ length: 16 }) }) } },
    { dataPlane: { askLeader: () => new Promise((resolve) => sent.push(resolve)) } },
    { partitionOf: Number },
  ] as unknown as ConstructorParameters<typeof CoordinatorClient>;
  const client = new CoordinatorClient(...parts);
  const write = (clientId: string) =>
    client.askInTurn('write', { clientId, connectionId: '', sequence: 1, records: [] });
  const replies = Array.from({ length: 100 }, () => write('0'));
  await turns(1);
  return { sent, write, replies };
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

it('spreads the periodic flush over several turns', async () => {
  const clock = new TestClock();
  const sessions = new ConnectedSessions(clock);
  let flushCount = 0;
  for (let count = 0; count < 3 * FLUSHES_PER_TURN; count++)
    sessions.markDirty({ flush: async () => void flushCount++ } as unknown as DurableSession);
  clock.advance(1000);
  expect(flushCount).toBe(FLUSHES_PER_TURN);
  await turns(3);
  expect(flushCount).toBe(3 * FLUSHES_PER_TURN);
});
