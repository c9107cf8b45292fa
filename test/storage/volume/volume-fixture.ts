// Leads a partition of a shared volume without a cluster.
import type { FileSystem, LogStoreOptions } from '../../../storage/index.ts';
import { SharedVolume } from '../../../storage/volume/index.ts';
import { FaultyFileSystem } from '../../helpers/faulty-file-system.ts';
import {
  append,
  logConfig,
  MemoryIndex,
  openStore,
  PARTITION,
  readAll,
  TestLogger,
} from '../../helpers/store-fixture.ts';

/** Two records fill a segment. */
const VALUE_BYTES = 350;

/** Takes the partition over on a new node. Relaxed flushing is configured, and must have no effect. */
export async function takeOver(
  fileSystem: FileSystem,
  leaderEpoch: number,
  activeEpoch?: number,
  root = '/volume',
  storeOptions: Partial<LogStoreOptions> = {},
) {
  const volume = new SharedVolume(root, new TestLogger(), fileSystem);
  const local = new FaultyFileSystem(['/']).process(queueMicrotask);
  const { store } = await openStore({
    directory: '/data',
    fileSystem: local,
    index: new MemoryIndex(),
    volume,
    compactionMapBytes: 4096,
    compactionBytesPerSecond: Number.POSITIVE_INFINITY,
    ...storeOptions,
  });
  const config = logConfig({
    segmentBytes: 1024,
    flushMessages: 1000,
    compacts: true,
    deletes: false,
    minCleanableDirtyRatio: 0,
  });
  const options = { ...PARTITION, leaderEpoch, activeEpoch, config };
  const directory = await volume.takeOver(options);
  const log = await store.openPartition({ ...options, epochDirectory: directory.path });
  log.onCommitted = (offset) => log.setHighWatermark(offset);
  await directory.propose();
  directory.activate();
  await directory.sync();
  return {
    store,
    log,
    /** Resolves when acks=1 would be answered. The first letter is the key. */
    async put(text: string): Promise<void> {
      const { written, committed } = append(log, [
        { timestampMs: 1000, key: Buffer.from(text[0]!), value: Buffer.from(text.padEnd(VALUE_BYTES)) },
      ]);
      const error = await written;
      if (error !== undefined) throw error;
      await committed;
    },
    read: async () => (await readAll(log)).map(({ value }) => `${value}`.trim()),
    close: () => store.closePartition(log).finally(() => volume.release(directory)),
  };
}
