// Point-in-time views of the retained messages. A subscription receives the values as of its SUBSCRIBE and then the
// later updates from the log, so it neither misses a busy topic nor sees an older value after a newer one.
import type { RetainedEntry, RetainedTopic, SourcePartition } from './topic-index.ts';

/** When this many replaced entries are kept, all are dropped, and open snapshots omit their topics. */
const REPLACED_ENTRIES_MAX = 100_000;
/** The same limit for the messages that replaced entries hold, because they were never written to the table. */
const REPLACED_BYTES_MAX = 16 * 1024 * 1024;

export interface RetainedSnapshot {
  /** Resolves when the index has every message of the snapshot. Undefined if it had them from the start. */
  readonly ready: Promise<unknown> | undefined;
  /** Returns the topic's state in this snapshot; undefined if it had no message or has been cleared since. */
  stateOf(topic: RetainedTopic): RetainedTopic | undefined;
  /** Whether the snapshot omits every message of a partition of the table, because it is unavailable. */
  isWithheld(statePartition: number): boolean;
  /** Releases replaced entries. The snapshot then contains only unchanged topics. Idempotent. */
  close(): void;
}

/** Records that are readable in the log but not yet indexed. */
export interface IndexBacklog {
  readonly endOffsets: Pick<ReadonlyMap<SourcePartition, number>, 'get'>;
  readonly indexed: Promise<unknown> | undefined;
  /** Entries after this version of the index count only if they are below `endOffsets`. Defaults to the current one. */
  readonly version?: number | undefined;
  isWithheld?(statePartition: number): boolean;
  /** Sources whose acknowledged messages the index may lack. Their entries are omitted. */
  readonly staleSources?: ReadonlySet<SourcePartition>;
  /** Whether an entry that has been replaced may have been outdated already when the snapshot was opened. */
  mayBeStale?(entry: RetainedEntry): boolean;
}

interface ReplacedState extends RetainedTopic {
  /** The topic's next state, without its message, if that was not kept. */
  omittedNext?: RetainedTopic;
}

export class RetainedSnapshots {
  readonly #index: { readonly version: number };
  /** Earlier states of each topic, oldest first. */
  readonly #replaced = new Map<RetainedTopic, ReplacedState[]>();
  #replacedCount = 0;
  #replacedBytes = 0;
  #openCount = 0;
  #unreadyCount = 0;
  /** No ready snapshot contains an entry above this version. */
  #versionMax = 0;

  constructor(index: { readonly version: number }) {
    this.#index = index;
  }

  open(backlog?: IndexBacklog): RetainedSnapshot {
    const openedAtVersion = backlog?.version ?? this.#index.version;
    this.#versionMax = this.#index.version;
    this.#openCount++;
    let isOpen = true;
    const isWithheld = (statePartition: number) => backlog?.isWithheld?.(statePartition) === true;
    const contains = ({ entry, version }: RetainedTopic) =>
      entry !== undefined &&
      !isWithheld(entry.statePartition) &&
      !backlog?.staleSources?.has(entry.source) &&
      (version <= openedAtVersion || entry.sourceOffset < (backlog?.endOffsets.get(entry.source) ?? 0));
    return {
      ready: backlog?.indexed && this.#awaitBacklog(backlog),
      stateOf: (topic) => {
        if (contains(topic)) return topic;
        if (!isOpen || topic.entry === undefined) return undefined;
        const kept = this.#replaced
          .get(topic)
          ?.findLast((state) => contains(state) && !backlog?.mayBeStale?.(state.entry!));
        // A snapshot that opens behind the index can need a state that was not kept. An older one is no substitute.
        return kept?.omittedNext && contains(kept.omittedNext) ? undefined : kept;
      },
      isWithheld,
      close: () => {
        if (isOpen && --this.#openCount === 0) this.#dropReplaced();
        isOpen = false;
      },
    };
  }

  /** Must be called before a topic's entry is replaced. */
  beforeReplace(topic: RetainedTopic): void {
    if (this.#openCount === 0) return;
    if (this.#unreadyCount === 0 && topic.version > this.#versionMax) {
      const last = this.#replaced.get(topic)?.at(-1);
      if (last !== undefined)
        last.omittedNext ??= { entry: { ...topic.entry!, unwritten: undefined }, version: topic.version };
      return;
    }
    if (this.#replacedCount === REPLACED_ENTRIES_MAX || this.#replacedBytes > REPLACED_BYTES_MAX)
      this.#dropReplaced();
    const states = this.#replaced.getOrInsert(topic, []);
    states.push({ entry: topic.entry, version: topic.version });
    this.#replacedCount++;
    this.#replacedBytes += heldBytesOf(topic);
  }

  /** Must be called before a topic is cleared, so that its earlier values cannot reappear. */
  beforeClear(topic: RetainedTopic): void {
    for (const state of this.#replaced.get(topic) ?? []) {
      this.#replacedCount--;
      this.#replacedBytes -= heldBytesOf(state);
    }
    this.#replaced.delete(topic);
  }

  async #awaitBacklog({ indexed }: IndexBacklog): Promise<void> {
    this.#unreadyCount++;
    await indexed;
    this.#unreadyCount--;
    this.#versionMax = this.#index.version;
  }

  #dropReplaced(): void {
    this.#replaced.clear();
    this.#replacedCount = 0;
    this.#replacedBytes = 0;
  }
}

function heldBytesOf({ entry }: RetainedTopic): number {
  return entry?.unwritten === undefined ? 0 : entry.byteLength;
}
