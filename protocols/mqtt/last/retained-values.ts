// The retained messages as the last values see them. One stands in for its record once that has left the log.
import { yieldIfDue } from '../../../storage/base/scheduler.ts';
import type { LastValue, Topics } from '../../port/index.ts';
import type { RetainedMessages } from '../retained/retained-messages.ts';
import type { StoredMessage } from '../retained/retained-table.ts';
import type { RetainedEntry } from '../retained/topic-index.ts';

const STEPS_PER_CHECK = 256;

type RecordPosition = Pick<LastValue, 'topic' | 'partition' | 'offset'>;

export interface RetainedValue extends StoredMessage {
  readonly entry: RetainedEntry;
}

export class RetainedValues {
  readonly #retained: RetainedMessages;
  readonly #topics: Topics;
  #isLoaded = false;

  constructor(retained: RetainedMessages, topics: Topics) {
    this.#retained = retained;
    this.#topics = topics;
  }

  get isEmpty(): boolean {
    return this.#isLoaded && this.#retained.count === 0;
  }

  /** A node of a cluster loads the retained messages in the background. Resolves with whether it has them all. */
  async confirmLoaded(): Promise<boolean> {
    this.#isLoaded ||= await this.#retained.confirmLoaded();
    return this.#isLoaded;
  }

  /** True for every topic until {@link confirmLoaded} has succeeded. */
  mayHave(topic: string): boolean {
    return !this.#isLoaded || this.#retained.find(topic) !== undefined;
  }

  /** Whether the topic's retained message is the copy of this record. */
  isCopyOf({ topic, partition, offset }: RecordPosition): boolean {
    const entry = this.#retained.find(topic)?.entry;
    return (
      entry?.sourceOffset === offset &&
      entry.source.partition === partition.partition &&
      entry.source.topicId === partition.topicId
    );
  }

  /** Returns undefined unless the record's copy is retained. */
  async read(record: RecordPosition): Promise<RetainedValue | 'unavailable' | undefined> {
    if (record.partition.deleted || !this.isCopyOf(record)) return undefined;
    const topic = this.#retained.find(record.topic)!;
    const entry = topic.entry!;
    return this.#retained.read(topic).then(
      (stored) => stored && { ...stored, entry },
      () => 'unavailable' as const,
    );
  }

  /** The messages whose records precede the start of their log. `valueBytes` is an upper bound. */
  async *withoutRecords(): AsyncGenerator<LastValue & { readonly stamp: number }> {
    const retained = this.#retained;
    const walk = retained.walk('#', true);
    for (let yieldAtStep = STEPS_PER_CHECK; !walk.ended; ) {
      const topic = walk.next(yieldAtStep - walk.steps);
      if (topic?.entry !== undefined) {
        const { source, sourceOffset: offset, timestampMs, stamp, byteLength: valueBytes } = topic.entry;
        const partition = this.#topics.getById(source.topicId)?.partitions[source.partition];
        if (partition !== undefined && offset < partition.logStartOffset)
          yield { topic: retained.nameOf(topic), partition, offset, timestampMs, stamp, valueBytes };
      }
      if (walk.steps < yieldAtStep) continue;
      await yieldIfDue('indexes');
      yieldAtStep = walk.steps + STEPS_PER_CHECK;
    }
  }
}
