// Remembers the commands that a limit kept out of the retained messages. Neither those nor the log tell them from the
// ones that an operator has cleared, which must never be delivered. A command that is missing here counts as cleared.
import type { UnretainedCommands } from '../../protocols/port/hub.ts';
import type { Partition, Topics } from '../../protocols/port/index.ts';
import { CoalescedWork } from '../../storage/base/coalesced-work.ts';
import type { Clock } from '../../storage/base/environment.ts';
import { delay } from '../../storage/base/timeout.ts';
import type { MetaStore } from '../../storage/index.ts';
import { StoredMap } from './stored-map.ts';

export const UNRETAINED_PREFIX = 'unretained/';
const PARTITIONS_MAX = 10_000;
/** For each partition. Further runs replace the oldest. */
const RUNS_MAX = 4096;
const WRITE_INTERVAL_MS = 100;

/** The offsets from the first to the last. No command between them was retained. */
type Run = readonly [first: number, last: number];

const keyOf = ({ topicId, partition }: Pick<Partition, 'topicId' | 'partition'>) => `${topicId}.${partition}`;

export class StoredUnretainedCommands implements UnretainedCommands {
  #stored: StoredMap<readonly Run[]> | undefined;
  #host: { readonly clock: Clock; readonly topics: Topics } | undefined;
  /** The runs that have yet to be stored, by key. */
  readonly #changed = new Map<string, readonly Run[]>();
  /** The partitions whose last run can grow, with its leader epoch. Another leader may have retained commands since. */
  readonly #open = new WeakMap<Partition, number>();
  readonly #writes = new CoalescedWork(() => this.#write());
  #isWriting = false;

  /** @throws StorageError */
  async open(metaStore: MetaStore, clock: Clock, topics: Topics): Promise<void> {
    this.#host = { clock, topics };
    this.#stored = await StoredMap.open({
      metaStore,
      prefix: UNRETAINED_PREFIX,
      entriesMax: PARTITIONS_MAX,
      parse,
    });
  }

  includes(position: Parameters<UnretainedCommands['includes']>[0]): boolean {
    return this.#runsOf(keyOf(position)).some(
      ([first, last]) => first <= position.offset && position.offset <= last,
    );
  }

  add(log: Partition, offset: number): void {
    const key = keyOf(log);
    // Recovery can visit a record again.
    if (this.includes({ topicId: log.topicId, partition: log.partition, offset })) return;
    const runs = this.#runsOf(key).filter(([, last]) => last >= log.logStartOffset);
    const grows = this.#open.get(log) === log.leaderEpoch && offset > (runs.at(-1)?.[1] ?? offset);
    runs.push([grows ? runs.pop()![0] : offset, offset]);
    this.#open.set(log, log.leaderEpoch);
    this.#changed.set(key, runs.slice(-RUNS_MAX));
    if (!this.#isWriting) void this.#writeUntilStored();
  }

  interrupt(log: Partition, isCommand: () => boolean): void {
    if (this.#open.has(log) && isCommand()) this.#open.delete(log);
  }

  async flush(): Promise<boolean> {
    return this.#changed.size === 0 || this.#writes.run();
  }

  close(): void {
    this.#host = undefined;
    this.#stored?.close();
  }

  #runsOf(key: string): readonly Run[] {
    return this.#changed.get(key) ?? this.#stored?.entries.get(key) ?? [];
  }

  /** Never rejects. */
  async #writeUntilStored(): Promise<void> {
    this.#isWriting = true;
    while (this.#changed.size > 0 && this.#host !== undefined) {
      const { clock } = this.#host;
      await this.flush();
      if (this.#changed.size > 0) await delay(clock, WRITE_INTERVAL_MS);
    }
    this.#isWriting = false;
  }

  async #write(): Promise<boolean> {
    if (this.#host === undefined) return false;
    const { topics } = this.#host;
    const stored = this.#stored!;
    const changes = new Map<string, readonly Run[] | undefined>(this.#changed);
    for (const key of stored.entries.keys())
      if (topics.getById(key.slice(0, key.lastIndexOf('.'))) === undefined) changes.set(key, undefined);
    if ((await stored.update(() => changes).catch(() => 'failed')) !== undefined) return false;
    for (const [key, runs] of changes)
      if (this.#changed.get(key) === runs || runs === undefined) this.#changed.delete(key);
    return true;
  }
}

function parse(stored: unknown): Run[] {
  const isRun = (run: unknown) => Array.isArray(run) && run.length === 2 && run.every(Number.isSafeInteger);
  if (!Array.isArray(stored) || !stored.every(isRun)) throw new TypeError('not a list of runs');
  return stored;
}
