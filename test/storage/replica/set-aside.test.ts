// A deliberate truncation must outlast the evidence that the log was once longer.
import { expect, it } from 'vitest';
import { planTruncation, truncateLog } from '../../../storage/inspect/index.ts';
import { setAside } from '../../../storage/journal/set-aside.ts';
import { deleteReplica, resetReplica, truncateReplica } from '../../../storage/replica/index.ts';
import { FaultyFileSystem } from '../../helpers/faulty-file-system.ts';
import { append, MemoryIndex, openStore, PARTITION, record } from '../../helpers/store-fixture.ts';

it.for([
  ['truncated', 1],
  ['truncated offline', 1],
  ['reset', 0],
  ['deleted', 0],
] as const)('a sole replica that was %s ends at offset %i, without a gap', async ([change, endOffset]) => {
  const disk = new FaultyFileSystem(['/data']);
  const open = async () => {
    const { store } = await openStore({
      directory: '/data',
      fileSystem: disk.process(),
      index: new MemoryIndex(),
    });
    const replica = { highWatermark: 0, isSoleCopy: true };
    return { store, log: await store.openPartition({ ...PARTITION, replica }) };
  };
  const first = await open();
  for (const value of ['a', 'b', 'c']) await append(first.log, [record(value)]).flushed;
  await first.store.close();
  const segment = first.log.segments[0]!;
  const missing = { ...first.log.journalTarget(segment), leaderEpoch: 0 };
  await setAside(disk.process(), '/data', missing, { position: 0, bytes: disk.bytesOf(segment.path) });

  const { store, log } = await open();
  await store.closePartition(log);
  if (change === 'truncated') await truncateReplica(store, PARTITION, log, 1);
  if (change === 'reset')
    await resetReplica(store, PARTITION, { leaderEpoch: 1, logStartOffset: 0, purgedOffset: 0 });
  if (change === 'deleted') await deleteReplica(store, PARTITION);
  await store.close();
  if (change === 'truncated offline')
    await truncateLog(disk.process(), await planTruncation(disk.process(), log.directory, 1), undefined);
  const { logEndOffset, damagedSegments } = (await open()).log;
  expect([logEndOffset, damagedSegments]).toEqual([endOffset, []]);
  expect(disk.paths().filter((path) => path.endsWith('.journal.cut'))).toHaveLength(1);
});
