// The copy of the logins in a target: the users with their tokens, the run-time rules and the deletions of users. Each node
// keeps a snapshot and one object with the changes since, so a deleted entry needs no tombstone, and writers need no lock.
// See docs/internals/storage-format.md.
import * as z from 'zod';
import { isLoginKey } from '../../security/ledger.ts';
import { BackupError } from '../format.ts';
import type { LoginVersion } from '../points/documents.ts';
import { hubTag } from '../points/object-names.ts';
import type { Repository } from '../points/repository.ts';
import { OBJECT_BYTES_MAX } from '../targets/target.ts';

/** The MetaStore entry that has the hub's {@link Era}. */
export const ERA_KEY = 'backup-era';
/** The version of a hub that has never had a login. */
export const NO_LOGINS: LoginVersion = [0, 0];

const ERAS_KEPT = 4;
const NAME_PATTERN = /\/(\d{16})-(\d{16})-(\d+)-([0-9a-f]{8})(-[0-9a-f]{8})?$/;

const documentSchema = z.object({
  timeMs: z.number(),
  /** A key alone deletes the entry. */
  entries: z.array(z.tuple([z.string().refine(isLoginKey)], z.unknown())),
  changedKeys: z.array(z.string().refine(isLoginKey)).optional(),
});

/** An unbroken history of the logins. A new one begins when the hub's metadata has gone back in time. */
export interface Era {
  readonly id: number;
  /** A sequence number is this plus the MetaStore's revision, which restarts after a restore. */
  readonly offset: number;
}

/** Values by MetaStore key. Among changes, undefined is a deletion. */
export type Logins = Map<string, unknown>;

export interface LoginObject {
  readonly key: string;
  readonly version: LoginVersion;
  readonly nodeId: number;
  /** Shared by a snapshot and the objects with its changes. */
  readonly snapshotId: string;
  readonly isSnapshot: boolean;
}

export interface LoginState {
  readonly logins: Logins;
  /** By the hub's clock, but not before a point that the hub knows of. */
  readonly timeMs: number;
  /** In a node's first object of an era, the entries that it has changed since its previous object. */
  readonly changedKeys?: readonly string[] | undefined;
}

export const compareVersions = (a: LoginVersion, b: LoginVersion): number => a[0] - b[0] || a[1] - b[1];

const prefixOf = (clusterId: string): string => `logins/${hubTag(clusterId)}/`;

/** @param changesId makes it the name of an object with changes */
export function loginObject(
  clusterId: string,
  { version, nodeId, snapshotId }: Pick<LoginObject, 'version' | 'nodeId' | 'snapshotId'>,
  changesId?: string,
): LoginObject {
  const numbers = version.map((number) => String(number).padStart(16, '0'));
  const key = prefixOf(clusterId) + [...numbers, nodeId, snapshotId, changesId ?? []].flat().join('-');
  return { key, version, nodeId, snapshotId, isSnapshot: changesId === undefined };
}

/** Oldest first. @throws TargetError */
export async function listLoginObjects(
  { target, signal }: Repository,
  clusterId: string,
): Promise<LoginObject[]> {
  const objects: LoginObject[] = [];
  for await (const { key } of target.list(prefixOf(clusterId), signal)) {
    const [, era, sequence, nodeId, snapshotId, changesId] = NAME_PATTERN.exec(key) ?? [];
    if (snapshotId === undefined) continue;
    const version: LoginVersion = [Number(era), Number(sequence)];
    objects.push({ key, version, nodeId: Number(nodeId), snapshotId, isSnapshot: changesId === undefined });
  }
  return objects;
}

export async function writeLogins(
  repository: Repository,
  { key }: LoginObject,
  { logins, timeMs, changedKeys }: LoginState,
): Promise<void> {
  const entries = Array.from(logins, (entry) => (entry[1] === undefined ? [entry[0]] : entry));
  await repository.target.put(
    key,
    await repository.encodeDocument(key, { timeMs, entries, changedKeys }),
    repository.signal,
  );
}

/** Returns all logins of the object's version. @throws BackupError, TargetError */
export async function readLogins(
  repository: Repository,
  object: LoginObject,
  listed: readonly LoginObject[],
): Promise<LoginState> {
  const snapshot = listed.find((each) => each.isSnapshot && each.snapshotId === object.snapshotId);
  if (snapshot === undefined) throw new BackupError('damaged', `object ${object.key} lacks its snapshot`);
  let state: LoginState = { logins: new Map(), timeMs: 0 };
  for (const key of new Set([snapshot.key, object.key])) {
    const { data } = documentSchema.safeParse(await repository.readDocument(key, OBJECT_BYTES_MAX));
    if (data === undefined) throw new BackupError('damaged', `object ${key} is not a valid ledger`);
    applyChanges(state.logins, data.entries);
    state = { logins: state.logins, timeMs: data.timeMs, changedKeys: data.changedKeys };
  }
  return state;
}

export function applyChanges(logins: Logins, changes: Iterable<readonly [string, ...unknown[]]>): void {
  for (const [key, value] of changes)
    if (value === undefined) logins.delete(key);
    else logins.set(key, value);
}

/** The objects of each era, oldest first. */
export function byEra(objects: readonly LoginObject[]): LoginObject[][] {
  return [...Map.groupBy(objects, ({ version }) => version[0]).values()];
}

/**
 * Selects what a node can delete after it has written `own`. The last state of each recent era stays, and the first state
 * of each that has a predecessor. Another node's objects stay until it has fallen behind by a whole snapshot of this node.
 */
export function obsoleteObjects(listed: readonly LoginObject[], own: LoginObject): LoginObject[] {
  const replaced = listed.findLast(
    ({ nodeId, isSnapshot, snapshotId }) =>
      nodeId === own.nodeId && isSnapshot && snapshotId !== own.snapshotId,
  );
  const needed = [own];
  for (const [index, objects] of byEra(listed).slice(-ERAS_KEPT).entries()) {
    if (index > 0) needed.push(objects[0]!);
    if (objects[0]!.version[0] !== own.version[0]) needed.push(objects.at(-1)!);
    else
      for (const [nodeId, written] of Map.groupBy(objects, (object) => object.nodeId))
        if (
          nodeId !== own.nodeId &&
          compareVersions(written.at(-1)!.version, replaced?.version ?? NO_LOGINS) >= 0
        )
          needed.push(...written);
  }
  return listed.filter(
    ({ key, isSnapshot, snapshotId }) =>
      !needed.some((object) => object.key === key || (isSnapshot && object.snapshotId === snapshotId)),
  );
}
