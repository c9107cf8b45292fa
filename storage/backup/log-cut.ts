// The state of one log at an instant, as the files that a clean stop would leave.
import {
  CHECKPOINT_FILE,
  LEADER_EPOCHS_FILE,
  MANIFEST_FILE,
  PRODUCER_SNAPSHOT_FILE,
} from '../files/file-names.ts';
import type { Manifest, RecoveryCheckpoint } from '../files/manifest.ts';
import { encodeJsonFile } from '../files/metadata-file.ts';
import { FORMAT_VERSION } from '../format/frame.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import { encodeProducerSnapshot } from '../producers/snapshot.ts';
import { epochStarts, hasMergedEpochs, leaderEpochsContent } from '../segments/leader-epochs.ts';
import type { Segment } from '../segments/segment.ts';

export interface LogCut {
  readonly log: PartitionLog;
  /** The sizes are those on disk. They include batches that are not in the files yet, and exclude preallocated space. */
  readonly segments: readonly { readonly segment: Segment; readonly byteSize: number }[];
  /** Contents by file name. */
  readonly metadataFiles: Map<string, string | Buffer>;
}

/** @throws StorageError if the log is closed or has failed */
export function cutLog(log: PartitionLog): LogCut {
  const { segments, state } = log.compacted;
  state.ensureWritable();
  log.sealShared();
  const { leaderEpoch, logStartOffset, logEndOffset, usedEndOffset, producers } = log;
  const manifest: Manifest = {
    leaderEpoch,
    highWatermark: logEndOffset,
    logStartOffset,
    ...(usedEndOffset > logEndOffset && { usedEndOffset }),
  };
  const metadataFiles = new Map<string, string | Buffer>();
  metadataFiles.set(MANIFEST_FILE, encodeJsonFile({ formatVersion: FORMAT_VERSION, ...manifest }));
  const snapshot = producers?.size ? encodeProducerSnapshot(producers, leaderEpoch, logEndOffset) : undefined;
  if (snapshot !== undefined) metadataFiles.set(PRODUCER_SNAPSHOT_FILE, snapshot.bytes);
  if (segments.newest !== undefined) {
    const checkpoint: RecoveryCheckpoint = {
      segmentBase: segments.newest.baseOffset,
      bytePosition: segments.newest.byteSize,
      logEndOffset,
      producers: snapshot !== undefined,
      ...(snapshot && { stableOffset: snapshot.stableOffset }),
    };
    metadataFiles.set(CHECKPOINT_FILE, encodeJsonFile(checkpoint));
    const epochs = { starts: epochStarts(segments), isMerged: hasMergedEpochs(segments) };
    metadataFiles.set(LEADER_EPOCHS_FILE, encodeJsonFile(leaderEpochsContent(epochs)));
  }
  return {
    log,
    metadataFiles,
    segments: segments.all.map((segment) => ({ segment, byteSize: segment.diskBytes })),
  };
}
