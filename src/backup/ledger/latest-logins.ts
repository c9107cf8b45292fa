// Finds the latest logins that a target knows. They are those of the ledger, or else those of the newest point.
import { isDeepStrictEqual } from 'node:util';
import { isLoginKey } from '../../security/ledger.ts';
import { type BackupDescription, BackupError } from '../format.ts';
import type { LoginVersion, Manifest } from '../points/documents.ts';
import { hubTag, hubTagOf } from '../points/object-names.ts';
import { byGeneration } from '../points/pruning.ts';
import type { Repository } from '../points/repository.ts';
import { TargetError } from '../targets/target.ts';
import {
  applyChanges,
  byEra,
  compareVersions,
  type LoginObject,
  type LoginState,
  type Logins,
  listLoginObjects,
  NO_LOGINS,
  readLogins,
} from './login-objects.ts';
import { describeUnreadable, READS_MAX } from './objects.ts';

const UNRECORDED = 'a point was written without a record of them, as by release 0.11.0';
const OUTDATED = 'the target has lost the latest record of them';
const ROLLED_BACK = "the hub's metadata went back in time after this point";
const FORKED = 'the stored logins are older than the point, and may be those of another copy of the hub';

export interface LatestLogins {
  /** Undefined if the target has none that are later than the point. */
  readonly logins: Logins | undefined;
  /** That of the ledger's newest object. */
  readonly version: LoginVersion | undefined;
  /** Why later changes may be missing. */
  readonly doubt: string | undefined;
  /** The entries in which stored logins that are older than the point differ from it. */
  readonly disputed?: Logins | undefined;
}

interface RestoredPoint extends Manifest {
  readonly ownLogins: Logins;
}

interface LedgerState {
  readonly state?: LoginState & { readonly version: LoginVersion };
  readonly newest?: LoginVersion | undefined;
  readonly doubt?: string | undefined;
  readonly disputed?: Logins | undefined;
}

export function loginsOf(metadata: BackupDescription['metadata']): Logins {
  return new Map(metadata.filter(({ key }) => isLoginKey(key)).map(({ key, value }) => [key, value]));
}

/** The entries of `after` that differ from `before`, and undefined for those that it lacks. */
export function differences(before: Logins, after: Logins): Logins {
  const keys = new Set([...before.keys(), ...after.keys()]).values();
  return new Map(
    keys
      .filter((key) => !isDeepStrictEqual(before.get(key), after.get(key)))
      .map((key) => [key, after.get(key)]),
  );
}

export async function findLatestLogins(repository: Repository, point: RestoredPoint): Promise<LatestLogins> {
  try {
    // The ledger is read last, so that the point of a running hub cannot be ahead of it.
    const head = await findNewestPoint(repository, point);
    const { state, newest: version, doubt, disputed } = await readState(repository, point);
    const newest = head?.manifest ?? point;
    if (!isAhead(newest, state))
      return {
        logins: state?.logins,
        version,
        disputed,
        doubt: doubt ?? (point.logins ? undefined : UNRECORDED),
      };
    const latest = await head?.readLogins();
    return { logins: latest, version, disputed, doubt: doubt ?? (newest.logins ? OUTDATED : UNRECORDED) };
  } catch (error) {
    return { logins: undefined, version: undefined, doubt: describeProblem(error) };
  }
}

/** Whether the point may have changes that the ledger lacks. Only a point without a version is judged by its time. */
function isAhead({ logins, createdAt }: Manifest, state: LedgerState['state']): boolean {
  if (logins !== undefined) return compareVersions(logins, state?.version ?? NO_LOGINS) > 0;
  return state === undefined || Date.parse(createdAt) > state.timeMs;
}

/** Returns the hub's newest readable point, if it is later than `point`. */
async function findNewestPoint(
  repository: Repository,
  point: Manifest,
): Promise<{ readonly manifest: Manifest; readLogins(): Promise<Logins | undefined> } | undefined> {
  const skip = (error: unknown): undefined => void describeProblem(error);
  const heads = Array.from(byGeneration(await repository.listPoints()).values(), (points) => points.at(-1)!)
    .filter(({ generation }) => hubTagOf(generation) === hubTag(point.clusterId))
    .filter(({ timeMs }) => timeMs > Date.parse(point.createdAt))
    .sort((a, b) => b.timeMs - a.timeMs);
  for (const name of heads) {
    const manifest = await repository.readManifest(name).catch(skip);
    if (manifest === undefined) continue;
    const read = async (): Promise<Logins> => {
      const { metadata } = await repository.readCatalog(name.generation, manifest.catalog);
      return new Map([...metadata.entries].filter(([key]) => isLoginKey(key)));
    };
    return { manifest, readLogins: () => read().catch(skip) };
  }
  return undefined;
}

/** Falls back to older objects if the newest are unreadable. */
async function readState(repository: Repository, point: RestoredPoint): Promise<LedgerState> {
  let listed = await listLoginObjects(repository, point.clusterId);
  let result: LedgerState = {};
  for (let reads = 0; reads < READS_MAX; reads++) {
    result = await mergeEras(repository, listed, point);
    if (result.doubt === undefined) break;
    // A writer may have replaced an object since the listing.
    const previous = listed;
    listed = await listLoginObjects(repository, point.clusterId);
    if (isDeepStrictEqual(listed, previous)) break;
  }
  return { ...result, newest: listed.at(-1)?.version };
}

/**
 * A later era began with outdated logins, such as those of an archive. Only the changes within it are therefore applied
 * to the last state of the point's era. A restored copy continues the versions of its original, so an era that ends before
 * the point, with other logins than the point has, is a copy's.
 */
async function mergeEras(
  repository: Repository,
  listed: readonly LoginObject[],
  point: RestoredPoint,
): Promise<LedgerState> {
  const { logins: version = NO_LOGINS, ownLogins } = point;
  const [pointEra] = version;
  const timeMs = Date.parse(point.createdAt);
  let state: LedgerState['state'];
  let doubt: string | undefined;
  let disputed: Logins | undefined;
  for (const objects of byEra(listed).filter(([first]) => first!.version[0] >= pointEra)) {
    const era = objects[0]!.version[0];
    const read = async (candidates: readonly LoginObject[]): Promise<LedgerState['state']> => {
      let problem: string | undefined;
      for (const object of candidates) {
        try {
          const found = await readLogins(repository, object, listed);
          if (compareVersions(object.version, candidates[0]!.version) !== 0) doubt ??= problem;
          return { ...found, version: object.version };
        } catch (error) {
          problem ??= describeProblem(error, object.key);
        }
      }
      doubt ??= problem;
      return undefined;
    };
    const last = await read(objects.toReversed());
    // A hub never dates a change before its own or its predecessors' points. The clocks of a cluster's nodes can differ.
    const isOlder = async (object: LoginObject): Promise<boolean> =>
      ((await read([object]))?.timeMs ?? timeMs) < timeMs;
    if (last && point.logins && last.timeMs < timeMs && compareVersions(last.version, version) > 0) {
      const changes = differences(ownLogins, last.logins);
      if (changes.size > 0 && (await Promise.all(objects.map(isOlder))).every(Boolean)) {
        disputed = new Map([...(disputed ?? []), ...changes]);
        doubt ??= FORKED;
        state ??= { logins: new Map(ownLogins), version, timeMs };
        continue;
      }
    }
    if (state !== undefined || (pointEra !== 0 && era !== pointEra)) doubt ??= ROLLED_BACK;
    if (last === undefined) continue;
    if (state !== undefined) {
      const first = await read(objects);
      applyChanges(state.logins, differences(first?.logins ?? new Map(), last.logins));
      applyChanges(
        state.logins,
        first?.changedKeys?.map((key) => [key, last.logins.get(key)] as const) ?? [],
      );
    }
    state = { ...last, logins: state?.logins ?? last.logins };
  }
  return { ...(state && { state }), doubt, disputed };
}

/** Rethrows anything but a fault of the target. */
function describeProblem(error: unknown, key = ''): string {
  if (error instanceof BackupError) return describeUnreadable(key, error);
  if (error instanceof TargetError) return error.message;
  throw error;
}
