// Orders the changes of one MQTT topic by arrival stamp. Each partition has its own tailer, so an earlier record of one
// partition can reach the table after a later record of another.
import { SizedCache } from '../../../../storage/base/sized-cache.ts';
import { stringBytes } from '../../wire/limits/strings.ts';
import type { RetainedIndex } from './topic-index.ts';

/** Memory for the most recently cleared topics. Beyond it, a delayed earlier message can be retained. */
const CLEARED_BYTES_MAX = 4 * 1024 * 1024;
const CLEARED_ENTRY_BYTES = 160;

export interface StampedChange {
  readonly topic: string;
  /** The arrival stamp of the source record. A change without one, or with 0, is always applied. */
  readonly stamp?: number | undefined;
}

export class ChangeOrder {
  readonly #index: RetainedIndex;
  /** Each topic's last change, while it is being written. */
  readonly #writing = new Map<string, StampedChange>();
  readonly #clearedStamps = new SizedCache<number>(CLEARED_BYTES_MAX);

  constructor(index: RetainedIndex) {
    this.#index = index;
  }

  /** Whether the table has, or is writing, a change of the topic that arrived later. */
  isOutdated({ topic, stamp = 0 }: StampedChange): boolean {
    if (stamp === 0) return false;
    const latest = this.#writing.get(topic) ?? this.#index.find(topic)?.entry;
    return stamp < ((latest === undefined ? this.#clearedStamps.get(topic) : latest.stamp) ?? 0);
  }

  beginWrite(changes: readonly StampedChange[]): void {
    for (const change of changes) this.#writing.set(change.topic, change);
  }

  endWrite(changes: readonly StampedChange[]): void {
    for (const change of changes)
      if (this.#writing.get(change.topic) === change) this.#writing.delete(change.topic);
  }

  onCleared(topic: string, stamp: number): void {
    if (stamp === 0) this.#clearedStamps.delete(topic);
    else this.#clearedStamps.set(topic, stamp, CLEARED_ENTRY_BYTES + stringBytes(topic));
  }
}
