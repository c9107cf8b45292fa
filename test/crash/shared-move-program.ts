// Moves one partition between two shared volumes, as a cluster's leaders do, and cuts the volumes' power at random
// points. The partition's record stands for etcd, which survives. No acknowledged record may be lost.
import { deepStrictEqual, ok } from 'node:assert/strict';
import { basename } from 'node:path';
import type { PartitionRecord } from '../../src/cluster/metadata/records.ts';
import { locationOf, withMoveCommitted, withMoveTo } from '../../src/cluster/volume/move-records.ts';
import type { FileSystem } from '../../storage/index.ts';
import { SharedVolume } from '../../storage/volume/index.ts';
import { FaultyFileSystem, seededRandom } from '../helpers/faulty-file-system.ts';
import {
  append,
  logConfig,
  MemoryIndex,
  openStore,
  PARTITION,
  readAll,
  record,
  TestLogger,
  valuesOf,
} from '../helpers/store-fixture.ts';
import { turns } from '../helpers/turns.ts';
import { COMPRESSING } from '../storage/compression/compressing-log.ts';
import type { EventCounts } from './program.ts';

const TERMS = 6;
const NO_PROGRESS = { onProgress: async () => {} };

export async function runSharedMoveProgram(
  seed: number,
  events: EventCounts = new Map(),
  wrap = (inner: FileSystem) => inner,
): Promise<void> {
  const random = seededRandom(seed);
  const below = (bound: number): number => Math.floor(random() * bound);
  const files = new FaultyFileSystem(['/main/logs', '/cold/logs']);
  const values: string[] = [];
  let acknowledged = 0;
  let stored = { leaderEpoch: 0 } as PartitionRecord;

  async function lead(): Promise<void> {
    const volume = new SharedVolume('/main', new TestLogger(), wrap(files.process()));
    volume.addToPool('cold', volume.poolVolume('/cold'));
    const local = new FaultyFileSystem(['/']).process(queueMicrotask);
    const { store } = await openStore({
      directory: '/data',
      fileSystem: local,
      index: new MemoryIndex(),
      volume,
      ...COMPRESSING,
    });
    const leaderEpoch = stored.leaderEpoch + 1;
    stored = { ...stored, leaderEpoch };
    const options = { ...PARTITION, leaderEpoch, config: logConfig({ segmentBytes: 1500 }) };
    const { volume: from, generation } = locationOf(stored);
    const move = stored.move?.isCopied && {
      ...stored.move,
      volume: volume.named(stored.move.volume),
      ...NO_PROGRESS,
    };
    const directory = await volume
      .named(from)
      .takeOver({ ...options, generation, activeEpoch: stored.activeEpoch }, move);
    const log = await store.openPartition({ ...options, epochDirectory: directory.path });
    await directory.propose();
    stored = { ...(move ? withMoveCommitted(stored) : stored), activeEpoch: leaderEpoch };
    if (move) events.set('shared move', (events.get('shared move') ?? 0) + 1);
    directory.activate();
    ok(log.failed === undefined, log.failed?.message);
    ok(log.logEndOffset >= acknowledged, `the log ends at ${log.logEndOffset}, below ${acknowledged}`);
    values.length = log.logEndOffset;
    deepStrictEqual(valuesOf(await readAll(log)), values);
    for (const leftover of stored.leftovers ?? [])
      await volume.named(leftover.volume).deletePartition({ ...PARTITION, ...leftover });
    stored = { ...stored, leftovers: [] };
    const write = async (): Promise<void> => {
      for (let count = below(5); count > 0; count--) {
        const end = values.push(`${leaderEpoch}-${values.length}`.padEnd(below(900), '.'));
        if ((await append(log, [record(values[end - 1]!)]).committed) === undefined) acknowledged = end;
      }
    };
    await write();
    log.setHighWatermark(log.flushedOffset);
    if (stored.move === undefined || below(4) === 0)
      stored = withMoveTo(stored, below(2) ? 'cold' : 'default');
    const { move: next } = stored;
    if (next === undefined) return;
    const lengths = new Map(log.segments.map(({ path, flushedBytes }) => [basename(path), flushedBytes]));
    await Promise.all([
      volume.named(next.volume).copyFrom(directory, { ...PARTITION, ...next }, lengths, NO_PROGRESS),
      write(),
      below(2) === 0 && store.maintain(),
    ]);
    if (log.diskBytes < log.byteSize) events.set('compressed', (events.get('compressed') ?? 0) + 1);
    stored = { ...stored, move: { ...next, isCopied: true } };
  }

  for (let term = 1; term <= TERMS; term++) {
    const isInterrupted = term < TERMS && below(2) === 0;
    await Promise.race([lead(), ...(isInterrupted ? [turns(below(250))] : [])]).catch((error: Error) => {
      throw new Error(`seed ${seed}, term ${term}: ${error.message}`, { cause: error });
    });
    if (below(3) === 0) files.kill();
    else files.crash(below(2) ? 'nothing' : 'anything', random);
    // The dead leader may still be running between two file operations.
    await turns(2);
  }
}
