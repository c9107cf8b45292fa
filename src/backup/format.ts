// The members of a backup archive. See docs/operations/backup.md.
import * as z from 'zod';
import type { SegmentFeature } from '../../storage/backup/index.ts';
import { LEDGER_PREFIX } from '../security/ledger.ts';

/** Version 2 has compressed segments, version 3 lists its features, and version 4 has a ledger. */
export const BACKUP_VERSION = 4;
/** The first member. */
export const DESCRIPTION_FILE = 'backup.json';
/** The last member, in the format of sha256sum. */
export const CHECKSUMS_FILE = 'SHA256SUMS';
export const DESCRIPTION_BYTES_MAX = 256 * 1024 * 1024;

export const descriptionSchema = z.object({
  formatVersion: z.literal([1, 2, 3, BACKUP_VERSION]),
  /** From version 3, the format features that the segments need. */
  features: z.array(z.enum(['compression', 'merged-epochs'])).optional(),
  createdAt: z.iso.datetime(),
  clusterId: z.string(),
  nodeId: z.int(),
  /** Set in the backup of a cluster. `nodeId` is then the ID of the node that it restores into. */
  nodeCount: z.int().optional(),
  metadata: z.array(z.object({ key: z.string().regex(/^[!-~]{1,512}$/), value: z.unknown() })),
  /** The partitions that were on pool volumes. */
  placements: z
    .array(
      z.object({ topic: z.string(), topicId: z.string(), partition: z.int().min(0), volume: z.string() }),
    )
    .optional(),
  /** The content of clock.json. */
  clock: z.unknown().optional(),
});

export type BackupDescription = z.infer<typeof descriptionSchema>;

type BackupFormat = Pick<BackupDescription, 'formatVersion' | 'features'>;

/**
 * Whether metadata with these keys has an assignment or an erasure. Release 0.10.0 would ignore both, so such a backup gets a
 * format version that it refuses.
 */
export function hasLedger(keys: Iterable<string>): boolean {
  for (const key of keys) if (key.startsWith(LEDGER_PREFIX)) return true;
  return false;
}

export function withFormat(
  features: readonly SegmentFeature[],
  hub: Omit<BackupDescription, keyof BackupFormat>,
): BackupDescription {
  const formatVersion = hasLedger(hub.metadata.map(({ key }) => key)) ? BACKUP_VERSION : 3;
  return { formatVersion, features: [...new Set(features)], ...hub };
}

export function featuresOf({ formatVersion, features = [] }: BackupFormat): SegmentFeature[] {
  return formatVersion === 2 ? ['compression'] : features;
}

export class BackupError extends Error {
  readonly code: 'damaged' | 'format' | 'busy' | 'key' | 'no-point';

  constructor(code: BackupError['code'], message: string) {
    super(code === 'damaged' ? `the backup is damaged: ${message}` : message);
    this.name = 'BackupError';
    this.code = code;
  }
}

/** An object of a target is missing, or differs from what was written. */
export class DamagedObject extends BackupError {
  readonly key: string;

  constructor(key: string, fault: string) {
    super('damaged', `object ${key} ${fault}`);
    this.key = key;
  }
}
