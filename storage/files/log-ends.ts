// Keeps an upper bound of each log's end offset in log-ends.json, so that a log whose directory is lost reuses no offset.
// A closed log's bound is exact. A growing log's is far ahead, so that the file is seldom written and no append waits for it.
// A floor is an offset that the log has durably reached. Files that end below it are an older copy.
import { join } from 'node:path';
import type { Clock, Logger, Timer } from '../base/environment.ts';
import type { LogIdentity } from '../base/log-types.ts';
import { ADDED_LOG_ENDS_FILE, LOG_ENDS_FILE } from './file-names.ts';
import type { FileSystem } from './file-system.ts';
import { asFields, isOffset, readJsonFile, removeIfExists, writeJsonFile } from './metadata-file.ts';

const RETRY_MS = 60_000;
/** A large file is followed by a pause, because thousands of topics can get their first records in a row. */
const TOPICS_PER_PAUSE = 100;
const PAUSE_MS = 50;
/** Beside a file with more topics than this, up to this many new topics go into a second file of the same format. */
const ADDED_TOPICS_MAX = 256;

interface Environment {
  readonly fileSystem: FileSystem;
  readonly clock: Clock;
  readonly log: Logger;
}

export interface LogEnd {
  readonly floor: number;
  /** No record had this offset or a higher one. */
  readonly bound: number;
}

type LogKey = Pick<LogIdentity, 'topicId' | 'partition'>;
/** By topic ID and partition. */
type Offsets = Map<string, number[]>;

export interface StoredLogEnds {
  readonly bounds: Offsets;
  readonly floors: Offsets;
}

/** A missing or corrupt file counts as empty. */
export async function readLogEnds(fileSystem: FileSystem, directory: string): Promise<StoredLogEnds> {
  const ends = await readEndsFile(fileSystem, join(directory, LOG_ENDS_FILE));
  const added = await readEndsFile(fileSystem, join(directory, ADDED_LOG_ENDS_FILE));
  // Where both files have a topic, the main one is newer.
  const topicIds = [...added.bounds.keys()].filter((topicId) => !ends.bounds.has(topicId));
  return copyTopics(topicIds, added, ends);
}

function copyTopics(topicIds: Iterable<string>, from: StoredLogEnds, to: StoredLogEnds): StoredLogEnds {
  for (const topicId of topicIds) {
    for (const kind of ['bounds', 'floors'] as const) {
      const offsets = from[kind].get(topicId);
      if (offsets !== undefined) to[kind].set(topicId, offsets);
    }
  }
  return to;
}

async function readEndsFile(fileSystem: FileSystem, path: string): Promise<StoredLogEnds> {
  const fields = asFields(await readJsonFile(fileSystem, path));
  return { bounds: parseOffsets(fields?.['topics']), floors: parseOffsets(fields?.['floors']) };
}

/** Lets an offline tool shorten a log, which the next start would otherwise take for an older copy. */
export async function clearFloor(fileSystem: FileSystem, directory: string, log: LogKey): Promise<void> {
  const ends = await readLogEnds(fileSystem, directory);
  if (logEndOf(ends, log).floor === 0) return;
  setOffset(ends.floors, log, 0);
  await writeLogEnds(fileSystem, join(directory, LOG_ENDS_FILE), ends);
}

export function logEndOf({ bounds, floors }: StoredLogEnds, { topicId, partition }: LogKey): LogEnd {
  return { floor: floors.get(topicId)?.[partition] ?? 0, bound: bounds.get(topicId)?.[partition] ?? 0 };
}

function parseOffsets(stored: unknown): Offsets {
  const parsed: Offsets = new Map();
  for (const [topicId, offsets] of Object.entries(asFields(stored) ?? {}))
    if (Array.isArray(offsets) && offsets.every(isOffset)) parsed.set(topicId, offsets);
  return parsed;
}

function setOffset(byTopic: Offsets, { topicId, partition }: LogKey, offset: number): void {
  const offsets = byTopic.get(topicId) ?? [];
  while (offsets.length < partition) offsets.push(0);
  offsets[partition] = offset;
  byTopic.set(topicId, offsets);
}

function writeLogEnds(
  fileSystem: FileSystem,
  path: string,
  { bounds, floors }: StoredLogEnds,
): Promise<void> {
  return writeJsonFile(fileSystem, path, {
    topics: Object.fromEntries(bounds),
    floors: Object.fromEntries(floors),
  });
}

export class LogEnds {
  readonly #environment: Environment;
  readonly #path: string;
  readonly #addedPath: string;
  readonly #ends: StoredLogEnds;
  /** The topics that the main file lacks. Undefined if it is also outdated in another way. */
  #added: Set<string> | undefined;
  #isChanged = false;
  /** Whether a stored bound is too low, or a floor too high. Other changes can wait for the next write. */
  #isRaised = false;
  #isClosed = false;
  #writing: Promise<void> | undefined;
  #pause: Timer | undefined;

  private constructor(environment: Environment, directory: string, ends: StoredLogEnds) {
    this.#ends = ends;
    this.#environment = environment;
    this.#path = join(directory, LOG_ENDS_FILE);
    this.#addedPath = join(directory, ADDED_LOG_ENDS_FILE);
  }

  /** A missing or corrupt file counts as empty, and is written again as the logs open. */
  static async load(environment: Environment, directory: string): Promise<LogEnds> {
    return new LogEnds(environment, directory, await readLogEnds(environment.fileSystem, directory));
  }

  get(log: LogKey): LogEnd {
    return logEndOf(this.#ends, log);
  }

  set(log: LogKey, bound: number, floor = 0): void {
    const previous = this.get(log);
    if (bound === previous.bound && floor === previous.floor) return;
    if (!this.#ends.bounds.has(log.topicId)) this.#added?.add(log.topicId);
    else if (!this.#added?.has(log.topicId)) this.#added = undefined;
    setOffset(this.#ends.bounds, log, bound);
    if (floor !== previous.floor) setOffset(this.#ends.floors, log, floor);
    this.#isChanged = true;
    // The floor reaches the previous bound when a log skips to it.
    this.#isRaised ||= bound > previous.bound || floor >= previous.bound || floor < previous.floor;
    this.#writeIfRaised();
  }

  deleteTopic(topicId: string): void {
    this.#added = undefined;
    this.#ends.floors.delete(topicId);
    if (this.#ends.bounds.delete(topicId)) this.#isChanged = true;
  }

  /** Never rejects. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#writing;
    this.#pause?.cancel();
    this.#added = undefined;
    if (this.#isChanged) await this.#write();
  }

  #writeIfRaised(): void {
    if (!this.#isRaised || this.#isClosed || this.#writing !== undefined || this.#pause !== undefined) return;
    this.#writing = this.#write().then((isWritten) => {
      this.#writing = undefined;
      const pauseMs = isWritten ? Math.floor(this.#ends.bounds.size / TOPICS_PER_PAUSE) * PAUSE_MS : RETRY_MS;
      if (pauseMs === 0) return this.#writeIfRaised();
      this.#pause = this.#environment.clock.setTimer(pauseMs, () => {
        this.#pause = undefined;
        this.#writeIfRaised();
      });
    });
  }

  async #write(): Promise<boolean> {
    const { fileSystem, log } = this.#environment;
    const added = this.#added;
    this.#isRaised = false;
    try {
      if (added && added.size <= ADDED_TOPICS_MAX && this.#ends.bounds.size - added.size > ADDED_TOPICS_MAX) {
        await writeLogEnds(
          fileSystem,
          this.#addedPath,
          copyTopics(added, this.#ends, { bounds: new Map(), floors: new Map() }),
        );
        return true;
      }
      this.#isChanged = false;
      this.#added = new Set();
      await writeLogEnds(fileSystem, this.#path, this.#ends);
      await removeIfExists(fileSystem, this.#addedPath);
      return true;
    } catch (error) {
      this.#added = undefined;
      this.#isChanged = true;
      this.#isRaised = true;
      log.warn('log.ends-not-written', { path: this.#path, error });
      return false;
    }
  }
}
