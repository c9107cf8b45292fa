// The Kafka suite. Its peers are Apache Kafka flushing every batch, like the hub (`kafka`), and Apache Kafka with
// default settings, which acknowledges from the page cache (`kafka-page-cache`).
import type { Load, LoadScenario, PerformanceTarget } from './scenario.ts';

/** Encoded size of a 100-byte record in a v2 batch. */
const RECORD_BYTES = 107;
const BATCH_BYTES = 61;

interface Shape {
  readonly size: number;
  readonly batch: number;
  readonly connections: number;
  readonly inFlight?: number;
}

const produce = ({ size, batch, connections, inFlight = 5 }: Shape): Load => ({
  generator: 'kafka-load',
  args: [
    ...['--mode', 'produce', '--size', `${size}`, '--batch', `${batch}`],
    ...['--connections', `${connections}`, '--in-flight', `${inFlight}`],
  ],
});

const fetch = (size: number, batch: number, extraArgs: readonly string[] = []): Load => ({
  generator: 'kafka-load',
  args: ['--mode', 'fetch', '--size', `${size}`, '--batch', `${batch}`, ...extraArgs],
});

/** Rereads the records so that a run lasts about a second. */
const LAPS = ['--laps', '6'];

/** Sequential transactions over 50 partitions, timed until the EndTxn response or until consumers see them. */
const transactions = (until: 'answered' | 'visible'): Load => ({
  generator: 'transaction-load',
  args: ['--partitions', '50', '--until', until],
});

const FILL: Load = produce({ size: 100, batch: 100, connections: 1 });

const ALL_PEERS = ['kafka', 'kafka-page-cache'];
const CLOSED_LOOP = 'closed loop';

const faster = (against: string, atLeast: number): PerformanceTarget => ({
  against,
  metric: 'recordsPerSecond',
  atLeast,
});

export const kafkaScenarios: readonly LoadScenario[] = [
  {
    name: 'produce 100 B × 100, 1 connection × 5 in flight',
    load: produce({ size: 100, batch: 100, connections: 1 }),
    records: 1_000_000,
    metric: 'recordsPerSecond',
    targets: [faster('kafka', 3)],
    baseline: { groupBytes: 5 * (BATCH_BYTES + 100 * RECORD_BYTES), groupRecords: 500 },
  },
  {
    name: 'produce 100 B × 1, 16 connections × 5 in flight',
    load: produce({ size: 100, batch: 1, connections: 16 }),
    records: 150_000,
    metric: 'recordsPerSecond',
    targets: [faster('kafka', 10), faster('kafka-page-cache', 1)],
    baseline: { groupBytes: 80 * (BATCH_BYTES + RECORD_BYTES), groupRecords: 80 },
  },
  {
    name: 'produce 100 B, one at a time',
    load: { generator: 'kafka-load', args: ['--mode', 'once', '--size', '100'] },
    records: 10_000,
    metric: 'recordsPerSecond',
    targets: [faster('kafka', 0.9)],
    baseline: { groupBytes: BATCH_BYTES + RECORD_BYTES, groupRecords: 1 },
  },
  {
    name: 'produce-to-consume latency, 1,000 single records/s',
    load: { generator: 'kafka-load', args: ['--mode', 'latency', '--size', '100', '--rate', '1000'] },
    records: 5_000,
    metric: 'p99Ms',
    targets: [
      { against: 'kafka', metric: 'p99Ms', atMost: 0.7 },
      { against: 'kafka-page-cache', metric: 'p99Ms', atMost: 1 },
    ],
  },
  {
    // One request in flight per connection, as in the closed loop, so that socket reads and writes are not batched.
    name: 'produce-to-consume latency, half load, 16 connections',
    load: {
      generator: 'kafka-load',
      args: ['--mode', 'latency', '--size', '100', '--connections', '16'],
    },
    records: 60_000,
    metric: 'p99BeyondFlushMs',
    targets: [{ metric: 'p99BeyondFlushMs', atMost: 2 }],
    skipPeers: ALL_PEERS,
    variants: { [CLOSED_LOOP]: { load: produce({ size: 100, batch: 1, connections: 16, inFlight: 1 }) } },
    throttle: { of: CLOSED_LOOP, share: 0.5 },
    baseline: { groupBytes: BATCH_BYTES + RECORD_BYTES, groupRecords: 1 },
  },
  {
    // The records fit in the tail cache.
    name: 'fetch 100 B × 100, 10 connections, one partition',
    prepare: FILL,
    load: fetch(100, 100, [...LAPS, '--connections', '10']),
    records: 300_000,
    metric: 'recordsPerSecond',
    targets: [faster('one consumer', 5)],
    variants: { 'one consumer': { prepare: FILL, load: fetch(100, 100, LAPS) } },
  },
  {
    name: 'fetch 100 B × 1, 1 connection',
    prepare: produce({ size: 100, batch: 1, connections: 16 }),
    load: fetch(100, 1),
    records: 100_000,
    metric: 'recordsPerSecond',
    // Memory includes whatever the earlier rows left allocated.
    targets: [{ against: 'kafka-page-cache', metric: 'brokerResidentMiB', atMost: 0.25 }],
  },
  {
    name: 'Java producer-perf, 1,000 B, 100 ms transactions',
    load: {
      generator: 'producer-perf',
      args: [
        ...['--record-size', '1000'],
        ...['--transactional-id', 'producer-perf', '--transaction-duration-ms', '100'],
      ],
    },
    records: 300_000,
    metric: 'recordsPerSecond',
    targets: [faster('kafka', 0.9)],
  },
  {
    name: 'EndTxn over 50 partitions, until visible',
    load: transactions('visible'),
    records: 2_000,
    metric: 'p99Ms',
    targets: [{ against: 'kafka', metric: 'p99Ms', atMost: 1 }],
  },
  {
    name: 'EndTxn over 50 partitions, until the response',
    load: transactions('answered'),
    records: 2_000,
    metric: 'p99Ms',
    targets: [{ against: 'kafka', metric: 'p99Ms', atMost: 1 }],
  },
  {
    name: 'Java consumer-perf, 100 B × 100',
    prepare: FILL,
    load: { generator: 'consumer-perf', args: [] },
    records: 2_000_000,
    metric: 'recordsPerSecond',
    targets: [faster('kafka-page-cache', 0.95)],
  },
];
