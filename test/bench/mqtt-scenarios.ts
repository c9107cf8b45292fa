// The MQTT suite, with 64-byte payloads. The hub is durable; mosquitto and aedes run in memory.
import type { Load, LoadScenario, PerformanceTarget } from './scenario.ts';

interface Shape {
  readonly qos: number;
  readonly publishers?: number;
  readonly subscribers?: number;
  readonly extraArgs?: readonly string[];
}

const load = ({ qos, publishers = 1, subscribers = 1, extraArgs = [] }: Shape): Load => ({
  generator: 'mqtt-load',
  args: [
    ...['--qos', `${qos}`, '--size', '64', '--window', '1000'],
    ...['--publishers', `${publishers}`, '--subscribers', `${subscribers}`, ...extraArgs],
  ],
});

const faster = (against: string, atLeast: number): PerformanceTarget => ({
  against,
  metric: 'deliveredPerSecond',
  atLeast,
});

/** Allowance for normal garbage collection fluctuation. */
const GROWTH_MIB_MAX = 32;
const MOSQUITTO_AND_AEDES = ['mosquitto', 'aedes'];
const PACED = ['--rate', '1000'];

export const mqttScenarios: readonly LoadScenario[] = [
  // Must run first: reuse of memory freed by earlier rows would hide the cost of a connection.
  {
    name: '2,000 idle connections',
    load: load({ qos: 1, extraArgs: ['--idle', '2000'] }),
    records: 1_000,
    metric: 'idleConnectionKiB',
    targets: [{ metric: 'idleConnectionKiB', atMost: 45 }],
    isOnce: true,
  },
  {
    name: 'QoS 0, 1 → 1',
    load: load({ qos: 0 }),
    records: 500_000,
    metric: 'deliveredPerSecond',
    targets: [faster('mosquitto', 3)],
    baseline: { groupBytes: 1000 * 160, groupRecords: 1000 },
  },
  {
    name: 'QoS 1, 1 → 1',
    load: load({ qos: 1 }),
    records: 200_000,
    metric: 'deliveredPerSecond',
    targets: [faster('mosquitto', 2), faster('aedes', 5)],
    baseline: { groupBytes: 1000 * 160, groupRecords: 1000 },
  },
  {
    name: 'QoS 1, 1 → 1, with 100,000 unrelated filters',
    load: load({ qos: 1, extraArgs: ['--filters', '100000'] }),
    records: 200_000,
    metric: 'deliveredPerSecond',
    targets: [{ againstRow: 'QoS 1, 1 → 1', metric: 'deliveredPerSecond', atLeast: 0.8 }],
    skipPeers: MOSQUITTO_AND_AEDES,
  },
  {
    name: 'QoS 2, 1 → 1',
    load: load({ qos: 2 }),
    records: 100_000,
    metric: 'deliveredPerSecond',
    targets: [faster('mosquitto', 2)],
  },
  {
    name: 'publish-to-delivery latency, QoS 1, half load',
    load: load({ qos: 1 }),
    records: 200_000,
    metric: 'p99BeyondFlushMs',
    targets: [{ metric: 'p99BeyondFlushMs', atMost: 2 }],
    skipPeers: MOSQUITTO_AND_AEDES,
    variants: { 'closed loop': { load: load({ qos: 1 }) } },
    throttle: { of: 'closed loop', share: 0.5 },
    baseline: { groupBytes: 160, groupRecords: 1 },
  },
  {
    name: 'MQTT-to-Kafka latency, 1,000 messages/s',
    load: {
      ...load({ qos: 1, subscribers: 0, extraArgs: PACED }),
      receiver: { generator: 'kafka-load', args: ['--mode', 'arrivals'] },
    },
    records: 5_000,
    metric: 'p99Ms',
    targets: [{ metric: 'p99Ms', atMost: 5 }],
    skipPeers: MOSQUITTO_AND_AEDES,
  },
  {
    name: 'Kafka-to-MQTT latency, 1,000 records/s',
    load: {
      generator: 'kafka-load',
      args: ['--mode', 'paced', '--size', '64', ...PACED],
      receiver: load({ qos: 1, publishers: 0, extraArgs: PACED }),
    },
    records: 5_000,
    metric: 'p99Ms',
    targets: [{ metric: 'p99Ms', atMost: 5 }],
    skipPeers: MOSQUITTO_AND_AEDES,
  },
  {
    name: 'five minutes with 5,000 clients, 5,000 messages/s',
    load: load({ qos: 1, publishers: 50, subscribers: 1, extraArgs: ['--idle', '4949', '--rate', '5000'] }),
    records: 1_500_000,
    metric: 'residentGrowthMiB',
    targets: [{ metric: 'residentGrowthMiB', atMost: GROWTH_MIB_MAX }],
    skipPeers: MOSQUITTO_AND_AEDES,
    isOnce: true,
    isLong: true,
  },
];
