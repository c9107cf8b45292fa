import { describe, expect, it } from 'vitest';
import { emptyInspectionTotals, Findings } from '../../../storage/inspect/findings.ts';
import { verifyLog } from '../../../storage/inspect/verify.ts';
import { append, PARTITION, record } from '../../helpers/store-fixture.ts';
import { readings } from '../compression/compressing-log.ts';
import { AgedLog } from './aged-log.ts';

async function mergeableLog(): Promise<AgedLog> {
  const aged = await new AgedLog().open();
  for (const value of readings(9)) await aged.fill([value]);
  return aged;
}

async function compactableLog(): Promise<AgedLog> {
  const aged = await new AgedLog({ compacts: true, deletes: false }).open();
  for (const [offset, value] of readings(9).entries())
    append(aged.log, [{ ...record(value, offset), key: Buffer.from(`${offset % 6}`) }]);
  await aged.log.sealActiveSegment();
  return aged;
}

/** Kills the process at the directory flush that follows the rename of a segment. */
async function killAfterRename(aged: AgedLog): Promise<void> {
  const files = aged.disk.process();
  let isRenamed = false;
  let onFlush = (): void => {};
  const flushing = new Promise<void>((resolve) => {
    onFlush = resolve;
  });
  const rename: typeof files.rename = async (from, to) => {
    await files.rename(from, to);
    isRenamed ||= to.endsWith('.log');
  };
  const syncDirectory: typeof files.syncDirectory = (path) =>
    isRenamed ? new Promise(onFlush) : files.syncDirectory(path);
  await aged.reopen({ fileSystem: { ...files, rename, syncDirectory } });
  void aged.store.maintain();
  await flushing;
  await aged.log.compacted.indexBuilder.settled();
  aged.disk.kill();
}

/** Loses every unflushed file change but no index row, and returns the errors of `log verify`. */
async function errorsAfterPowerLoss({ disk, index, log }: AgedLog): Promise<string[]> {
  disk.crash('nothing', () => 0);
  const errors: string[] = [];
  await verifyLog(
    {
      fileSystem: disk.process(),
      directory: log.directory,
      index: { database: index, logId: PARTITION.logId },
      compacts: log.config.compacts,
    },
    new Findings(({ severity, message }) => void (severity === 'error' && errors.push(message))),
    emptyInspectionTotals(),
  );
  return errors;
}

describe.each([
  ['merge', mergeableLog],
  ['compaction', compactableLog],
])('the index after an interrupted %s', (_, createLog) => {
  it('matches the file when a power loss undoes the rename', async () => {
    const aged = await createLog();
    await killAfterRename(aged);
    expect(await errorsAfterPowerLoss(aged)).toEqual([]);
  });
});
