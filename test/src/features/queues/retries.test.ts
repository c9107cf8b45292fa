// The pure parts of the retry policy, at bounds that tests over sockets do not reach.
import { expect, test } from 'vitest';
import { retryDelayMs } from '../../../../src/features/queues/back-off.ts';
import { Deliveries } from '../../../../src/features/queues/deliveries.ts';
import { GivenUp } from '../../../../src/features/queues/given-up.ts';
import { knownTopics } from '../../../../src/features/queues/known-topics.ts';
import { GIVEN_UP_PER_PARTITION_MAX, PENDING_PER_LANE_MAX } from '../../../../src/features/queues/limits.ts';
import { MemberWindow } from '../../../../src/features/queues/member-window.ts';
import { resolveSettings } from '../../../../src/features/queues/settings.ts';
import { spread } from '../../../../src/features/queues/spread.ts';

const newCounts = () => ({
  accepted: 0,
  released: 0,
  expired: 0,
  deadLettered: 0,
  discarded: 0,
  removed: 0,
  forgotten: 0,
});
const demand = { holder: 'a', recordsMax: 500, takesExcluded: false, mayAdmit: true };

function withRecords(firstOffset: number, count: number, random = () => 0): Deliveries {
  const deliveries = new Deliveries([{ next: firstOffset, pending: [] }], newCounts(), { random });
  deliveries.lanes[0]!.extend([[firstOffset, firstOffset + count - 1]], firstOffset + count);
  return deliveries;
}

test('the delay doubles, and keeps its jitter within the bounds', () => {
  const { mqtt, kafka } = resolveSettings({}).backOff!;
  const delays = (random: number) => [1, 2, 3, 9, 100].map((attempt) => retryDelayMs(mqtt, attempt, random));
  expect(delays(0)).toEqual([1000, 2000, 4000, 240_000, 240_000]);
  expect(delays(1)).toEqual([1250, 2500, 5000, 300_000, 300_000]);
  expect(retryDelayMs(kafka, 3, 0.5)).toBe(0);
  expect(retryDelayMs({ delayMs: 100, delayMaxMs: 100 }, 4, 0.5)).toBe(100);
});

test('waiting records are bounded, and two full lanes fit into one state record', () => {
  const rules = resolveSettings({ 'polylog.retry.delay.ms': '30000000' });
  let count = 0;
  const deliveries = withRecords(1e10, 20_000, () => (count++ % 7) / 7);
  for (
    let runs = deliveries.acquire(demand, rules, 0);
    runs.length > 0;
    runs = deliveries.acquire(demand, rules, 0)
  )
    deliveries.acknowledge(
      'a',
      runs.map((run) => ({ ...run, outcome: 'release' })),
      rules,
      0,
    );
  expect(deliveries.waitingCount).toBe(PENDING_PER_LANE_MAX);
  expect(2 * JSON.stringify(deliveries.toStored(0)).length).toBeLessThan(1_000_000);
  const restored = new Deliveries(deliveries.toStored(1000), newCounts(), { storedAtMs: 0 });
  expect([restored.waitingCount, restored.dueAtMs]).toEqual([PENDING_PER_LANE_MAX, 29_999_000]);
});

test('a restart does not count the deliveries that a member had only prefetched', () => {
  const deliveries = withRecords(0, 3);
  const runs = deliveries.acquire(
    { ...demand, window: { heldCount: 0, takesRetries: true } },
    resolveSettings({}),
    0,
  );
  new MemberWindow('a').add(deliveries, deliveries.recordsOf(runs), 30_000);
  expect(deliveries.toStored()).toEqual([
    {
      next: 3,
      pending: [
        [0, 0, 1],
        [1, 2, 0],
      ],
    },
  ]);
});

test('at the limit, the oldest given-up record is forgotten and counted, and two pages change', () => {
  let forgottenCount = 0;
  const givenUp = new GivenUp([[0, GIVEN_UP_PER_PARTITION_MAX - 1, 5, 'exhausted']], () => forgottenCount++);
  givenUp.add({ offset: 256_000, deliveryCount: 1, cause: 'rejected' });
  expect([givenUp.size, forgottenCount]).toEqual([GIVEN_UP_PER_PARTITION_MAX, 1]);
  const { grown, shrunk } = givenUp.takeChanges();
  expect([...grown, ...shrunk].map((page) => givenUp.toStored(page))).toEqual([
    [[256_000, 256_000, 1, 'rejected']],
    [[1, 255, 5, 'exhausted']],
  ]);
});

test('records go to the least loaded takers that have room', () => {
  const takers = [
    { load: 19, room: 1 },
    { load: 0, room: 20 },
    { load: 0, room: 1 },
    { load: 1, room: 20 },
  ];
  expect(spread(6, takers)).toEqual([0, 3, 1, 2]);
  expect(spread(100, takers)).toEqual([1, 20, 1, 20]);
});

test('progress without a partition count treats later partitions as added', () => {
  const partitions = [0, 2].map((partition) => ({ id: { topicId: 't', partition }, isWhole: true }));
  expect(knownTopics(partitions).get('t')).toEqual({ partitionCount: 3, isWhole: true });
});

test('a Kafka member gets a failing record alone until the end of a high delivery limit', () => {
  const rules = resolveSettings({ 'share.delivery.count.limit': '100' });
  for (let deliveryCount = 60; deliveryCount < 100; deliveryCount++) {
    const deliveries = new Deliveries([{ next: 2, pending: [[0, 1, deliveryCount]] }], newCounts());
    expect(deliveries.acquire(demand, rules, 0)).toMatchObject([{ firstOffset: 0, lastOffset: 0 }]);
  }
});
