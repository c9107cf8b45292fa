// A partition as the last-value index sees it.

import { KeyMemo } from '../../../mapping/key-memo.ts';
import type { Mappings } from '../../../mapping/mappings.ts';
import type { KafkaTopicName } from '../../../mapping/reverse-mapping.ts';
import type { Partition } from '../../../port/index.ts';

/** A source is replaced, under a new ID, when its partition must be indexed again. */
export class Source {
  readonly id: number;
  readonly partition: Partition;
  readonly name: KafkaTopicName;
  /** Must be cleared when one of the source's rows is removed. */
  readonly rowsByKey: KeyMemo;
  /** The next offset to index. */
  position = 0;
  /** The leader epoch of the batch before `position`, by which a truncation is detected. */
  batchEpoch = -1;
  /** The partition's leader epoch when the indexed records were last known to be in the log. */
  verifiedEpoch = -1;
  /** The offset after the last record for which the index had no room. */
  omittedEnd = 0;
  /** Tombstones below this offset hide no record that has yet to be indexed. */
  settledEnd = 0;
  /** The partition's `compactionCount` when the source was created. */
  readonly compactionCount: number;

  constructor(id: number, partition: Partition, mappings: Mappings) {
    this.id = id;
    this.partition = partition;
    this.name = mappings.createTopicName(partition.topic, partition);
    this.rowsByKey = new KeyMemo(mappings, this.name);
    this.compactionCount = partition.compactionCount;
  }

  get nextOffset(): number {
    return Math.max(this.position, this.partition.logStartOffset);
  }

  get hasOmissions(): boolean {
    return this.omittedEnd > this.partition.logStartOffset;
  }

  get isVerified(): boolean {
    const { leaderEpoch, logEndOffset } = this.partition;
    return this.position === 0 || (this.verifiedEpoch === leaderEpoch && this.position <= logEndOffset);
  }
}
