// Builds and parses the names in the data directory.

export const NODE_FILE = 'node.json';
export const REPLICAS_FILE = 'replicas.json';
export const CLOCK_FILE = 'clock.json';
export const LOG_ENDS_FILE = 'log-ends.json';
export const ADDED_LOG_ENDS_FILE = 'log-ends-added.json';
export const SCRUB_FILE = 'scrub.json';
export const DAMAGE_FILE = 'damage.json';
export const RESERVE_FILE = 'reserve.bin';
export const PLACEMENT_FILE = 'volumes.json';
/** In the root of a pool volume. */
export const LOG_DIR_IDENTITY_FILE = 'pool-volume.json';
export const META_DIRECTORY = 'meta';
export const INDEX_DIRECTORY = 'index';
export const JOURNAL_DIRECTORY = 'journal';
export const TOPICS_DIRECTORY = 'topics';
/** Deleted topics are atomically moved here, by topic id, and removed in the background. */
export const DELETED_DIRECTORY = 'deleted';
/** Quarantine for topic directories with an unexpected topic id, and for journal entries that fit no segment. */
export const QUARANTINE_DIRECTORY = 'set-aside';
export const TOPIC_FILE = 'topic.json';
export const MANIFEST_FILE = 'manifest.json';
export const CHECKPOINT_FILE = 'recovery-checkpoint.json';
export const LEADER_EPOCHS_FILE = 'leader-epochs.json';
export const COMPACTION_CHECKPOINT_FILE = 'compaction-checkpoint.json';
export const PRODUCER_SNAPSHOT_FILE = 'producer-state.snapshot';
/** The files of a partition's directory other than its segments. */
export const PARTITION_METADATA_FILES: readonly string[] = [
  MANIFEST_FILE,
  CHECKPOINT_FILE,
  LEADER_EPOCHS_FILE,
  COMPACTION_CHECKPOINT_FILE,
  PRODUCER_SNAPSHOT_FILE,
];

const CLEANED_SUFFIX = '.cleaned';
const CONVERTED_SUFFIX = `.converted${CLEANED_SUFFIX}`;
/** Exists while a failed log tests its disk. It counts as temporary output, so recovery deletes it after a crash. */
export const WRITE_PROBE_FILE = `write-probe.log${CLEANED_SUFFIX}`;
const SEGMENT_FILE_PATTERN = /^([0-9a-f]{8})-([0-9]{20})\.log$/;
const CUT_FILE_PATTERN = /^([0-9a-f]{8}-[0-9]{20}\.log)\.([0-9]{1,16})\.cut$/;
const REPLICA_CUT_FILE_PATTERN = /^[0-9a-f]{8}-[0-9]{20}\.log\.at-([0-9]{1,16})\.cut$/;

interface SegmentName {
  readonly leaderEpoch: number;
  readonly baseOffset: number;
}

/** `{leaderEpoch:08x}-{baseOffset:020d}.log`, which sorts in offset order. */
export function segmentFileName(leaderEpoch: number, baseOffset: number): string {
  return `${leaderEpoch.toString(16).padStart(8, '0')}-${String(baseOffset).padStart(20, '0')}.log`;
}

/** Returns undefined for other names and for offsets above 2^53. */
export function parseSegmentFileName(name: string): SegmentName | undefined {
  const match = SEGMENT_FILE_PATTERN.exec(name);
  if (match === null) return undefined;
  const leaderEpoch = Number.parseInt(match[1]!, 16);
  const baseOffset = Number(match[2]);
  return Number.isSafeInteger(baseOffset) ? { leaderEpoch, baseOffset } : undefined;
}

/** The number only orders a directory listing. `uuid` makes the name, and so the checksums, unique. */
export function journalFileName(number: number, uuid: string): string {
  return `${String(number).padStart(10, '0')}-${uuid}.journal`;
}

export function isJournalFileName(name: string): boolean {
  return /^[0-9]{10,}-.+\.journal$/.test(name);
}

/** Compaction output. It joins the log only when renamed over the first segment that it replaces. */
export function cleanedFileName(segmentName: string): string {
  return `${segmentName}${CLEANED_SUFFIX}`;
}

/** A segment that is being compressed or decompressed. It joins the log only when renamed over the segment. */
export function convertedFileName(segmentName: string): string {
  return `${segmentName}${CONVERTED_SUFFIX}`;
}

interface MergeMarker {
  readonly segmentName: string;
  readonly byteSize: number;
  readonly endOffset: number;
}

/** The empty file that describes the result of a merge until its sources are deleted. It counts as temporary output. */
export function mergeMarkerName({ segmentName, byteSize, endOffset }: MergeMarker): string {
  return cleanedFileName(`merge.${byteSize}.${endOffset}.${segmentName}`);
}

export function parseMergeMarkerName(name: string): MergeMarker | undefined {
  const match = /^merge\.([0-9]{1,16})\.([0-9]{1,16})\.([0-9a-f]{8}-[0-9]{20}\.log)\.cleaned$/.exec(name);
  if (match === null) return undefined;
  return { segmentName: match[3]!, byteSize: Number(match[1]), endOffset: Number(match[2]) };
}

/** Whether this is the temporary output of a compaction, merge, repair, compression or decompression. */
export function isCleanedFileName(name: string): boolean {
  return name.endsWith(`.log${CLEANED_SUFFIX}`) || name.endsWith(`.log${CONVERTED_SUFFIX}`);
}

/** The file that preserves the bytes truncated from a segment at `position`. */
export function cutFileName(segmentName: string, position: number): string {
  return `${segmentName}.${position}.cut`;
}

/** The original of a segment whose damage was given up. Unlike a `.cut` file, it stays until an operator deletes it. */
export function damagedFileName(segmentName: string, foundAtMs: number): string {
  return `${segmentName}.at-${foundAtMs}.damaged`;
}

/** The file that preserves batches which a replica removed to match its leader. `segmentName` names the first of them. */
export function replicaCutFileName(segmentName: string, timeMs: number): string {
  return `${segmentName}.at-${Math.floor(timeMs)}.cut`;
}

/** The time in a name from {@link replicaCutFileName}, or undefined for other names. */
export function replicaCutTimeOf(name: string): number | undefined {
  const match = REPLICA_CUT_FILE_PATTERN.exec(name);
  return match === null ? undefined : Number(match[1]);
}

/** The empty file that records a deletion of the records below `offset` on a disk that is too full for the manifest. */
export function startMarkerName(offset: number): string {
  return `${String(offset).padStart(20, '0')}.start`;
}

/** The offset in a name from {@link startMarkerName}, or undefined for other names. */
export function startMarkerOffsetOf(name: string): number | undefined {
  const match = /^([0-9]{20})\.start$/.exec(name);
  return match === null ? undefined : Number(match[1]);
}

export function parseCutFileName(name: string): (SegmentName & { readonly position: number }) | undefined {
  const match = CUT_FILE_PATTERN.exec(name);
  const segment = match === null ? undefined : parseSegmentFileName(match[1]!);
  return segment === undefined ? undefined : { ...segment, position: Number(match![2]) };
}

/**
 * `{topic}+{number}`: the directory of a topic whose name differs only in case from another directory. `+` is not legal
 * in a topic name, and the longest name (249) leaves room for five digits within a 255-byte file name.
 */
export function numberedDirectoryName(topic: string, number: number): string {
  return `${topic}+${number}`;
}

/** The topic stored in a directory under `topics/`. */
export function topicOfDirectoryName(name: string): string {
  return name.replace(/\+[1-9][0-9]*$/, '');
}
