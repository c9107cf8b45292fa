// The JSON documents of a target: manifests and catalog changes. See docs/internals/storage-format.md.
import { constants } from 'node:buffer';
import { promisify } from 'node:util';
import { deflateRaw, inflateRaw } from 'node:zlib';
import * as z from 'zod';
import { descriptionSchema } from '../format.ts';
import { PACK_NAME_PATTERN } from './object-names.ts';

/**
 * The preset dictionary of all documents, and part of the stored format. Without it, the field names would be a tenth of
 * what a quiet hub uploads.
 */
const DICTIONARY = Buffer.from(
  '{"createdAt":"","clusterId":"","nodeId":1,"clock":{"timeMs":,"corrections":[]},"keepMs":604800000,"nextId":,"logBytes":,"gaps":[],"catalog":{"parent":{"pack":"000000","position":,"length":,"sha256":""},"logs":[["]]],"runs":[[]]],"packs":[["000000",{"group":,"length":,"sha256":""}]]}',
);

const count = z.int().min(0);
const packName = z.string().regex(PACK_NAME_PATTERN);

const sectionSchema = z.object({ pack: packName, position: count, length: count, sha256: z.string() });
/** A separately hashed and encrypted part of a pack. */
export type Section = z.infer<typeof sectionSchema>;

const gapSchema = z.object({
  topic: z.string(),
  partition: count,
  offset: count,
  endOffset: count,
  /** `deleted`: removed from the hub before any point held them. `damaged`: unreadable on the hub. */
  reason: z.enum(['deleted', 'damaged']),
  /** The partition was unavailable, so every record from `offset` is missing. */
  isOpenEnded: z.literal(true).optional(),
});
export type Gap = z.infer<typeof gapSchema>;

const loginVersionSchema = z.tuple([count, count]).readonly();
/** The era and the sequence number of a state of the logins. See ../ledger/login-objects.ts. */
export type LoginVersion = z.infer<typeof loginVersionSchema>;

export const manifestSchema = descriptionSchema
  .pick({ createdAt: true, clusterId: true, nodeId: true, nodeCount: true, clock: true })
  .extend({
    keepMs: count,
    /** The next unused ID of a run or group. */
    nextId: count,
    /** The uncompressed size of the logs. */
    logBytes: count,
    gaps: z.array(gapSchema),
    /** In an incomplete point, the sequence number of the last complete one, or 0. */
    lastComplete: count.optional(),
    /** The ledger had this version, which includes the point's logins. Absent if it could not be stored. */
    logins: loginVersionSchema.optional(),
    catalog: sectionSchema,
  });
export type Manifest = z.infer<typeof manifestSchema>;

const logSchema = z.object({
  topic: z.string().regex(/^(?!\.\.?$)[\w.-]{1,249}$/),
  topicId: z.string(),
  partition: count,
  startOffset: count,
  endOffset: count,
  leaderEpoch: count,
  usedEndOffset: count.optional(),
  /** Set once the log has been compacted. The runs hold no record that was superseded below this offset. */
  cleanedOffset: count.optional(),
  /** Set once an erasure may have left gaps. The runs hold no record of this many finished erasures. */
  erasures: count.optional(),
  /** Offset ranges that were unreadable on the hub. */
  damaged: z.array(z.tuple([count, count])).optional(),
  volume: z.string().optional(),
  /** Set while the partition is unavailable. The copy is then that of an earlier instant. */
  isStale: z.literal(true).optional(),
});
export type StoredLog = z.infer<typeof logSchema>;

const runSchema = z.object({
  log: z.string(),
  group: count,
  baseOffset: count,
  endOffset: count,
  leaderEpoch: count,
  byteSize: count,
  storedBytes: count,
  appendedAtMs: z.number(),
  /** Set if the run continues the previous run's segment, which is in another group. */
  isSplit: z.literal(true).optional(),
});
/** Consecutive batches of one log and leader epoch, whose blocks are in one group of packs. It is restored as a segment. */
export type Run = z.infer<typeof runSchema>;

const packSchema = z.object({ group: count, length: count, sha256: z.string() });
/** The data section of a pack, which starts at position 0. */
export type Pack = z.infer<typeof packSchema>;

/** Pairs of a key and its new value. A key alone removes the entry. */
function changesOf<Key extends z.ZodType, Value extends z.ZodType>(key: Key, value: Value) {
  return z.array(z.union([z.tuple([key]), z.tuple([key, value])])).optional();
}

export const changesSchema = z.object({
  /** Absent if the changes apply to an empty catalog. */
  parent: sectionSchema.optional(),
  metadata: changesOf(z.string().regex(/^[!-~]{1,512}$/), z.unknown()),
  logs: changesOf(z.string(), logSchema.or(z.tuple([count]))),
  producers: changesOf(z.string(), z.object({ base64: z.string(), stableOffset: count })),
  runs: changesOf(count, runSchema.or(z.tuple([count, count, count, z.number()]))),
  packs: changesOf(packName, packSchema),
  retired: changesOf(packName, count),
  kept: changesOf(count, z.literal(true)),
});
export type CatalogChanges = z.infer<typeof changesSchema>;

export function encodeDocument(value: object): Promise<Buffer> {
  return promisify(deflateRaw)(JSON.stringify(value), { dictionary: DICTIONARY });
}

/** Returns undefined unless `bytes` is a document. */
export async function decodeDocument(bytes: Buffer): Promise<unknown> {
  const options = { dictionary: DICTIONARY, maxOutputLength: constants.MAX_STRING_LENGTH };
  try {
    return JSON.parse((await promisify(inflateRaw)(bytes, options)).toString());
  } catch {
    return undefined;
  }
}

export function describeGap({ topic, partition, offset, endOffset, reason, isOpenEnded }: Gap): string {
  if (isOpenEnded)
    return `incomplete: ${topic}-${partition} was unavailable, so its records from offset ${offset} are missing`;
  const cause = reason === 'deleted' ? 'were deleted before their upload' : 'were unreadable on the hub';
  return `offsets ${offset} to ${endOffset - 1} of ${topic}-${partition} ${cause}`;
}
