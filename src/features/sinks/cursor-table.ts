// The sinks' cursors in `__sink_cursors`. All records of a sink are in one partition, whose leader runs the sink.
//
// Keys are text and values are JSON:
//   <sink>                        {"topics": [...]}, the patterns to which `from` has been applied
//   <sink>/<topic ID>/<partition> {"offset": 7, "start": 0, "isReset": true, "restore": 100003, "lost": 2, "deadLetters": 1}
//   #<sink>                       {"sinceMs": 1790000000000}, while the sink is paused
//   !<sink>/<topic ID>/<partition>/<page> [[first, last, state, reason], ...], the given-up records. The state is 0 if
//                                 they are due and otherwise 1, plus 2 if they have dead letters
import type { Hub, Partition, StateRecord, StateTable } from '../../../protocols/port/index.ts';
import { inBatches } from '../queues/state-writer.ts';
import type { GivenUpRuns } from './undelivered.ts';

const CURSOR_TOPIC = '__sink_cursors';
const WRITE_BYTES_MAX = 200_000;
// No sink's name starts with either prefix, so release 0.10.0 ignores these keys.
const PAGE_PREFIX = '!';
const PAUSE_PREFIX = '#';

export interface Cursor {
  /** The next offset to send. */
  readonly offset: number;
  /** The lowest offset that the sink was to send. A target that stores cursors but has none receives the records from here. */
  readonly start?: number;
  /** Set until the offset has replaced a cursor that the target may store. */
  readonly isReset?: true;
  /** Identifies the last restore of the hub after which the sink has opened its target. */
  readonly restore?: number;
  /** Set while the log has grown since a start, and the target has not been reached: its cursor cannot validly be higher. */
  readonly targetMax?: number;
  /** The records lost since the last dismissal. Negative if that included deleted offsets which the cursor has yet to pass. */
  readonly lost?: number;
  /** The undismissed dead letters whose records are not remembered. */
  readonly deadLetters?: number;
  /** Identifies the directory or prefix that has this partition's cursor. If it no longer has, its mount may be missing. */
  readonly location?: string;
  /** When the partition's last file was written. */
  readonly fileAtMs?: number;
}

export type CursorChange = readonly [
  partition: Pick<Partition, 'topicId' | 'partition'>,
  cursor: Cursor | null,
  pages?: ReadonlyMap<number, GivenUpRuns>,
];

/** The pages of one cursor, which are kept under the prefixed key of that cursor. */
type Pages = Map<number, GivenUpRuns>;

export class CursorTable {
  readonly #hub: Hub;
  readonly #table: StateTable;
  /** The committed values by key, for each partition that this node serves. */
  readonly #values: Map<number, Map<string, unknown>>;

  /** @param onOwnership called when this node starts or stops serving a partition */
  static async open(hub: Hub, onOwnership: () => void): Promise<CursorTable> {
    if (hub.topics.get(CURSOR_TOPIC)?.internal === false)
      throw new Error(`Topic "${CURSOR_TOPIC}" is reserved for the cursors of sinks. Delete it.`);
    const values = new Map<number, Map<string, unknown>>();
    const table = await hub.stateTable({
      topic: CURSOR_TOPIC,
      apply(partition, key, value) {
        const entries = values.getOrInsertComputed(partition, () => new Map<string, unknown>());
        applyRecord(entries, key.toString(), value === null ? undefined : JSON.parse(value.toString()));
      },
      onState(partition, state) {
        if (state === 'gone') values.delete(partition);
        onOwnership();
      },
    });
    return new CursorTable(hub, table, values);
  }

  private constructor(hub: Hub, table: StateTable, values: Map<number, Map<string, unknown>>) {
    this.#hub = hub;
    this.#table = table;
    this.#values = values;
  }

  /** -1 if the sink's partition has no leader. */
  ownerOf(sink: string): number {
    return this.#hub.cluster.leaderOf(CURSOR_TOPIC, this.#table.partitionOf(sink));
  }

  /** Identifies this node's current period of ownership. Undefined if it does not own the sink. */
  epochOf(sink: string): number | undefined {
    const partition = this.#table.partitionOf(sink);
    if (this.#table.stateOf(partition) !== 'serving') return undefined;
    // A single node keeps its ownership when it reopens the partition under a new leader epoch.
    return this.#hub.cluster.multiNode === undefined ? 0 : this.#table.epochOf(partition);
  }

  /** Whether the owner may act now. A node that is cut off loses this right before it learns of its successor. */
  mayAct(sink: string): boolean {
    return this.#hub.topics.partition(CURSOR_TOPIC, this.#table.partitionOf(sink))?.isLeader === true;
  }

  /** Confirms that no other node had taken the sink over when the call was made. */
  confirm(sink: string): Promise<boolean> {
    return this.#table.confirm(this.#table.partitionOf(sink));
  }

  patternsOf(sink: string): readonly string[] {
    return (this.#entriesOf(sink)?.get(sink) as { topics: string[] } | undefined)?.topics ?? [];
  }

  /** Undefined unless the sink is paused. */
  pausedAtMs(sink: string): number | undefined {
    return (this.#entriesOf(sink)?.get(PAUSE_PREFIX + sink) as { sinceMs: number } | undefined)?.sinceMs;
  }

  /** Throws if the write fails. */
  async setPaused(sink: string, isPaused: boolean): Promise<void> {
    if (isPaused === (this.pausedAtMs(sink) !== undefined)) return;
    const pause = isPaused ? { sinceMs: this.#hub.clock.now() } : null;
    await this.#write(sink, [stateRecord(PAUSE_PREFIX + sink, pause)]);
  }

  cursorOf(sink: string, partition: CursorChange[0]): Cursor | undefined {
    return this.#entriesOf(sink)?.get(cursorKey(sink, partition)) as Cursor | undefined;
  }

  hasUsed(sink: string, location: string): boolean {
    return this.partitionsOf(sink).some((partition) => this.cursorOf(sink, partition)!.location === location);
  }

  /** In ascending order. */
  givenUpOf(sink: string, partition: CursorChange[0]): GivenUpRuns {
    return [...this.#pagesOf(sink, partition).values()].flat().sort(([left], [right]) => left - right);
  }

  /** The partitions that have a cursor, including those of deleted topics. */
  partitionsOf(sink: string): CursorChange[0][] {
    return [...(this.#entriesOf(sink)?.keys() ?? [])].flatMap((key) => {
      const [name, topicId, partition] = key.split('/');
      return name === sink && topicId !== undefined ? [{ topicId, partition: Number(partition) }] : [];
    });
  }

  /** Commits the changes in order, and then the patterns. A null cursor is deleted. Throws if a write fails. */
  async write(sink: string, changes: readonly CursorChange[], patterns?: readonly string[]): Promise<void> {
    // The losses of a deleted topic replace its cursor.
    if (changes.some(([, cursor]) => cursor === null)) await this.#hub.losses.store();
    const records = changes.flatMap(([partition, cursor, pages]) => {
      const key = cursorKey(sink, partition);
      const changedPages = cursor === null ? this.#pagesOf(sink, partition) : (pages ?? []);
      // A record is remembered before the cursor passes it.
      return [
        ...Array.from(changedPages, ([page, runs]) =>
          stateRecord(`${PAGE_PREFIX}${key}/${page}`, cursor === null || runs.length === 0 ? null : runs),
        ),
        stateRecord(key, cursor),
      ];
    });
    if (patterns !== undefined) records.push(stateRecord(sink, { topics: patterns }));
    await this.#write(sink, records);
  }

  /** Deletes the patterns, the pause and all cursors of a sink. Returns false if it has none. Throws if a write fails. */
  async delete(sink: string): Promise<boolean> {
    const changes = this.partitionsOf(sink).map((partition): CursorChange => [partition, null]);
    if (changes.length === 0 && !this.#entriesOf(sink)?.has(sink)) return false;
    // The patterns go first: with them, a missing cursor would mean offset 0, whatever `from` says.
    await this.#write(sink, [stateRecord(sink, null), stateRecord(PAUSE_PREFIX + sink, null)]);
    await this.write(sink, changes);
    return true;
  }

  async #write(sink: string, records: readonly StateRecord[]): Promise<void> {
    const epoch = this.epochOf(sink);
    for (const batch of inBatches(records, WRITE_BYTES_MAX)) {
      const rejection =
        epoch === this.epochOf(sink)
          ? await this.#table.write(this.#table.partitionOf(sink), batch)
          : { message: 'the sink has changed its owner' };
      if (rejection !== undefined) throw new Error(`The cursors cannot be stored: ${rejection.message}`);
    }
  }

  #pagesOf(sink: string, partition: CursorChange[0]): Pages {
    return (
      (this.#entriesOf(sink)?.get(PAGE_PREFIX + cursorKey(sink, partition)) as Pages | undefined) ?? new Map()
    );
  }

  #entriesOf(sink: string): ReadonlyMap<string, unknown> | undefined {
    return this.#values.get(this.#table.partitionOf(sink));
  }
}

function applyRecord(entries: Map<string, unknown>, key: string, value: unknown): void {
  if (!key.startsWith(PAGE_PREFIX)) {
    setOrDelete(entries, key, value);
    return;
  }
  const at = key.lastIndexOf('/');
  const pages = (entries.get(key.slice(0, at)) as Pages | undefined) ?? new Map();
  setOrDelete(pages, Number(key.slice(at + 1)), value);
  setOrDelete(entries, key.slice(0, at), pages.size > 0 ? pages : undefined);
}

function setOrDelete<Key>(map: Map<Key, unknown>, key: Key, value: unknown): void {
  if (value === undefined) map.delete(key);
  else map.set(key, value);
}

function cursorKey(sink: string, { topicId, partition }: CursorChange[0]): string {
  return `${sink}/${topicId}/${partition}`;
}

function stateRecord(key: string, value: object | null): StateRecord {
  return { key: Buffer.from(key), value: value && Buffer.from(JSON.stringify(value)) };
}
