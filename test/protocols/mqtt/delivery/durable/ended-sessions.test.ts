import { expect, it, vi } from 'vitest';
import { EndedSessions } from '../../../../../protocols/mqtt/delivery/durable/ended-sessions.ts';
import { nextTurn } from '../../../../../storage/base/event-loop.ts';

/** Sessions on a hub with receipts, numbered from 0. @param visit reads a queue's requests, and returns whether it could */
function fleet(size: number, visit: () => Promise<boolean>) {
  const entries = Array.from({ length: size }, () => ({
    disconnectedAtMs: 0,
    subscriptionCount: 1,
    chunks: [],
  }));
  const entryOf = (clientId: string) => entries[Number(clientId)];
  const store = { index: { get: entryOf, summaryOf: entryOf }, peek: async () => ({ subscriptions: [] }) };
  const clock = { nowMs: 0, monotonic: () => clock.nowMs, setTimer: () => ({ cancel() {} }) };
  const log = { error: vi.fn() };
  const ended = new EndedSessions({
    hub: { clock, log, access: {}, cluster: {} },
    queues: {
      visit: async ({ subscriber }) => !subscriber.queryOptions.onlyRequests || visit(),
      visitPositions: async () => true,
      ofStored: () => ({ subscriber: {} }),
    },
    forecasts: { of: async () => undefined },
    outcomes: { writesReceipts: () => true },
    devices: { noteDroppedAtConnect() {} },
    settings: { bridges: [] },
  });
  const ends = async (number: number) =>
    (await ended.dropMessages(store, String(number), 'clean-start')) === undefined;
  return { entries, clock, log, ends };
}

it('gives each session its own time to outlast an unreadable queue', async () => {
  const { entries, clock, log, ends } = fleet(4, async () => false);
  expect([await ends(0), await ends(1), await ends(2)]).toEqual([false, false, false]);
  clock.nowMs = 60_000;
  entries[1].disconnectedAtMs = 50_000;
  expect([await ends(0), await ends(1), await ends(3)]).toEqual([true, false, false]);
  expect(log.error.mock.calls).toEqual([['mqtt-receipts-lost', { clientId: '0' }]]);
  clock.nowMs = 3_600_000;
  expect(await ends(2)).toBe(true);
});

it('bounds the scans of a fleet, and lets a session without a queue pass them', async () => {
  let finish!: (isRead: boolean) => void;
  const read = new Promise<boolean>((resolve) => {
    finish = resolve;
  });
  const visit = vi.fn(() => read);
  const { entries, ends } = fleet(1001, visit);
  entries[1000].subscriptionCount = 0;
  const results = entries.map((_, number) => ends(number));
  expect(await results[1000]).toBe(true);
  await nextTurn();
  expect(visit).toHaveBeenCalledTimes(256);
  finish(true);
  expect(await Promise.all(results)).not.toContain(false);
  expect(visit).toHaveBeenCalledTimes(1000);
});
