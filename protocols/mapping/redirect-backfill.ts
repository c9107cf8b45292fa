// Adds the redirects that no writer has indexed: those of data without an index, and those of rebuilt metadata.
//
// The first start after an upgrade marks the existing topics as `unindexed`. Each is read once, when a scope or a query first needs it.
// No start offsets are added, so existing queues do not deliver these records.
import { CoalescedWork } from '../../storage/base/coalesced-work.ts';
import type { Hub, Partition, Timer, TopicView } from '../port/index.ts';
import { readRanges } from '../records/read-ranges.ts';
import { mappingOf } from './hub-mapping.ts';
import { RecordTopic } from './record-topic.ts';
import { ALL_TOPICS } from './redirects.ts';

const SEEN_LENGTH_MAX = 1024 * 1024;
const RETRY_MS = 60_000;

export class RedirectBackfill {
  readonly #hub: Hub;
  readonly #work = new CoalescedWork(() => this.#indexTopics());
  /** The offset to continue from. */
  readonly #offsets = new WeakMap<Partition, number>();
  #retry: Timer | undefined;
  #isClosed = false;

  constructor(hub: Hub) {
    this.#hub = hub;
    this.#listTopics();
  }

  /** Returns undefined if the index is complete. Otherwise resolves with whether it has become so. Never rejects. */
  run(): Promise<boolean> | undefined {
    this.#listTopics();
    return this.#pendingTopics().length === 0 ? undefined : this.#work.run();
  }

  /** Completes the index in the background, as soon as the cluster and the partitions allow it. */
  start(): void {
    if (this.#retry !== undefined || this.#isClosed) return;
    this.#retry = this.#hub.clock.setTimer(RETRY_MS, () => {
      this.#retry = undefined;
      if (!this.#isListed || this.#pendingTopics().length > 0) this.start();
    });
    queueMicrotask(() => void this.run());
  }

  close(): void {
    this.#retry?.cancel();
    this.#isClosed = true;
  }

  /** Whether the topics that need a search have been marked. */
  get #isListed(): boolean {
    return mappingOf(this.#hub).redirects.hasMark(ALL_TOPICS, 'listed');
  }

  #listTopics(): void {
    const { topics } = this.#hub;
    if (this.#isListed) return;
    const { redirects } = mappingOf(this.#hub);
    const isEmpty = (log: Partition) => log.isLeader && log.openError === undefined && log.logEndOffset === 0;
    for (const { topicId, internal, partitions } of topics.list())
      if (!internal && !partitions.every(isEmpty)) redirects.addMark(topicId, 'unindexed');
    redirects.addMark(ALL_TOPICS, 'listed');
  }

  #pendingTopics(): TopicView[] {
    const { redirects } = mappingOf(this.#hub);
    return this.#hub.topics
      .list()
      .filter(({ topicId, internal }) => !internal && (!this.#isListed || redirects.isUnindexed(topicId)));
  }

  async #indexTopics(): Promise<boolean> {
    const isFinal = this.#isListed;
    let isComplete = true;
    for (const { name, topicId, partitions } of this.#pendingTopics()) {
      try {
        const ends = partitions.map(({ highWatermark }) => highWatermark);
        for (const log of partitions) await this.#indexPartition(log);
        // An open transaction hides records, which a later call reads.
        const isRead = partitions.every((log, index) => this.#offsets.get(log)! >= ends[index]!);
        if (isFinal && isRead) mappingOf(this.#hub).redirects.addMark(topicId, 'indexed');
      } catch (error) {
        if (this.#isClosed) return false;
        if (this.#hub.topics.getById(topicId) === undefined) continue;
        this.#hub.log.warn('mapping-redirects-not-indexed', { topic: name, reason: String(error) });
        isComplete = false;
      }
    }
    return isComplete;
  }

  async #indexPartition(log: Partition): Promise<void> {
    const { topic, topicId, partition, lastStableOffset } = log;
    if (!log.hasKnownEnd || log.openError !== undefined) throw new Error(`partition ${partition} is offline`);
    const mapping = mappingOf(this.#hub);
    const { mappings, redirects } = mapping;
    const name = mapping.nameOf(topic, partition);
    const record = new RecordTopic(mappings);
    const cursor = this.#hub.cursor();
    const seen = new Set<string>();
    let seenLength = 0;
    for await (const range of readRanges(log, this.#offsets.get(log) ?? 0, lastStableOffset)) {
      if (this.#isClosed) throw new Error('the node is shutting down');
      for (cursor.reset(range); cursor.nextBatch();)
        while (cursor.nextRecord()) {
          const { text, copy } = record.read(cursor, name);
          if (copy !== undefined) void redirects.add(topicId, 'copy', copy === 'followed' ? text : '#');
          if (copy === 'followed' || seen.has(text)) continue;
          seenLength += text.length;
          if (seenLength < SEEN_LENGTH_MAX) seen.add(text);
          if (!mappings.belongsTo(text, topic) && !mappings.isClientEvent(text))
            void redirects.add(topicId, 'record', text);
        }
      this.#offsets.set(log, range.nextOffset);
    }
    this.#offsets.set(log, lastStableOffset);
  }
}
