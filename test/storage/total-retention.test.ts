import { expect, it } from 'vitest';
import { FaultyFileSystem } from '../helpers/faulty-file-system.ts';
import { append, logConfig, MemoryIndex, openStore, PARTITION, record } from '../helpers/store-fixture.ts';

/** Each segment holds one batch of about 1,100 bytes. */
const LOGS = [
  { segments: 8, deletes: true, internal: false },
  { segments: 3, deletes: true, internal: false },
  { segments: 4, deletes: false, internal: false },
  { segments: 5, deletes: true, internal: true },
];

it.each([
  [23_000, [8, 3, 4, 5]],
  [18_000, [4, 3, 4, 5]],
  [15_000, [2, 2, 4, 5]],
  [1, [0, 0, 4, 5]],
])(
  'a total size of %i bytes shrinks the largest deletable logs to %j segments',
  async (retentionBytes, expected) => {
    const fileSystem = new FaultyFileSystem(['/']).process();
    const { store } = await openStore({
      directory: '/data',
      fileSystem,
      index: new MemoryIndex(),
      retentionBytes,
    });
    const logs = [];
    for (const [partition, { segments, deletes, internal }] of LOGS.entries()) {
      const config = logConfig({ segmentBytes: 1500, deletes, retentionMs: Number.POSITIVE_INFINITY });
      const log = await store.openPartition({ ...PARTITION, partition, logId: partition, internal, config });
      for (let count = 0; count < segments; count++) await append(log, [record('x'.repeat(1000))]).flushed;
      log.setHighWatermark(segments);
      logs.push(log);
    }
    await store.maintain();
    expect(logs.map((log) => log.segmentCount)).toEqual(expected);
    expect(logs.map((log) => log.logEndOffset - log.logStartOffset)).toEqual(expected);
    await store.close();
  },
);
