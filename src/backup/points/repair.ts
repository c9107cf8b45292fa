// Replaces a group that has a damaged pack, by reading its runs from the hub again. The catalog does not know which
// blocks a pack holds, so the whole group is uploaded. The runs keep their IDs, because their old blocks leave with the group.
import { describeBatch, intactBatches } from '../../../storage/backup/index.ts';
import type { CapturedLog } from '../point-source.ts';
import { encodeBlock } from './blocks.ts';
import type { Catalog } from './catalog.ts';
import type { Run } from './documents.ts';
import type { Groups } from './groups.ts';
import { type LogUploader, logIdOf } from './log-uploader.ts';
import type { PackWriter } from './pack-writer.ts';

interface RepairParts {
  readonly catalog: Catalog;
  readonly groups: Groups;
  readonly packs: PackWriter;
  readonly uploader: LogUploader;
  readonly signal: AbortSignal;
}

/** Discards the copy of each log that no longer has the same batches, so upload `logs` afterwards. A failure changes no run. */
export async function repairGroup(
  parts: RepairParts,
  damagedGroup: number,
  logs: readonly CapturedLog[],
): Promise<void> {
  const { catalog, groups, uploader } = parts;
  const logsById = new Map(logs.map((log) => [logIdOf(log), log]));
  const group = groups.reserve();
  const copies = new Map<number, Run>();
  const changedLogs = new Set<string>();
  for (const [id, run] of catalog.runs.entries) {
    if (run.group !== damagedGroup || changedLogs.has(run.log)) continue;
    const log = logsById.get(run.log);
    const copy = log && (await copyRun(parts, log, id, { ...run, group }));
    if (copy === undefined) changedLogs.add(run.log);
    else copies.set(id, copy);
  }
  for (const [id, copy] of copies) catalog.runs.set(id, copy);
  uploader.reloadRuns();
  for (const id of changedLogs) uploader.discardRuns(id);
  await groups.retireDead();
}

async function copyRun(
  { packs, signal }: RepairParts,
  log: CapturedLog,
  id: number,
  run: Run,
): Promise<Run | undefined> {
  if (run.endOffset > log.endOffset || run.endOffset <= log.startOffset) return undefined;
  const copy = { ...run, byteSize: 0, storedBytes: 0 };
  for (let offset = Math.max(run.baseOffset, log.startOffset); offset < run.endOffset;) {
    signal.throwIfAborted();
    const slice = await log.read(offset, signal);
    const batches = [...intactBatches(slice.bytes)].filter(({ endOffset }) => endOffset <= run.endOffset);
    const [first] = batches;
    const isCompacted = slice.compactedOffset > 0 || slice.purgedOffset > 0;
    if (first === undefined || slice.offset > offset || slice.isDamaged || isCompacted) return undefined;
    if (first.baseOffset < run.baseOffset || describeBatch(first.bytes).leaderEpoch !== run.leaderEpoch)
      return undefined;
    const content = Buffer.concat(batches.map(({ bytes }) => bytes));
    const block = await encodeBlock(id, copy.byteSize, content);
    await packs.makeRoom(run.group);
    packs.add(block);
    if (copy.byteSize === 0) copy.baseOffset = Math.min(first.baseOffset, offset);
    copy.byteSize += content.length;
    copy.storedBytes += block.length;
    offset = batches.at(-1)!.endOffset;
  }
  return copy;
}
