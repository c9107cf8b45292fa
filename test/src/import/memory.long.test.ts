import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { startHub } from '../../helpers/hub.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { RawKafka, recordBatch } from '../../helpers/raw-kafka.ts';
import { measureHeap } from '../../helpers/run-node.ts';
import { createTopic } from './site.ts';

const MIB = 1024 * 1024;
/** A fetch, the encoder's batch, the pending writes and their concatenation, with a margin. */
const PARTITION_BYTES_MAX = 8 * MIB;

it('an import holds a few fetches in memory, for one long partition and for many partitions', async ({
  annotate,
}) => {
  const directory = temporaryDirectory();
  onTestFinished(directory.remove);
  const hub = await startHub(directory.path);
  onTestFinished(() => hub.stop());
  await createTopic(hub.kafkaPort, 'long', { 'retention.ms': '-1' });
  await createTopic(hub.kafkaPort, 'wide', { 'retention.ms': '-1' }, 48);
  const raw = await RawKafka.connect(hub.kafkaPort);
  onTestFinished(() => raw.close());
  const batch = recordBatch(Array(1000).fill({ key: null, value: Buffer.alloc(1000, 1), headers: [] }));
  for (let index = 0; index < 48; index++) {
    await raw.produce('long', 0, batch);
    await raw.produce('wide', index, batch);
  }

  const script = join(import.meta.dirname, 'retained-memory.ts');
  const [long, wide] = JSON.parse(
    await measureHeap(script, `${hub.kafkaPort}`, directory.path, 'long', 'wide'),
  );
  await annotate(JSON.stringify({ long, wide }));
  for (const { copiedBytes, peakBytes } of [long, wide]) {
    expect(copiedBytes).toBeGreaterThan(45 * MIB);
    expect(peakBytes).toBeGreaterThan(MIB);
  }
  expect(long.peakBytes).toBeLessThan(PARTITION_BYTES_MAX);
  expect(wide.peakBytes).toBeLessThan(4 * PARTITION_BYTES_MAX);
}, 120_000);
