// Builds a data directory from a backup archive.

import { randomUUID } from 'node:crypto';
import path from 'node:path';
import { RestoreTarget } from '../../storage/backup/index.ts';
import { nodeFileSystem } from '../../storage/index.ts';
import { emptyInspectionTotals, type Finding, Findings, verifyLog } from '../../storage/inspect/index.ts';
import { readArchive } from './archive.ts';
import { type BackupDescription, featuresOf } from './format.ts';
import { findLatestLogins, loginsOf } from './ledger/latest-logins.ts';
import { applyLedger, type LedgerOutcome } from './ledger/restore.ts';
import { ARCHIVE_LOGINS, applyLogins, type LoginOutcome } from './ledger/restore-logins.ts';
import { readOutputNames } from './outputs.ts';
import type { Manifest } from './points/documents.ts';
import type { Repository } from './points/repository.ts';
import { userTopicIds, writeRestoredMetadata } from './restored-metadata.ts';
import { defaultSkip, WriteRate } from './skipped-offsets.ts';

export interface RestoreOptions {
  /** Called with the first error of each log that was corrupt before the backup. Throw to refuse the backup. */
  onCorruptLog(finding: Finding): void;
  /** Absolute paths of empty directories, by the name of the pool volume that each replaces. */
  readonly volumes?: ReadonlyMap<string, string>;
  onVerifying?(bytes: number): void;
  /** Marks the directory, so that its hub runs no bridge, sink or backup. */
  readonly isTrial?: boolean | undefined;
  /** Replaces the estimate of the offsets that each partition leaves out before its next record. Internal topics leave out none. */
  readonly skippedOffsets?: number | undefined;
  /** Called with that number for each partition. */
  onSkipped?(count: number): void;
  /** Lets the first start keep less data than the original hub. */
  readonly acceptsShorterRetention?: boolean | undefined;
  /** Receives the names of the original hub's outputs, if the backup has them. */
  onOutputs?(names: readonly string[] | undefined): void;
  /** Restores the point's own users, tokens and rules instead of the latest ones. */
  readonly keepsOldLogins?: boolean | undefined;
  /** Called if the hub has users or rules that were created at run time, such as devices. */
  onLogins?(outcome: LoginOutcome): void;
  /** Called if the hub has assigned devices to customers. */
  onLedger?(outcome: LedgerOutcome): void;
}

/** On failure, removes what it has written. @throws BackupError, StorageError or a file system error */
export function restoreBackup(
  input: AsyncIterable<Uint8Array>,
  dataDirectory: string,
  options: RestoreOptions,
): Promise<BackupDescription> {
  return restoreInto(dataDirectory, options, async (target) => {
    const logDirectories = new Set<string>();
    const description = await readArchive(
      input,
      async (file) => {
        const written = await target.write(file);
        if (written.endsWith('.log')) logDirectories.add(path.dirname(written));
      },
      ({ placements = [] }) => target.pool.plan(placements),
    );
    return { description, logDirectories };
  });
}

/** Lets `writeLogs` fill a new data directory, verifies the logs and completes the directory. */
export async function restoreInto(
  dataDirectory: string,
  options: RestoreOptions,
  writeLogs: (
    target: RestoreTarget,
  ) => Promise<{ description: BackupDescription; logDirectories: Iterable<string> }>,
  point?: { readonly repository: Repository; readonly manifest: Manifest },
): Promise<BackupDescription> {
  const target = await RestoreTarget.open(path.resolve(dataDirectory), options.volumes);
  try {
    const { description, logDirectories } = await writeLogs(target);
    const createdAtMs = Date.parse(description.createdAt);
    const { rates, openOffsets } = await verifyLogs(target, logDirectories, createdAtMs, options);
    const userTopics = userTopicIds(description);
    const ageMs = Date.now() - createdAtMs;
    const openTransactions: Record<string, number> = {};
    const gaps = await target.endLogs((topic, directory, partition) => {
      if (!userTopics.has(topic)) return 0;
      const openOffset = openOffsets.get(directory);
      if (openOffset !== undefined) openTransactions[`${userTopics.get(topic)}/${partition}`] = openOffset;
      const count = options.skippedOffsets ?? defaultSkip(rates.get(directory) ?? 0, ageMs);
      options.onSkipped?.(count);
      return count;
    });
    const latest = point
      ? await findLatestLogins(point.repository, {
          ...point.manifest,
          ownLogins: loginsOf(description.metadata),
        })
      : ARCHIVE_LOGINS;
    const logins = applyLogins(description.metadata, latest, options);
    const { metadata, outcome } = await applyLedger(
      { ...description, metadata: logins.metadata },
      point?.repository,
      logins.isUnchanged,
    );
    await writeRestoredMetadata(
      target.metaDirectory,
      { ...description, metadata },
      gaps,
      openTransactions,
      options.acceptsShorterRetention,
    );
    if (options.isTrial) await target.markAsTrial();
    options.onOutputs?.(readOutputNames(description.metadata));
    if (logins.outcome !== undefined) options.onLogins?.(logins.outcome);
    if (outcome !== undefined) options.onLedger?.(outcome);
    await target.writeClock(description.clock, createdAtMs);
    const { clusterId, nodeId } = description;
    const features = [
      ...featuresOf(description),
      ...(options.isTrial ? (['trial'] as const) : []),
      ...(outcome ? (['customers'] as const) : []),
    ];
    await target.commit({ clusterId, nodeId, diskId: randomUUID(), previousStopWasClean: false, features });
    return description;
  } catch (error) {
    await target.discard();
    throw error;
  } finally {
    await target.close();
  }
}

/** Returns each log's records per second before `createdAtMs`, and the start of its oldest open transaction, by directory. */
async function verifyLogs(
  target: RestoreTarget,
  directories: Iterable<string>,
  createdAtMs: number,
  options: RestoreOptions,
): Promise<Record<'rates' | 'openOffsets', Map<string, number>>> {
  const [rates, openOffsets] = [new Map<string, number>(), new Map<string, number>()];
  const totals = emptyInspectionTotals();
  const onRead = (bytes: number) => options.onVerifying?.(bytes);
  for (const directory of directories) {
    const rate = new WriteRate();
    let firstError: Finding | undefined;
    const findings = new Findings((finding) => {
      if (finding.severity === 'error') firstError ??= finding;
    });
    // Any topic may have been compacted under an earlier configuration.
    await verifyLog(
      {
        fileSystem: nodeFileSystem,
        directory,
        index: undefined,
        compacts: true,
        onRead,
        onRecords: (range, timeMs) => rate.addBatch(range, timeMs),
        onOpenTransaction: (offset) => openOffsets.set(directory, offset),
        onGap: (range) => {
          target.addGap(directory, range);
          rate.addGap(range);
        },
      },
      findings,
      totals,
    );
    if (firstError !== undefined) options.onCorruptLog(firstError);
    rates.set(directory, rate.perSecond(createdAtMs));
  }
  return { rates, openOffsets };
}
