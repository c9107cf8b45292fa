// Recovery from a full journal, and the bytes that small retained messages write to flash storage.
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { connectAsync } from 'mqtt';
import { mapConcurrently } from '../../storage/base/concurrently.ts';
import type { LogStore } from '../../storage/index.ts';
import { STORE_DEFAULTS } from '../../storage/store-options.ts';
import { startHubProcess } from '../helpers/hub-process.ts';
import { append, PARTITION, record } from '../helpers/store-fixture.ts';
import { openBenchStore } from './bench-store.ts';
import type { Probe } from './probe.ts';
import type { Result } from './scenario.ts';

const PARTITIONS = Array.from({ length: 1000 }, (_, partition) => partition);
/** The hub recovers this many logs at once. */
const OPENS_MAX = 32;
const WEAR_TOPICS = 20;
const WEAR_INTERVAL_MS = 50;
/** One minute, which includes every periodic flush. */
const WEAR_MESSAGES = 1200;

export const journalScenarios: readonly Probe[] = [
  probe('recovery from a full journal, 1,000 partitions', 'ms', 3000, recoverFullJournal),
  probe('flash wear per retained message, durable', 'writtenKiB', 4.5, (directory) =>
    measureWear(directory, ''),
  ),
  probe('flash wear per retained message, relaxed', 'writtenKiB', 1, (directory) =>
    measureWear(directory, '[storage]\nflush_messages = 100000\n'),
  ),
];

function probe(
  name: string,
  metric: Probe['metric'],
  atMost: number,
  measure: (directory: string) => Promise<Result>,
): Probe {
  return {
    name,
    metric,
    targets: [{ metric, atMost }],
    isOnce: true,
    async open(bench) {
      const directory = mkdtempSync(join(bench.directory, 'journal-'));
      return {
        runners: { hub: () => measure(directory) },
        close: async () => rmSync(directory, { recursive: true }),
      };
    },
  };
}

function openLogs(store: LogStore) {
  return mapConcurrently(PARTITIONS, OPENS_MAX, (partition) =>
    store.openPartition({ ...PARTITION, partition, logId: partition }),
  );
}

/** Measures from opening the store until every log is open. */
async function recoverFullJournal(directory: string): Promise<Result> {
  const { journalBytes } = STORE_DEFAULTS;
  // Larger limits keep checkpoints from starting before the journal has reached its default size.
  const store = await openBenchStore(directory, {
    journalBytes: 4 * journalBytes,
    tailCacheBytes: 4 * journalBytes,
  });
  const resumeFilled = store.pauseMetadataWrites();
  const logs = await openLogs(store);
  const batch = Array.from({ length: 10 }, () => record('x'.repeat(100)));
  while (store.context.journal.byteSize < journalBytes)
    await Promise.all(logs.map((log) => append(log, batch).flushed));
  const killed = join(directory, 'killed');
  cpSync(store.directory, join(killed, 'data'), { recursive: true });
  resumeFilled();
  await store.close();

  const startedAtMs = performance.now();
  const recovered = await openBenchStore(killed);
  const resume = recovered.pauseMetadataWrites();
  const recoveredLogs = await openLogs(recovered);
  const ms = performance.now() - startedAtMs;
  resume();
  await recovered.close();
  if (recoveredLogs.some((log, index) => log.logEndOffset !== logs[index]!.logEndOffset))
    throw new Error('recovery lost records');
  return { ms };
}

/** Publishes 40-byte QoS 0 messages. Linux counts the pages that the hub dirties, but not file system metadata. */
async function measureWear(directory: string, config: string): Promise<Result> {
  const hub = await startHubProcess(directory, config, ['mqtt']);
  try {
    const client = await connectAsync(`mqtt://127.0.0.1:${hub.mqttPort}`, {
      clientId: 'sensor',
      reconnectPeriod: 0,
    });
    const writtenBytesAfter = async (messages: number): Promise<number> => {
      for (let index = 0; index < messages; index++) {
        const topic = `site/${index % WEAR_TOPICS}`;
        client.publish(topic, 'x'.repeat(40), { retain: true });
        await delay(WEAR_INTERVAL_MS);
      }
      return Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${hub.pid}/io`, 'utf8'))![1]);
    };
    const warmUpBytes = await writtenBytesAfter(3 * WEAR_TOPICS);
    return { writtenKiB: ((await writtenBytesAfter(WEAR_MESSAGES)) - warmUpBytes) / WEAR_MESSAGES / 1024 };
  } finally {
    await hub.stop();
  }
}
