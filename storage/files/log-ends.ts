// Keeps an upper bound of each log's end offset in log-ends.json, so that a log whose directory is lost reuses no offset.
// A closed log's bound is exact. A growing log's is far ahead, so that the file is seldom written and no append waits for it.
// A floor is an offset that the log has durably reached. Files that end below it are an older copy.
import { join } from 'node:path';
import type { Clock, Logger, Timer } from '../base/environment.ts';
import type { LogIdentity } from '../base/log-types.ts';
import { LOG_ENDS_FILE } from './file-names.ts';
import type { FileSystem } from './file-system.ts';
import { asFields, isOffset, readJsonFile, writeJsonFile } from './metadata-file.ts';

const RETRY_MS = 60_000;
/** A large file is followed by a pause, because thousands of topics can get their first records in a row. */
const TOPICS_PER_PAUSE = 100;
const PAUSE_MS = 50;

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
  const fields = asFields(await readJsonFile(fileSystem, join(directory, LOG_ENDS_FILE)));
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
  readonly #ends: StoredLogEnds;
  #isChanged = false;
  /** Whether a stored bound is too low, or a floor too high. Other changes can wait for the next write. */
  #isRaised = false;
  #isClosed = false;
  #writing: Promise<void> | undefined;
  #pause: Timer | undefined;

  private constructor(environment: Environment, path: string, ends: StoredLogEnds) {
    this.#ends = ends;
    this.#environment = environment;
    this.#path = path;
  }

  /** A missing or corrupt file counts as empty, and is written again as the logs open. */
  static async load(environment: Environment, directory: string): Promise<LogEnds> {
    return new LogEnds(
      environment,
      join(directory, LOG_ENDS_FILE),
      await readLogEnds(environment.fileSystem, directory),
    );
  }

  get(log: LogKey): LogEnd {
    return logEndOf(this.#ends, log);
  }

  set(log: LogKey, bound: number, floor = 0): void {
    const previous = this.get(log);
    if (bound === previous.bound && floor === previous.floor) return;
    setOffset(this.#ends.bounds, log, bound);
    if (floor !== previous.floor) setOffset(this.#ends.floors, log, floor);
    this.#isChanged = true;
    // The floor reaches the previous bound when a log skips to it.
    this.#isRaised ||= bound > previous.bound || floor >= previous.bound || floor < previous.floor;
    this.#writeIfRaised();
  }

  deleteTopic(topicId: string): void {
    this.#ends.floors.delete(topicId);
    if (this.#ends.bounds.delete(topicId)) this.#isChanged = true;
  }

  /** Never rejects. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#writing;
    this.#pause?.cancel();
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
    this.#isChanged = false;
    this.#isRaised = false;
    try {
      await writeLogEnds(fileSystem, this.#path, this.#ends);
      return true;
    } catch (error) {
      this.#isChanged = true;
      this.#isRaised = true;
      log.warn('log.ends-not-written', { path: this.#path, error });
      return false;
    }
  }
}
