// The rows of `npm run bench:beside`.
import { setTimeout as sleep } from 'node:timers/promises';
import { COMPRESSED_SEGMENT_BYTES_MAX } from '../../../storage/limits.ts';
import type { BulkClients, Dataset } from './bulk-clients.ts';

export interface BulkLoad {
  readonly name: string;
  /** Not measured. */
  prepare?(clients: BulkClients): Promise<unknown>;
  work(clients: BulkClients): Promise<unknown>;
  /** Waits for background work that may begin after the hub has been idle. */
  settle?(clients: BulkClients): Promise<unknown>;
}

/** A repeatable value below `limit` that compresses like a random one. */
const scatter = (index: number, limit: number): number => (Math.imul(index, 0x9e3779b1) >>> 0) % limit;

export const INVOICES: Dataset = {
  name: 'invoices',
  records: 2_000_000,
  key: (index) => `invoice-${index}`,
  value: (index) => ({
    account: scatter(index, 99_991),
    cents: scatter(index, 49_999),
    terms: 'payable within thirty days of receipt',
  }),
};
const FEW_INVOICES: Dataset = { ...INVOICES, name: 'few-invoices', records: 200_000 };
const TANKS: Dataset = {
  name: 'tanks',
  records: 1_000_000,
  key: (index) => `tanks/${index % 1000}/level`,
  value: (index) => ({ litres: scatter(index, 9001) / 10, bar: scatter(index, 401) / 100 }),
};
const MONITORED = [
  'metrics',
  ...['topics', 'mqtt/clients', 'mqtt/sessions', 'mqtt/devices'].map((path) => `api/v1/${path}`),
];

const fillTanks = (clients: BulkClients) =>
  clients.fill('tanks', TANKS).then(() => clients.awaitCompression());

function maintenance(name: string, topic: string, options: string, initial?: string): BulkLoad {
  return {
    name,
    async prepare(clients) {
      if (initial !== undefined) await clients.polylog(`topics create ${topic} ${initial}`);
      await clients.fill(topic, INVOICES);
    },
    async work(clients) {
      await clients.polylog(`topics alter ${topic} ${options}`);
      // One maintenance pass closes the segment, and a later one rewrites it.
      await sleep(15_000);
    },
  };
}

export const BULK_LOADS: readonly BulkLoad[] = [
  { name: 'Nothing', work: () => sleep(10_000) },
  {
    name: 'Another program uses one core',
    work: (clients) => clients.run(process.execPath, '-e', 'while (performance.now() < 5000);'),
  },
  {
    name: 'Another program writes 300 MiB',
    work: (clients) => clients.run('dd', 'if=/dev/zero', 'of=filler', 'bs=4M', 'count=75', 'conv=fdatasync'),
  },
  {
    name: 'A Kafka producer writes 2 million records',
    prepare: (clients) => clients.writeInput(INVOICES),
    work: (clients) => clients.fill('invoices', INVOICES),
    settle: (clients) => clients.awaitCompression(),
  },
  {
    name: 'The same, with a subscriber to `#`',
    prepare: (clients) => clients.writeInput(INVOICES).then(() => clients.watch('#')),
    work: (clients) => clients.fill('audited', INVOICES),
    settle: (clients) => clients.awaitCompression(),
  },
  {
    name: 'A Kafka consumer reads 2 million records',
    prepare: (clients) => clients.fill('invoices', INVOICES),
    work: (clients) => clients.kcat('-C', '-t', 'invoices', '-e', '-q', '-f', ''),
  },
  {
    name: 'A gateway publishes 300,000 messages',
    work: (clients) => clients.mqttLoad(300_000, '--window 1000'),
  },
  {
    name: '20,000 messages go to 50 subscribers',
    work: (clients) => clients.mqttLoad(20_000, '--subscribers 50 --window 1000'),
  },
  {
    name: '2,000 messages go to 1,000 subscribers',
    work: (clients) => clients.mqttLoad(2000, '--subscribers 1000 --window 2000'),
  },
  {
    name: '200,000 records go to 20 subscribers at QoS 0',
    prepare: (clients) => clients.writeInput(FEW_INVOICES),
    work: (clients) => clients.broadcast('displayed', FEW_INVOICES, 20),
  },
  { name: '5,000 more clients connect', work: (clients) => clients.mqttLoad(1, '--idle 5000') },
  {
    name: 'A first history query reads a million records',
    prepare: fillTanks,
    work: (clients) => clients.get('api/v1/series?filter=tanks/1/level&field=litres&from=-1h&step=1m'),
  },
  {
    name: 'A subscriber replays a million records',
    prepare: fillTanks,
    work: (clients) => clients.receive('$replay/earliest/tanks/#', TANKS.records),
  },
  {
    name: 'Metrics and listings are polled',
    async work(clients) {
      for (let poll = 0; poll < 5; poll++) {
        for (const path of MONITORED) await clients.get(path);
        await sleep(1000);
      }
    },
  },
  {
    name: 'A topic with 200 partitions is created and deleted',
    async work(clients) {
      await clients.polylog('topics create temporary --partitions 200');
      await clients.polylog('topics delete temporary');
    },
  },
  {
    name: 'A backup is written to the same disk',
    prepare: fillTanks,
    work: (clients) => clients.polylog('backup hub.tar'),
  },
  {
    name: 'A Parquet sink catches up on a million records',
    prepare: fillTanks,
    work: (clients) => clients.archive('tanks'),
  },
  maintenance(
    '2 million records are compressed',
    'compressed',
    '--config segment.ms=1s --config compression.type=producer',
    // Otherwise all but the last segment would be compressed before the measurement.
    `--config compression.type=uncompressed --config segment.bytes=${COMPRESSED_SEGMENT_BYTES_MAX}`,
  ),
  maintenance(
    '2 million records are compacted',
    'compacted',
    '--config segment.ms=1s --config cleanup.policy=compact',
  ),
];
