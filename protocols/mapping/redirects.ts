// The index of redirects: records whose MQTT topic the rules do not assign to the Kafka topic that holds them. Writers add
// the first level of such an MQTT topic, so that a reader of a filter need not search every Kafka topic.
import type { Hub, Partition, RecordCursor, TopicView } from '../port/index.ts';
import type { Pattern } from './pattern.ts';
import { type LocalFiles, type RedirectStore, RedirectWriter } from './redirect-writer.ts';
import { RoutingHeaders } from './routing-headers.ts';

/** Followed by `<topic ID>/` and an entry. An entry is only ever added or deleted, so nodes cannot conflict. */
export const REDIRECTS_PREFIX = 'mapping/redirect/';

/** A `copy` is a redirect only while `mqtt.copied_headers` is "follow". */
export type RedirectKind = 'record' | 'copy';

/** A topic with more entries counts as holding every level. */
const ENTRIES_PER_TOPIC_MAX = 32;
const EVERY_LEVEL = '#';
/** Longer levels share the entry of their prefix. */
const LEVEL_LENGTH_MAX = 40;

/** Takes the place of a topic ID in the key of the mark `listed`. */
export const ALL_TOPICS = 'all';
/** Entries that track the indexing of older records; see redirect-backfill.ts. */
export type BackfillMark = 'listed' | 'unindexed' | 'indexed';

/** Whether the key is a mark that ends the search for unindexed records. */
export const isCompletionMark = (key: string): boolean =>
  key.startsWith(REDIRECTS_PREFIX) && (key.endsWith('/listed') || key.endsWith('/indexed'));

/** The entry `from:<partition>:<offset>`. All others are marks or `<kind>:<level>`. */
const START_ENTRY = /^from:(\d+):(\d+)$/;

/** Where a record is being written. */
export interface WritePosition {
  readonly partition: Partition;
  /** At most the record's offset. */
  readonly offset: number;
}

interface Start {
  /** Several nodes can each store one. The lowest counts. */
  readonly offsets: Set<number>;
  storing: Promise<void> | undefined;
}

type Host = Pick<Hub, 'topics' | 'clock' | 'log'>;

export class Redirects {
  /** Increases with each new level or mark. */
  version = 0;
  /** Set in a cluster. Sends a new entry to the other nodes, and never rejects. */
  announce: ((topicId: string, entry: string) => Promise<unknown>) | undefined;
  readonly #host: Host;
  readonly #writer: RedirectWriter;
  readonly #onAdded: () => void;
  /** By topic ID and entry, with the wait for the entry's first write while that lasts. */
  readonly #entries = new Map<string, Map<string, Promise<void> | undefined>>();
  /** By topic ID and partition. */
  readonly #starts = new Map<string, Map<number, Start>>();

  constructor(host: Host, store: RedirectStore, onAdded: () => void) {
    this.#host = host;
    this.#writer = new RedirectWriter(host, store);
    this.#onAdded = onAdded;
    host.topics.onChange(({ kind, topic }) => {
      if (kind === 'deleted') this.#forget(topic);
    });
  }

  /** Adopts stored entries, which in a cluster include those of other nodes. Ignores all other keys. */
  load(stored: readonly { readonly key: string; readonly value: unknown }[]): void {
    let hasAdded = false;
    for (const { key, value } of stored) {
      if (value === undefined || !key.startsWith(REDIRECTS_PREFIX)) continue;
      const separator = key.lastIndexOf('/');
      const topicId = key.slice(REDIRECTS_PREFIX.length, separator);
      const entry = key.slice(separator + 1);
      const [, partition, offset] = START_ENTRY.exec(entry) ?? [];
      if (offset !== undefined) {
        const { offsets } = this.#startOf(topicId, Number(partition));
        hasAdded ||= offsets.size === 0;
        offsets.add(Number(offset));
        continue;
      }
      const entries = this.#entriesOf(topicId);
      if (entries.has(entry)) continue;
      entries.set(entry, undefined);
      hasAdded = true;
      this.version++;
    }
    if (hasAdded) this.#onAdded();
  }

  /** Adds the entries that the store lacked when this node last stopped. Call before any write. */
  async recover(files: LocalFiles): Promise<void> {
    this.load((await this.#writer.recover(files)).map((key) => ({ key, value: true })));
  }

  /** Adds another node's entry. It is stored from here too, because that node may have lost etcd. */
  adopt(topicId: string, entry: string): void {
    if (this.#addInBackground(topicId, entry)) this.#onAdded();
  }

  /** Returns a promise, which never rejects, while the entry is being stored. @param mqttTopic or `#` for any */
  add(topicId: string, kind: RedirectKind, mqttTopic: string): Promise<void> | undefined {
    const topic = this.#host.topics.getById(topicId);
    if (topic === undefined) return undefined;
    const entries = this.#entriesOf(topicId);
    const entry = entryToAdd(entries, kind, mqttTopic);
    if (entries.has(entry)) return entries.get(entry);
    const written = this.#writer.put(keyOf(topicId, entry), topic.name);
    const stored = Promise.all([written, this.announce?.(topicId, entry)]).then(() => {
      entries.set(entry, undefined);
    });
    entries.set(entry, stored);
    this.version++;
    // The caller can be inside an append, and a listener may append too.
    queueMicrotask(this.#onAdded);
    return stored;
  }

  /** Like {@link add}, and notes where the partition's indexed redirects start. */
  addAt(
    { partition: log, offset }: WritePosition,
    kind: RedirectKind,
    mqttTopic: string,
  ): Promise<void> | undefined {
    if (log.deleted) return undefined;
    const { topic, topicId, partition } = log;
    const start = this.#startOf(topicId, partition);
    // A truncated log reuses offsets. Only its leader can tell that from a stale position.
    if (start.offsets.size === 0 || (offset < Math.min(...start.offsets) && log.isEpochCommitted)) {
      start.offsets.add(offset);
      start.storing = this.#writer.put(startKeyOf(topicId, partition, offset), topic).then(() => {
        start.storing = undefined;
      });
      queueMicrotask(this.#onAdded);
    }
    const added = this.add(topicId, kind, mqttTopic);
    return start.storing?.then(() => added) ?? added;
  }

  /** No indexed redirect of the partition precedes this offset. Undefined if it has none. */
  startOffset({ topicId, partition }: Partition): number | undefined {
    const start = this.#starts.get(topicId)?.get(partition);
    return start && Math.min(...start.offsets);
  }

  /** Whether the topic may hold a redirect of this kind that matches the filter. */
  mayMatch(topicId: string, kind: RedirectKind, { levels: [first] }: Pattern): boolean {
    const entries = this.#entries.get(topicId);
    if (entries === undefined) return false;
    if (first?.kind !== 'literal') return [...entries.keys()].some((entry) => entry.startsWith(kind));
    return entries.has(entryOf(kind, first.text)) || entries.has(entryOf(kind, EVERY_LEVEL));
  }

  /** Includes every topic that has a redirect or a mark. */
  topicIds(): Iterable<string> {
    return this.#entries.keys();
  }

  /** Whether the topic holds a redirect of either kind. */
  hasAny(topicId: string): boolean {
    return [...(this.#entries.get(topicId)?.keys() ?? [])].some((entry) => entry.includes(':'));
  }

  /** Whether the topic's older records have yet to be searched for redirects. */
  isUnindexed(topicId: string): boolean {
    return this.hasMark(topicId, 'unindexed') && !this.hasMark(topicId, 'indexed');
  }

  hasMark(topicId: string, mark: BackfillMark): boolean {
    return this.#entries.get(topicId)?.has(mark) === true;
  }

  /** Entries are stored in order, so a stored mark implies those that were added before it. */
  addMark(topicId: string, mark: BackfillMark): void {
    this.#addInBackground(topicId, mark);
  }

  close(): void {
    this.#writer.close();
  }

  /** Returns whether the entry is new. */
  #addInBackground(topicId: string, entry: string): boolean {
    const entries = this.#entriesOf(topicId);
    if (entries.has(entry)) return false;
    entries.set(entry, undefined);
    this.version++;
    this.#writer.putInBackground(keyOf(topicId, entry), this.#host.topics.getById(topicId)?.name ?? topicId);
    return true;
  }

  #startOf(topicId: string, partition: number): Start {
    if (!this.#starts.has(topicId)) this.#starts.set(topicId, new Map());
    const starts = this.#starts.get(topicId)!;
    if (!starts.has(partition)) starts.set(partition, { offsets: new Set(), storing: undefined });
    return starts.get(partition)!;
  }

  #entriesOf(topicId: string): Map<string, Promise<void> | undefined> {
    if (!this.#entries.has(topicId)) this.#entries.set(topicId, new Map());
    return this.#entries.get(topicId)!;
  }

  /** An entry that a failure leaves behind has no effect, because topic IDs are never reused. */
  #forget({ topicId, name }: TopicView): void {
    for (const entry of this.#entries.get(topicId)?.keys() ?? [])
      this.#writer.delete(keyOf(topicId, entry), name);
    this.#entries.delete(topicId);
    for (const [partition, { offsets }] of this.#starts.get(topicId) ?? [])
      for (const offset of offsets) this.#writer.delete(startKeyOf(topicId, partition, offset), name);
    this.#starts.delete(topicId);
  }
}

/** Builds the index of a topic that is written without a hub. The rules are unknown, so every topic header counts. */
export class ImportedRedirects {
  readonly #topicId: string;
  readonly #headers = new RoutingHeaders();
  readonly #entries = new Set<string>();
  /** By partition. */
  readonly #startOffsets = new Map<number, number>();

  constructor(topicId: string) {
    this.#topicId = topicId;
  }

  /** Each partition's records must be added in order. */
  add(partition: number, record: RecordCursor): void {
    const { topicStart, topicEnd, looksCopied } = this.#headers.read(record);
    if (topicEnd < 0) return;
    const mqttTopic = record.bytes.toString('utf8', topicStart, topicEnd);
    this.#entries.add(entryToAdd(this.#entries, looksCopied ? 'copy' : 'record', mqttTopic));
    if (!this.#startOffsets.has(partition)) this.#startOffsets.set(partition, record.offset);
  }

  /** The MetaStore keys to set to `true`. */
  keys(): string[] {
    return [
      ...Array.from(this.#entries, (entry) => keyOf(this.#topicId, entry)),
      ...Array.from(this.#startOffsets, ([partition, offset]) =>
        startKeyOf(this.#topicId, partition, offset),
      ),
    ];
  }
}

function entryToAdd(
  entries: Pick<ReadonlySet<string>, 'has' | 'size'>,
  kind: RedirectKind,
  mqttTopic: string,
): string {
  const levelEnd = mqttTopic.indexOf('/');
  const entry = entryOf(kind, levelEnd < 0 ? mqttTopic : mqttTopic.slice(0, levelEnd));
  return entries.has(entry) || entries.size < ENTRIES_PER_TOPIC_MAX ? entry : entryOf(kind, EVERY_LEVEL);
}

const keyOf = (topicId: string, entry: string): string => `${REDIRECTS_PREFIX}${topicId}/${entry}`;

const startKeyOf = (topicId: string, partition: number, offset: number): string =>
  keyOf(topicId, `from:${partition}:${offset}`);

/** Surrogates are replaced, because half of a pair cannot be encoded. */
const entryOf = (kind: RedirectKind, level: string): string =>
  `${kind}:${encodeURIComponent(level.slice(0, LEVEL_LENGTH_MAX).replace(/[\ud800-\udfff]/g, '_'))}`;
