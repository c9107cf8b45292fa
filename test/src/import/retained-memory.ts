// Imports each selection of topics, and prints the most memory that was reachable meanwhile. Needs --expose-gc.
import { join } from 'node:path';
import { importKafka } from '../../../src/import/import-kafka.ts';
import { LOOPBACK } from '../../helpers/ports.ts';

const SAMPLES = 12;
const [port, directory, ...selections] = process.argv.slice(2);

function reachableBytes(): number {
  // Buffers are subtracted only by the collection after the one that frees them.
  globalThis.gc!();
  globalThis.gc!();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

const initialBytes = reachableBytes();
const results = [];
for (const [index, selection] of selections.entries()) {
  const samples: number[] = [];
  const { topics } = await importKafka({
    brokers: [{ host: LOOPBACK, port: Number(port) }],
    directory: join(directory!, String(index)),
    nodeId: 1,
    topics: [selection],
    isDryRun: false,
    watchMs: 0,
    onProgress({ totalOffsets, copiedOffsets, comparedRecords }) {
      if ((copiedOffsets + comparedRecords) / (2 * totalOffsets) >= (samples.length + 1) / SAMPLES)
        samples.push(reachableBytes());
    },
  });
  const copiedBytes = topics
    .flatMap(({ partitions }) => partitions)
    .reduce((sum, { bytes }) => sum + bytes!, 0);
  // The first figure can include memory that loading the modules has not released yet.
  const idleBytes = Math.min(initialBytes, reachableBytes());
  results.push({ copiedBytes, peakBytes: Math.max(...samples) - idleBytes });
}
process.stdout.write(JSON.stringify(results));
