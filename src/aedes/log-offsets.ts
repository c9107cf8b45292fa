// The offset of each partition up to which a broker has queued the records of other writers.
import type { Hub, Partition, StateRecord, TopicView } from '../../protocols/port/index.ts';
import type { AedesState } from './aedes-state.ts';
import { encodeOffset, offsetKey } from './state-records.ts';

/** A restart skips records that carry no message, so this only bounds how many it reads again. */
const UNSAVED_RECORDS_MAX = 10_000;
/** The entry whose presence shows that the broker has run before. */
const STARTED = '';

const idOf = (topic: TopicView, { partition }: Partition): string => `${topic.topicId}/${partition}`;

export class LogOffsets {
  readonly #hub: Hub;
  readonly #state: AedesState;
  /** Null deletes an entry. */
  readonly #unsaved = new Map<string, number | null>();
  /** Each write follows the previous one. */
  #lastWrite: Promise<void> = Promise.resolve();
  #isWriteQueued = false;

  /** The first start begins at the end of every log. Later, a partition without an offset is new. */
  constructor(hub: Hub, state: AedesState) {
    this.#hub = hub;
    this.#state = state;
    const isFirstStart = !state.offsets.has(STARTED);
    const obsolete = new Set(state.offsets.keys());
    for (const topic of hub.topics.list()) {
      if (topic.internal) continue;
      for (const partition of topic.partitions) {
        const id = idOf(topic, partition);
        obsolete.delete(id);
        if (isFirstStart && partition.lastStableOffset > 0) this.#unsaved.set(id, partition.lastStableOffset);
      }
    }
    for (const id of obsolete) if (id !== STARTED) this.#unsaved.set(id, null);
    if (isFirstStart) this.#unsaved.set(STARTED, 0);
  }

  get(topic: TopicView, partition: Partition): number {
    const id = idOf(topic, partition);
    return this.#unsaved.get(id) ?? this.#state.offsets.get(id) ?? 0;
  }

  /** @param followsMessage whether a restart would repeat a message without this offset */
  advance(topic: TopicView, partition: Partition, offset: number, followsMessage: boolean): void {
    if (offset === this.get(topic, partition)) return;
    const id = idOf(topic, partition);
    this.#unsaved.set(id, offset);
    if (followsMessage || offset - (this.#state.offsets.get(id) ?? 0) >= UNSAVED_RECORDS_MAX)
      void this.save();
  }

  /** Never rejects. Offsets whose write fails are included in the next one. */
  save(): Promise<void> {
    if (!this.#isWriteQueued) this.#lastWrite = this.#lastWrite.then(() => this.#write());
    this.#isWriteQueued = true;
    return this.#lastWrite;
  }

  async #write(): Promise<void> {
    this.#isWriteQueued = false;
    const entries = [...this.#unsaved];
    if (entries.length === 0) return;
    const records = entries.map(
      ([id, offset]): StateRecord => ({
        key: offsetKey(id),
        value: offset === null ? null : encodeOffset(offset),
      }),
    );
    try {
      // One batch, so that the offsets of the first start are stored together with its entry.
      await this.#state.write(STARTED, records);
      for (const [id, offset] of entries) if (this.#unsaved.get(id) === offset) this.#unsaved.delete(id);
    } catch (error) {
      this.#hub.log.error('aedes-offsets-unsaved', { error });
    }
  }
}
