// Builds and parses the names on a shared volume. Every file that a leader creates carries its epoch.
import { PARTITION_METADATA_FILES, parseSegmentFileName } from '../files/file-names.ts';

/** Holds a directory per topic id. Ids are never reused, so a delayed deletion cannot affect a later topic. */
export const LOGS_DIRECTORY = 'logs';
/** Precedes every leader epoch. */
export const NO_EPOCH = -1;

const TEMPORARY_SUFFIX = /\.(?:new|cleaned)$/;

const formatEpoch = (epoch: number): string => epoch.toString(16).padStart(8, '0');

export const markerFileName = (volumeId: string): string => `volume-${volumeId}.json`;
export const fenceFileName = (epoch: number): string => `fence-${formatEpoch(epoch)}`;
export const epochManifestName = (epoch: number): string => `manifest-${formatEpoch(epoch)}.json`;

export const isFenceName = (name: string): boolean => name.startsWith('fence-');
export const isSegmentName = (name: string): boolean => parseSegmentFileName(name) !== undefined;
export const isTemporaryName = (name: string): boolean => TEMPORARY_SUFFIX.test(name);
/** Whether a single node's log includes a file of this name. */
export const isPlainName = (name: string): boolean =>
  isSegmentName(name) || PARTITION_METADATA_FILES.includes(name);

/** The name on the volume of a file that the log creates as `name`. A new segment's name is unique already. */
export function storedName(name: string, epoch: number, sequence: number): string {
  return isSegmentName(name)
    ? name
    : `${formatEpoch(epoch)}.${sequence}.${name.replace(TEMPORARY_SUFFIX, '')}`;
}

/** The epoch that created a file. Undefined for foreign files, which are never deleted. */
export function writerEpochOf(name: string): number | undefined {
  const match = /^(?:fence-|manifest-)([0-9a-f]{8})\b|^([0-9a-f]{8})(?:\.\d+\.|-\d{20}\.log)/.exec(name);
  if (match !== null) return Number.parseInt(match[1] ?? match[2]!, 16);
  return PARTITION_METADATA_FILES.includes(name) ? NO_EPOCH : undefined;
}

/** The epochs that have a manifest, newest first. */
export function manifestEpochs(names: readonly string[]): number[] {
  return names
    .filter((name) => /^manifest-[0-9a-f]{8}\.json$/.test(name))
    .map((name) => writerEpochOf(name)!)
    .sort((a, b) => b - a);
}
