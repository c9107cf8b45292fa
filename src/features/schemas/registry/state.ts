// The registry in memory. Only `apply` changes it, live and on replay.

import type { Owner } from '../../../../protocols/access/owners.ts';
import type { SubjectVersion } from '../../../../protocols/port/index.ts';
import { FairShare } from '../../../../storage/base/fair-share.ts';
import { type Resource, TOTAL_LIMITS } from './limits.ts';
import {
  type Change,
  type CompatibilityLevel,
  GLOBAL,
  type Head,
  identify,
  isKind,
  type Mode,
  type SchemaValue,
  type SettingsValue,
  type VersionValue,
} from './records.ts';

export type StoredSchema = SchemaValue &
  ReturnType<typeof identify> & {
    readonly id: number;
    /** Identifies the schema in caches without retaining it. */
    readonly token: object;
  };

export interface StoredVersion extends SubjectVersion {
  readonly schema: StoredSchema;
  readonly owner: Owner;
  readonly coauthors?: VersionValue['coauthors'];
}

/** Groups items by key, in order of insertion. */
class Index<Key, Item> {
  readonly #groups = new Map<Key, Set<Item>>();

  get(key: Key): Item[] {
    return [...(this.#groups.get(key) ?? [])];
  }

  add(key: Key, item: Item): void {
    this.#groups.set(key, (this.#groups.get(key) ?? new Set<Item>()).add(item));
  }

  delete(key: Key, item: Item): void {
    const group = this.#groups.get(key);
    if (group?.delete(item) && group.size === 0) this.#groups.delete(key);
  }
}

export class RegistryState {
  readonly shares: Readonly<Record<Resource, FairShare>>;
  #head: Head = { sequence: 0, lastId: 0, token: '' };
  readonly #schemas = new Map<number, StoredSchema>();
  /** An import can give equal schemas several IDs. */
  readonly #byFingerprint = new Index<string, StoredSchema>();
  readonly #byGuid = new Index<string, StoredSchema>();
  /** By `referenceKey`. */
  readonly #referrers = new Index<string, StoredSchema>();
  readonly #uses = new Index<number, StoredVersion>();
  /** Ascending, never empty, and replaced on every change. A subject counts towards its first version's owner. */
  readonly #subjects = new Map<string, readonly StoredVersion[]>();
  readonly #settings = new Map<string, SettingsValue>();

  constructor(limits = TOTAL_LIMITS) {
    this.shares = {
      subjects: new FairShare(limits.subjects),
      versions: new FairShare(limits.versions),
      settings: new FairShare(limits.settings),
      bytes: new FairShare(limits.bytes),
    };
  }

  get head(): Head {
    return this.#head;
  }

  get schemaCount(): number {
    return this.#schemas.size;
  }

  byId(id: number): StoredSchema | undefined {
    return this.#schemas.get(id);
  }

  byGuid(guid: string): StoredSchema[] {
    return this.#byGuid.get(guid);
  }

  byFingerprint(fingerprint: string): StoredSchema | undefined {
    return this.#byFingerprint.get(fingerprint)[0];
  }

  /** Sorted. Includes subjects whose versions are all soft-deleted. */
  subjects(): string[] {
    return [...this.#subjects.keys()].sort();
  }

  subjectsWith(prefix: string): string[] {
    return [...this.#subjects.keys()].filter((subject) => subject.startsWith(prefix));
  }

  versions(subject: string, includesDeleted = true): readonly StoredVersion[] {
    const versions = this.#subjects.get(subject) ?? [];
    return includesDeleted ? versions : versions.filter(({ isDeleted }) => !isDeleted);
  }

  version(subject: string, version: number): StoredVersion | undefined {
    return this.versions(subject).findLast((candidate) => candidate.version === version);
  }

  latest(subject: string): StoredVersion | undefined {
    return this.versions(subject).findLast(({ isDeleted }) => !isDeleted);
  }

  usesOf(id: number): StoredVersion[] {
    return this.#uses.get(id);
  }

  referrersOf(version: Pick<SubjectVersion, 'subject' | 'version'>): StoredSchema[] {
    return this.#referrers.get(referenceKey(version));
  }

  settingsOf(subject: string): SettingsValue | undefined {
    return this.#settings.get(subject);
  }

  levelOf(subject: string): CompatibilityLevel {
    return this.settingsOf(subject)?.compatibility ?? this.settingsOf(GLOBAL)?.compatibility ?? 'BACKWARD';
  }

  normalizes(subject: string): boolean {
    return this.settingsOf(subject)?.normalize ?? this.settingsOf(GLOBAL)?.normalize ?? false;
  }

  modeOf(subject: string): Mode {
    const global = this.settingsOf(GLOBAL)?.mode ?? 'READWRITE';
    return global === 'READONLY_OVERRIDE' ? global : (this.settingsOf(subject)?.mode ?? global);
  }

  apply(change: Change): void {
    if (isKind(change, 'schema')) this.#applySchema(change.key[1], change.value);
    else if (isKind(change, 'version')) this.#applyVersion(change.key[1], change.key[2], change.value);
    else if (isKind(change, 'settings')) this.#applySettings(change.key[1], change.value);
    else if (isKind(change, 'head')) this.#head = change.value;
  }

  #applySchema(id: number, value: SchemaValue | null): void {
    const previous = this.#schemas.get(id);
    if (previous !== undefined) {
      this.#schemas.delete(id);
      this.#index(previous, 'delete');
      this.shares.bytes.release(previous.owner, previous.chargedBytes);
    }
    if (value === null) return;
    const schema = { ...value, ...identify(value), id, token: {} };
    this.#schemas.set(id, schema);
    this.#index(schema, 'add');
    this.shares.bytes.take(schema.owner, schema.chargedBytes);
  }

  #index(schema: StoredSchema, action: 'add' | 'delete'): void {
    this.#byFingerprint[action](schema.fingerprint, schema);
    this.#byGuid[action](schema.guid, schema);
    for (const reference of schema.references) this.#referrers[action](referenceKey(reference), schema);
  }

  #applyVersion(subject: string, version: number, value: VersionValue | null): void {
    const before = this.versions(subject);
    const previous = this.version(subject, version);
    const after = before.filter((other) => other !== previous);
    if (previous !== undefined) {
      this.#uses.delete(previous.schema.id, previous);
      this.shares.versions.release(previous.owner);
    }
    // If compaction has removed the schema, this version's tombstone follows.
    const schema = value === null ? undefined : this.#schemas.get(value.id);
    if (value !== null && schema !== undefined) {
      const { isDeleted, owner, coauthors } = value;
      const stored = { subject, version, schema, isDeleted, owner, coauthors };
      after.splice(after.findLastIndex((other) => other.version < version) + 1, 0, stored);
      this.#uses.add(schema.id, stored);
      this.shares.versions.take(stored.owner);
    }
    if (before[0] !== undefined) this.shares.subjects.release(before[0].owner);
    if (after[0] === undefined) this.#subjects.delete(subject);
    else {
      this.#subjects.set(subject, after);
      this.shares.subjects.take(after[0].owner);
    }
  }

  #applySettings(subject: string, value: SettingsValue | null): void {
    const previous = this.#settings.get(subject);
    if (previous !== undefined) this.shares.settings.release(previous.owner);
    if (value === null) this.#settings.delete(subject);
    else {
      this.#settings.set(subject, value);
      this.shares.settings.take(value.owner);
    }
  }
}

function referenceKey({ subject, version }: Pick<SubjectVersion, 'subject' | 'version'>): string {
  return `${version} ${subject}`;
}
