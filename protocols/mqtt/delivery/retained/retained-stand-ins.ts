// Offers the retained messages to the last values, in place of records that have left the log.
import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import type { Scope } from '../../../mapping/scopes.ts';
import type { Hub, LastValue, Partition } from '../../../port/index.ts';
import type { RecordPosition, RetainedValue, RetainedValues } from '../last/retained-values.ts';
import type { RetainedMessages } from './retained-messages.ts';
import { encodeSuperseded, encodeTopic, supersededKey } from './retained-record.ts';
import { hasExpired } from './topic-index.ts';

const STEPS_PER_CHECK = 256;

export class RetainedStandIns implements RetainedValues {
  readonly #retained: RetainedMessages;
  readonly #hub: Hub;
  #isLoaded = false;
  #covered: { readonly filters: readonly string[]; readonly scope: Scope } | undefined;

  constructor(retained: RetainedMessages, hub: Hub) {
    this.#retained = retained;
    this.#hub = hub;
  }

  dependOn(partition: Partition): boolean {
    if (this.#retained.count === 0) return false;
    const filters = this.#retained.coveringFilters;
    if (this.#covered?.filters !== filters)
      this.#covered = { filters, scope: mappingOf(this.#hub).scopes.of(filters) };
    return this.#covered.scope.has(partition);
  }

  async confirmLoaded(): Promise<boolean> {
    this.#isLoaded ||= await this.#retained.confirmLoaded();
    return this.#isLoaded;
  }

  mayHave(topic: string): boolean {
    return !this.#isLoaded || this.#retained.find(topic) !== undefined;
  }

  standInOf(topic: string): LastValue | undefined {
    const entry = this.#retained.find(topic)?.entry;
    if (entry === undefined || this.#retained.isSuperseded(topic, entry)) return undefined;
    const { source, sourceOffset: offset, timestampMs, stamp, byteLength: valueBytes } = entry;
    const partition = this.#hub.topics.getById(source.topicId)?.partitions[source.partition];
    return partition && { topic, partition, offset, timestampMs, stamp, valueBytes };
  }

  async markSuperseded(messages: readonly LastValue[]): Promise<void> {
    const failure = await this.#retained.store(
      messages.map(({ topic, offset, stamp }) => ({
        topic: supersededKey(topic),
        value: encodeSuperseded({ sourceOffset: offset, stamp }),
      })),
    );
    if (failure !== undefined) this.#hub.log.warn('mqtt-last-values-failed', { error: failure.message });
  }

  isCopyOf({ topic, partition, offset }: RecordPosition): boolean {
    const message = this.standInOf(topic);
    return message?.offset === offset && message.partition === partition;
  }

  async read(record: RecordPosition): Promise<RetainedValue | 'unavailable' | undefined> {
    if (record.partition.deleted || !this.isCopyOf(record)) return undefined;
    const topic = this.#retained.find(record.topic)!;
    const entry = topic.entry!;
    return this.#retained.read(topic).then(
      (stored) =>
        stored && {
          topic: encodeTopic(stored.topic),
          message: stored.message,
          origin: entry,
          expired: hasExpired(entry, this.#hub.clock),
        },
      () => 'unavailable' as const,
    );
  }

  async *withoutRecords(): AsyncGenerator<LastValue> {
    const retained = this.#retained;
    const walk = retained.walk('#', true);
    for (let yieldAtStep = STEPS_PER_CHECK; !walk.ended;) {
      const topic = walk.next(yieldAtStep - walk.steps);
      const message = topic && this.standInOf(retained.nameOf(topic));
      if (message !== undefined && message.offset < message.partition.logStartOffset) yield message;
      if (walk.steps < yieldAtStep) continue;
      await yieldIfDue('indexes');
      yieldAtStep = walk.steps + STEPS_PER_CHECK;
    }
  }
}
