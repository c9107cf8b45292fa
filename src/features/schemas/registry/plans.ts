// The registry's rules, as pure functions from the state to records. Each throws a RegistryError to refuse a change.

import type { Owner } from '../../../../protocols/access/owners.ts';
import { RegistryError } from './errors.ts';
import { COAUTHORS_MAX, ID_MAX, type Resource, SUBJECT_VERSIONS_MAX } from './limits.ts';
import {
  type Change,
  formatGuid,
  GLOBAL,
  guidOf,
  identify,
  type Mode,
  type SchemaContent,
  type Settings,
} from './records.ts';
import type { RegistryState, StoredVersion } from './state.ts';
import type { Plan } from './store.ts';

/** The identity that a schema had in another registry. */
export interface Imported {
  readonly id: number;
  readonly version: number | undefined;
  readonly guid: string | undefined;
}

export interface Registered {
  readonly id: number;
  readonly guid: string;
  readonly version: number;
  readonly isNew: boolean;
}

export function requireVersions(
  state: RegistryState,
  subject: string,
  includesDeleted: boolean,
): readonly StoredVersion[] {
  const versions = state.versions(subject, includesDeleted);
  if (versions.length === 0)
    throw new RegistryError('subject-not-found', `Subject ${JSON.stringify(subject)} not found.`);
  return versions;
}

export function requireVersion(
  state: RegistryState,
  subject: string,
  version: number | 'latest',
  includesDeleted: boolean,
): StoredVersion {
  const versions = requireVersions(state, subject, includesDeleted);
  const found = version === 'latest' ? versions.at(-1) : versions.find((other) => other.version === version);
  if (found !== undefined) return found;
  throw new RegistryError(
    'version-not-found',
    `Version ${version} of subject ${JSON.stringify(subject)} not found.`,
  );
}

/** Refuses a registration that the subject's mode forbids. */
export function requireRegistrationMode(state: RegistryState, subject: string, isImport: boolean): void {
  const mode = requireWritable(state, subject);
  if (isImport === (mode === 'IMPORT')) return;
  const rule = isImport ? 'An ID can be given only in IMPORT mode' : 'A schema needs its ID in IMPORT mode';
  throw notPermitted(`${rule}; subject ${JSON.stringify(subject)} is in ${mode} mode.`);
}

/** Adds a version. The caller has checked the mode, the references and compatibility. */
export function planVersion(
  state: RegistryState,
  subject: string,
  content: SchemaContent,
  owner: Owner,
  imported?: Imported,
): Plan<Registered> {
  const { fingerprint, chargedBytes } = identify(content);
  const equal = state.byFingerprint(fingerprint);
  const stored = imported === undefined ? equal : state.byId(imported.id);
  if (stored !== undefined && stored.fingerprint !== fingerprint)
    throw notPermitted(
      `ID ${stored.id} belongs to another schema, with which this one's records would be decoded.`,
    );
  const id = stored?.id ?? imported?.id ?? state.head.lastId + 1;
  const versions = state.versions(subject);
  const repeated = versions.find(
    (other) =>
      other.schema === stored &&
      (imported?.version === undefined ? !other.isDeleted : other.version === imported.version),
  );
  if (repeated !== undefined) return { changes: [], result: describeExisting(repeated) };

  const version = imported?.version ?? (versions.at(-1)?.version ?? 0) + 1;
  if (state.version(subject, version) !== undefined)
    throw notPermitted(`Version ${version} of subject ${JSON.stringify(subject)} has another schema.`);
  if (id > ID_MAX || version > ID_MAX) throw notPermitted(`IDs and versions cannot exceed ${ID_MAX}.`);
  if (versions.length >= SUBJECT_VERSIONS_MAX)
    throw notPermitted(
      `Subject ${JSON.stringify(subject)} has ${SUBJECT_VERSIONS_MAX} versions, which is the limit. Delete some permanently.`,
    );
  requireRoom(state, 'versions', owner, 1);
  if (versions.length === 0) requireRoom(state, 'subjects', owner, 1);
  const changes: Change[] = [{ key: ['version', subject, version], value: { id, isDeleted: false, owner } }];
  if (stored !== undefined) return { changes, result: { id, guid: stored.guid, version, isNew: true } };

  requireRoom(state, 'bytes', owner, chargedBytes);
  const isFree = (guid: string) => state.byGuid(guid).every((other) => other.fingerprint === fingerprint);
  // Schemas of different types can have the same text.
  const guid = imported?.guid ?? [guidOf(content)].find(isFree) ?? formatGuid(fingerprint);
  if (!isFree(guid)) throw notPermitted(`GUID ${guid} belongs to another schema.`);
  changes.unshift({ key: ['schema', id], value: { ...content, guid, owner } });
  return { changes, result: { id, guid, version, isNew: true } };
}

/** Adds a user to the authors of a version, unless that has been replaced. */
export function planCoauthor(
  state: RegistryState,
  { subject, version, schema }: StoredVersion,
  user: string,
): Plan<undefined> {
  const current = state.version(subject, version);
  if (current?.schema !== schema || current.coauthors?.includes(user))
    return { changes: [], result: undefined };
  const { isDeleted, owner, coauthors = [] } = current;
  const value = { id: schema.id, isDeleted, owner, coauthors: [...coauthors, user].slice(-COAUTHORS_MAX) };
  return { changes: [{ key: ['version', subject, version], value }], result: undefined };
}

/** Keeps the IDs up to `maxId` from new schemas. An import can still use them. */
export function planReservation({ head }: RegistryState, maxId: number): Plan<number> {
  const changes: Change[] = maxId > head.lastId ? [{ key: ['head'], value: { ...head, lastId: maxId } }] : [];
  return { changes, result: Math.max(maxId, head.lastId) };
}

/**
 * Frees the version numbers up to `maxVersion` for an import of the IDs up to `maxId`. The versions with higher IDs move
 * to the end of the subject, and keep their order, IDs, owners and soft deletions.
 */
export function planRenumbering(
  state: RegistryState,
  subject: string,
  maxId: number,
  maxVersion: number,
): Plan<{ from: number; to: number }[]> {
  const name = `subject ${JSON.stringify(subject)}`;
  if (state.modeOf(subject) !== 'IMPORT') throw notPermitted(`Renumbering needs ${name} in IMPORT mode.`);
  const versions = requireVersions(state, subject, true);
  const moved = versions.filter(({ schema }) => schema.id > maxId);
  if (moved.every(({ version }) => version > maxVersion)) return { changes: [], result: [] };
  const last = Math.max(maxVersion, versions.at(-1)!.version);
  if (last + moved.length > ID_MAX) throw notPermitted(`Versions cannot exceed ${ID_MAX}.`);
  // A reference names a version by its number, even in a soft-deleted schema.
  for (const target of moved) {
    const [referrer] = state.referrersOf(target);
    if (referrer !== undefined)
      throw new RegistryError(
        'referenced',
        `Version ${target.version} of ${name} cannot be renumbered, because schema ${referrer.id} refers to it.`,
      );
  }
  const result = moved.map(({ version }, index) => ({ from: version, to: last + 1 + index }));
  const changes = moved.flatMap(
    ({ version, schema: { id }, isDeleted, owner, coauthors }, index): Change[] => [
      { key: ['version', subject, result[index]!.to], value: { id, isDeleted, owner, coauthors } },
      { key: ['version', subject, version], value: null },
    ],
  );
  return { changes, result };
}

export function describeExisting({ schema: { id, guid }, version }: StoredVersion): Registered {
  return { id, guid, version, isNew: false };
}

export function planVersionDeletion(
  state: RegistryState,
  subject: string,
  version: number | 'latest',
  isPermanent: boolean,
): Plan<number> {
  const target = requireVersion(state, subject, version, isPermanent || version !== 'latest');
  const name = `Version ${target.version} of subject ${JSON.stringify(subject)}`;
  if (isPermanent && !target.isDeleted)
    throw new RegistryError('version-not-soft-deleted', `${name} must be soft-deleted first.`);
  if (!isPermanent && target.isDeleted)
    throw new RegistryError(
      'version-soft-deleted',
      `${name} is soft-deleted. Set permanent=true to remove it.`,
    );
  return { changes: planDeletion(state, subject, [target], isPermanent), result: target.version };
}

export function planSubjectDeletion(
  state: RegistryState,
  subject: string,
  isPermanent: boolean,
): Plan<number[]> {
  const all = requireVersions(state, subject, true);
  const live = state.versions(subject, false);
  const name = `Subject ${JSON.stringify(subject)}`;
  if (isPermanent && live.length > 0)
    throw new RegistryError('subject-not-soft-deleted', `${name} must be soft-deleted first.`);
  if (!isPermanent && live.length === 0)
    throw new RegistryError(
      'subject-soft-deleted',
      `${name} is soft-deleted. Set permanent=true to remove it.`,
    );
  const targets = isPermanent ? all : live;
  return {
    changes: planDeletion(state, subject, targets, isPermanent),
    result: targets.map(({ version }) => version),
  };
}

function planDeletion(
  state: RegistryState,
  subject: string,
  targets: readonly StoredVersion[],
  isPermanent: boolean,
): Change[] {
  requireWritable(state, subject);
  const deleted = new Set(targets);
  // A soft-deleted schema can still be read by ID, so its references must stay until it is removed.
  const remains = (use: StoredVersion) => !deleted.has(use) && (isPermanent || !use.isDeleted);
  for (const target of targets) {
    const referrer = state.referrersOf(target).find(({ id }) => state.usesOf(id).some(remains));
    if (referrer !== undefined)
      throw new RegistryError(
        'referenced',
        `Schema ${referrer.id} refers to version ${target.version} of subject ${JSON.stringify(subject)}. Delete it first.`,
      );
  }
  const changes = targets.map(
    ({ version, schema: { id }, owner, coauthors }): Change => ({
      key: ['version', subject, version],
      value: isPermanent ? null : { id, isDeleted: true, owner, coauthors },
    }),
  );
  if (!isPermanent) return changes;
  for (const id of new Set(targets.map(({ schema }) => schema.id)))
    if (!state.usesOf(id).some(remains)) changes.push({ key: ['schema', id], value: null });
  if (targets.length === state.versions(subject).length && state.settingsOf(subject) !== undefined)
    changes.push({ key: ['settings', subject], value: null });
  return changes;
}

/** Overwrites the settings that `update` names. Undefined removes one. */
export function planSettings(
  state: RegistryState,
  subject: string,
  update: Settings,
  owner: Owner,
): readonly Change[] {
  if (!('mode' in update)) requireWritable(state, subject);
  const previous = state.settingsOf(subject);
  const { compatibility, normalize, mode } = { ...previous, ...update };
  const key = ['settings', subject] as const;
  if ((compatibility ?? normalize ?? mode) === undefined) return previous ? [{ key, value: null }] : [];
  if (previous === undefined && subject !== GLOBAL) requireRoom(state, 'settings', owner, 1);
  return [{ key, value: { compatibility, normalize, mode, owner: previous ? previous.owner : owner } }];
}

/** Imported IDs and versions can collide with existing ones, so that needs `force`. */
export function requireEmptyForImport(state: RegistryState, subject: string): void {
  if (state.modeOf(subject) === 'IMPORT') return;
  const subjects = subject === GLOBAL ? state.subjects() : [subject];
  if (subjects.some((name) => state.latest(name) !== undefined))
    throw notPermitted(
      'IMPORT mode needs an empty registry or subject. Set force=true to import beside its schemas.',
    );
}

function requireWritable(state: RegistryState, subject: string): Mode {
  const mode = state.modeOf(subject);
  if (mode === 'READWRITE' || mode === 'IMPORT') return mode;
  throw notPermitted(
    `${subject === GLOBAL ? 'The registry' : `Subject ${JSON.stringify(subject)}`} is in ${mode} mode.`,
  );
}

function requireRoom(state: RegistryState, resource: Resource, owner: Owner, amount: number): void {
  const share = state.shares[resource];
  const refusal = share.refusal(owner, amount);
  if (refusal === undefined) return;
  const limit = `the registry's limit of ${share.limit} ${resource}`;
  const problem =
    refusal === 'full' ? `This would exceed ${limit}` : `The rest of ${limit} is reserved for other users`;
  throw new RegistryError('limit-reached', `${problem}. Delete unused subjects permanently.`);
}

function notPermitted(message: string): RegistryError {
  return new RegistryError('not-permitted', message);
}
