// Writes a queue's dead letters (KIP-1191). A record stays pending until its dead letter is
// durable, so a crash can repeat a dead letter but not lose one.

import type { Partition, RecordCursor, TopicView, ValueHeader } from '../../../protocols/port/index.ts';
import { isPrivateAttribute } from '../../../protocols/records/private-attributes.ts';
import { storedBytes } from '../../../protocols/writes/plain-record.ts';
import { chargeStored, type Payer, quotaDebtMs } from '../../../protocols/writes/quota.ts';
import { prepareSideCopy, type SideCopy, type SideCopyRequest } from '../../../protocols/writes/side-copy.ts';
import { closedTopic, HEADERS_MAX } from '../../../protocols/writes/topic-rules.ts';
import { checkSource, payerOf } from './dead-letter-access.ts';
import type { PendingRecord } from './lane.ts';
import { visitCommitted } from './log-reads.ts';
import type { Queue } from './queue.ts';
import type { QueuePartition } from './queue-partition.ts';

export const HEADER_PREFIX = '__dlq.errors.';
export const ENABLING_CONFIG = 'errors.deadletterqueue.group.enable';
const MESSAGES = {
  rejected: 'Offset rejected by client.',
  exhausted: 'Offset delivery count exceeded the threshold.',
} as const;
/** Limit on the memory of the dead letters that are written together. */
const ROUND_BYTES_MAX = 4 * 1024 * 1024;
/** Approximate memory of a decoded header, apart from its name and value. */
const HEADER_MEMORY_BYTES = 256;

type Content = Pick<SideCopyRequest, 'content' | 'hasTooManyHeaders'>;

const NO_CONTENT: Content = { content: undefined };

interface Round {
  readonly letters: { readonly record: PendingRecord; readonly copy: SideCopy }[];
  /** Why some record has no letter. */
  failure: string | undefined;
}

export class DeadLetters {
  /** Why the last attempt failed, if it did. */
  failure: string | undefined;
  readonly #queue: Queue;
  readonly #due = new Set<QueuePartition>();
  #isWriting = false;
  /** The last round ended because its payer is over a quota. */
  #isThrottled = false;
  /** The monotonic time at which the debt that the next letter waits for is repaid. */
  #turnAtMs = Number.POSITIVE_INFINITY;
  #hasWarnedUnchecked = false;
  /** The records that the topic's rules refuse. They are not read again until one of the inputs of the rules changes. */
  #refusals = { inputs: [] as readonly unknown[], reasons: new WeakMap<PendingRecord, string>() };

  constructor(queue: Queue) {
    this.#queue = queue;
  }

  /** Writes the partition's dead letters. After a failure or over a quota, they wait for {@link retry}. */
  write(partition: QueuePartition): void {
    if (partition.deliveries.dying().length === 0) return;
    this.#due.add(partition);
    if (this.failure === undefined && !this.#isThrottled) this.retry();
  }

  retry(): void {
    if (this.#isWriting || this.#due.size === 0) return;
    this.#isWriting = true;
    void this.#writeDue().finally(() => {
      this.#isWriting = false;
    });
  }

  async #writeDue(): Promise<void> {
    const queue = this.#queue;
    const failed: QueuePartition[] = [];
    let failure: string | undefined;
    for (const partition of this.#due) {
      this.#due.delete(partition);
      if (!queue.serves(partition)) continue;
      this.#isThrottled = false;
      const reason = await this.#writeRound(partition).catch(String);
      failure ??= reason;
      if (reason !== undefined || this.#isThrottled) failed.push(partition);
      else if (partition.deliveries.dying().length > 0) this.#due.add(partition);
    }
    for (const partition of failed) this.#due.add(partition);
    if (failure !== undefined && failure !== this.failure && queue.state !== 'unloaded')
      queue.hub.log.warn('queue-dead-letter-failed', { queue: queue.name, reason: failure });
    this.failure = failure;
  }

  /** Returns the reason of a failure. */
  async #writeRound(partition: QueuePartition): Promise<string | undefined> {
    const queue = this.#queue;
    const records = partition.deliveries.dying();
    const source = partition.log;
    if (source === undefined) return 'the topic of the records is unknown';
    // A record that a failover would deliver again must not have a dead letter.
    const unstored = await queue.flush();
    if (unstored !== undefined) return unstored.message;
    if (!queue.settings.hasDeadLetters) return this.#finish(partition, records, 'discarded');
    const topic = this.#topic();
    if (typeof topic === 'string') return topic;
    const denial = checkSource(queue, source.topic);
    if (denial !== undefined) return denial;
    this.#warnIfUnchecked(topic);
    const { letters, failure } = await this.#prepareRound(source, topic, records);
    const target = topic.partitions[source.partition % topic.partitions.length]!;
    const results = await Promise.all(letters.map(({ copy }) => copy.append(target)));
    const written = letters
      .filter((_letter, at) => results[at]!.refused === undefined)
      .map(({ record }) => record);
    const finishFailure = await this.#finish(partition, written, 'deadLettered');
    return results.find((result) => result.refused !== undefined)?.message ?? finishFailure ?? failure;
  }

  /** A record that the topic refuses does not hold back the others. */
  async #prepareRound(
    source: Partition,
    topic: TopicView,
    records: readonly PendingRecord[],
  ): Promise<Round> {
    const queue = this.#queue;
    // The caller has checked these settings. They can change during a read.
    const { hub, settings, definition } = queue;
    const payer = payerOf(queue);
    const refusals = this.#refusalsFor([topic, settings, hub.access.version]);
    const round: Round = { letters: [], failure: undefined };
    let bytes = 0;
    for (const record of records) {
      if (!refusals.has(record)) {
        if (bytes >= ROUND_BYTES_MAX) break;
        this.#isThrottled = !this.#takeTurn(payer);
        if (this.#isThrottled) break;
        const content = settings.copiesDeadRecords ? await this.#copy(source, record.offset) : NO_CONTENT;
        if (typeof content === 'string') return { ...round, failure: content };
        const copy = prepareSideCopy(hub, topic, {
          needsFlush: true,
          ...content,
          principal: definition.deadLetterPrincipal,
          headerPrefix: HEADER_PREFIX,
          reasons: this.#reasons(source, record),
        });
        if (copy.refused !== undefined) refusals.set(record, copy.message);
        else {
          round.letters.push({ record, copy });
          chargeStored(hub.quotas, payer, storedBytes(copy.record), 1);
          bytes += storedBytes(copy.record) + HEADER_MEMORY_BYTES * copy.record.headers.length;
        }
      }
      round.failure ??= refusals.get(record);
    }
    return round;
  }

  /** A letter waits only for the debt that preceded it, because throttled publishers keep their user in debt. */
  #takeTurn(payer: Payer): boolean {
    const { clock, quotas } = this.#queue.hub;
    const nowMs = clock.monotonic();
    const turnAtMs = Math.min(this.#turnAtMs, nowMs + quotaDebtMs(quotas, payer));
    const isDue = turnAtMs <= nowMs;
    this.#turnAtMs = isDue ? Number.POSITIVE_INFINITY : turnAtMs;
    return isDue;
  }

  #warnIfUnchecked(topic: TopicView): void {
    const { hub, name, definition } = this.#queue;
    if (this.#hasWarnedUnchecked || !hub.access.enforced || definition.deadLetterPrincipal !== undefined)
      return;
    this.#hasWarnedUnchecked = true;
    hub.log.warn('queue-dead-letters-unchecked', { queue: name, topic: topic.name });
  }

  #refusalsFor(inputs: readonly unknown[]): WeakMap<PendingRecord, string> {
    if (inputs.some((input, at) => input !== this.#refusals.inputs[at]))
      this.#refusals = { inputs, reasons: new WeakMap() };
    return this.#refusals.reasons;
  }

  async #finish(
    partition: QueuePartition,
    records: readonly PendingRecord[],
    as: 'deadLettered' | 'discarded',
  ): Promise<string | undefined> {
    const queue = this.#queue;
    if (records.length === 0 || queue.state === 'unloaded') return undefined;
    for (const record of records) partition.deliveries.bury(record, as);
    queue.markChanged(partition);
    queue.offer(partition);
    return (await queue.flush())?.message;
  }

  #topic(): TopicView | string {
    const { hub, settings } = this.#queue;
    const name = settings.deadLetterTopic!;
    const topic = hub.topics.get(name);
    const closed = closedTopic(hub.settings, name, topic, 'side-copy');
    if (closed !== undefined) return closed.message;
    if (topic === undefined) return `topic "${name}" does not exist; create it with ${ENABLING_CONFIG}=true`;
    const enabling = hub.topics.describeConfig(name)?.find((entry) => entry.name === ENABLING_CONFIG);
    return enabling?.value.toLowerCase() === 'true'
      ? topic
      : `topic "${name}" must set ${ENABLING_CONFIG}=true`;
  }

  /** A record that retention, compaction or a truncation has removed gets a dead letter without content. */
  async #copy(source: Partition, offset: number): Promise<Content | string> {
    let content = NO_CONTENT;
    const end = await visitCommitted(this.#queue, source, { offset, maxBytes: 1 }, (record) => {
      if (record.offset === offset) content = copyContent(record);
      return record.offset === offset;
    });
    return typeof end === 'string' ? end : content;
  }

  #reasons(source: Partition, record: PendingRecord): SideCopyRequest['reasons'] {
    return {
      topic: source.topic,
      'topic.id': source.topicId,
      partition: source.partition,
      offset: record.offset,
      group: this.#queue.name,
      'delivery.count': record.deliveryCount,
      message: MESSAGES[record.cause!],
    };
  }
}

/** Public source attributes become headers, as they do for a Kafka consumer. */
function copyContent(record: RecordCursor): Content {
  const copy = (start: number, end: number) =>
    end < 0 ? null : Buffer.from(record.bytes.subarray(start, end));
  const field = (): ValueHeader => ({
    name: copy(record.nameStart, record.nameEnd)!,
    value: copy(record.itemStart, record.itemEnd),
  });
  const key = copy(record.keyStart, record.keyEnd);
  const headers: ValueHeader[] = [];
  if (record.headerCount > HEADERS_MAX)
    return { content: { key, value: null, headers }, hasTooManyHeaders: true };
  while (record.nextHeader()) headers.push(field());
  while (record.nextAttribute()) if (!isPrivateAttribute(record)) headers.push(field());
  return { content: { key, value: copy(record.valueStart, record.valueEnd), headers } };
}
