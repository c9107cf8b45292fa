// The retries of requests that a partition's leader refuses.
import { expect, it } from 'vitest';
import type { ForwardingContext } from '../../../src/cluster/forwarding/context.ts';
import { LeaderRoute } from '../../../src/cluster/forwarding/leader-route.ts';
import type { HubPartition } from '../../../src/hub/partition.ts';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { TestClock } from '../../helpers/clocks.ts';

const TIMEOUT_MS = 5000;
const BACKOFF_MAX_MS = 200;
const FLEET = Array.from({ length: 500 }, (_, id) => id);

/** Sends a request per device, and has the leader refuse them for two seconds. */
async function refuseFleet() {
  const clock = new TestClock();
  const record = { leader: 1, leaderEpoch: 0, leaderBrokerEpoch: 1 };
  const leader = { requestCount: 0, serves: (_id: number): boolean => false };
  const context = {
    clock,
    view: { live: new Map([[1, 1]]), partitions: new Map([['t', new Map([[0, { value: record }]])]]) },
    peers: {
      async request(_nodeId: number, _method: string, id: number) {
        leader.requestCount++;
        return { reply: leader.serves(id) ? id : undefined };
      },
    },
  };
  const handle = { topicId: 't', partition: 0 } as HubPartition;
  const route = new LeaderRoute(context as unknown as ForwardingContext, handle);
  const ask = (id: number, method = 'write') => route.ask(method, () => id, TIMEOUT_MS);
  async function advance(durationMs: number): Promise<void> {
    for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 50) {
      await nextTurn();
      clock.advance(50);
    }
  }
  const replies = FLEET.map((id) => ask(id));
  await advance(2000);
  return { clock, record, leader, route, ask, advance, replies };
}

it('probes a loading leader with one request per backoff, and sends all once it serves', async () => {
  const { clock, leader, advance, replies } = await refuseFleet();
  expect(leader.requestCount).toBeLessThan(FLEET.length + 20);
  leader.serves = () => true;
  await advance(BACKOFF_MAX_MS);
  expect(await Promise.all(replies)).toEqual(FLEET);
  expect(clock.timerCount).toBe(0);
});

it('sends all requests to a new leader without a backoff', async () => {
  const { record, leader, route, replies } = await refuseFleet();
  leader.serves = () => true;
  record.leaderEpoch++;
  route.update();
  expect(await Promise.all(replies)).toEqual(FLEET);
});

it('does not hold a request behind those that a serving leader keeps refusing', async () => {
  const { leader, ask, advance, replies } = await refuseFleet();
  leader.serves = (id) => id >= 499;
  expect(await ask(500)).toBe(500);
  await advance(BACKOFF_MAX_MS);
  expect(await replies[499]).toBe(499);
});

it('does not hold a request behind those of another method', async () => {
  const { leader, ask, advance } = await refuseFleet();
  const reply = ask(500, 'read');
  leader.serves = (id) => id === 500;
  await advance(BACKOFF_MAX_MS);
  expect(await reply).toBe(500);
});

it('ends every request after its timeout', async () => {
  const { clock, advance, replies } = await refuseFleet();
  await advance(TIMEOUT_MS - 2000 + BACKOFF_MAX_MS);
  expect(await Promise.all(replies)).toEqual(FLEET.map(() => undefined));
  expect(clock.timerCount).toBe(0);
});
