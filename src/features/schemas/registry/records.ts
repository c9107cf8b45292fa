// The records of `__mqtt_schemas`. Keys and values are JSON, and every batch ends with a `head` record.

import { createHash } from 'node:crypto';
import type { Owner } from '../../../../protocols/access/owners.ts';
import type { SchemaReference, SchemaType, StateRecord } from '../../../../protocols/port/index.ts';
import { stringBytes } from '../formats/model.ts';

/** The prefix is reserved, so no user has a topic of this name. */
export const SCHEMA_TOPIC = '__mqtt_schemas';

export const COMPATIBILITY_LEVELS = [
  'NONE',
  'BACKWARD',
  'BACKWARD_TRANSITIVE',
  'FORWARD',
  'FORWARD_TRANSITIVE',
  'FULL',
  'FULL_TRANSITIVE',
] as const;
export type CompatibilityLevel = (typeof COMPATIBILITY_LEVELS)[number];

export const MODES = ['READWRITE', 'READONLY', 'READONLY_OVERRIDE', 'IMPORT'] as const;
export type Mode = (typeof MODES)[number];

/** An upper bound on the memory of a name or value in a schema's references, metadata or rules. */
const VALUE_BYTES = 160;
/** The count of such values that {@link identify} gives for a schema without any. */
const EMPTY_REST_VALUES = 5;

/** The subject under which the settings of the whole registry are stored. */
export const GLOBAL = '';

/** Everything that makes two schemas equal. `metadata` and `ruleSet` are stored for clients and not interpreted. */
export interface SchemaContent {
  readonly type: SchemaType;
  readonly text: string;
  readonly references: readonly SchemaReference[];
  readonly metadata?: object | undefined;
  readonly ruleSet?: object | undefined;
}

export interface Settings {
  readonly compatibility?: CompatibilityLevel | undefined;
  readonly normalize?: boolean | undefined;
  readonly mode?: Mode | undefined;
}

/** `owner` is the user whose share of the limits the record counts towards. */
export type SchemaValue = SchemaContent & { readonly guid: string; readonly owner: Owner };
export type SettingsValue = Settings & { readonly owner: Owner };

export interface VersionValue {
  readonly id: number;
  readonly isDeleted: boolean;
  readonly owner: Owner;
  /** The other users who have submitted the same file. Release 0.10.0 ignores them, and shows files to everyone. */
  readonly coauthors?: readonly string[] | undefined;
}

export interface Head {
  /** Counts the batches. The leader appends a batch only if it was planned from the current sequence. */
  readonly sequence: number;
  /** The highest ID ever used or reserved, which outlives its schema's deletion. */
  readonly lastId: number;
  /** The `skipped` of the last restore that `lastId` accounts for. */
  readonly skipped?: number | undefined;
  /** Lets a writer that got no reply recognise its batch. */
  readonly token: string;
}

/** A null value deletes the key. */
export type Change =
  | { readonly key: readonly ['schema', id: number]; readonly value: SchemaValue | null }
  | {
      readonly key: readonly ['version', subject: string, version: number];
      readonly value: VersionValue | null;
    }
  | { readonly key: readonly ['settings', subject: string]; readonly value: SettingsValue | null }
  | { readonly key: readonly ['head']; readonly value: Head };

export function encodeChange({ key, value }: Change): StateRecord {
  return { key: Buffer.from(JSON.stringify(key)), value: value && Buffer.from(JSON.stringify(value)) };
}

export function decodeChange(key: Buffer, value: Buffer | null): Change {
  return { key: JSON.parse(key.toString()), value: value && JSON.parse(value.toString()) };
}

export function isKind<Kind extends Change['key'][0]>(
  change: Change,
  kind: Kind,
): change is Extract<Change, { key: { 0: Kind } }> {
  return change.key[0] === kind;
}

/** Identifies equal schemas. The GUID cannot, because MD5 collisions can be constructed. */
export function identify({ type, text, references, metadata, ruleSet }: SchemaContent): {
  readonly fingerprint: string;
  readonly bytes: number;
  /** Counts towards the registry's limit: the stored size, or the memory of the parts if that is higher. */
  readonly chargedBytes: number;
} {
  const rest = JSON.stringify([type, references, metadata, ruleSet]);
  const bytes = Buffer.byteLength(text) + Buffer.byteLength(rest);
  const values = rest.replace(/[^{[:,]+/g, '').length - EMPTY_REST_VALUES;
  return {
    fingerprint: createHash('sha256').update(rest).update(text).digest('hex'),
    bytes,
    chargedBytes: Math.max(bytes, stringBytes(text) + stringBytes(rest) + VALUE_BYTES * values),
  };
}

export function guidOf({ text, references, metadata, ruleSet }: SchemaContent): string {
  const hash = createHash('md5').update(text);
  for (const { name, subject, version } of references) {
    const versionBytes = Buffer.alloc(4);
    versionBytes.writeInt32BE(version);
    hash.update(name).update(subject).update(versionBytes);
  }
  for (const part of [metadata, ruleSet]) if (part !== undefined) hash.update(JSON.stringify(part));
  return formatGuid(hash.digest('hex'));
}

export function formatGuid(hex: string): string {
  return hex.replace(/^(.{8})(.{4})(.{4})(.{4})(.{12}).*/, '$1-$2-$3-$4-$5');
}
