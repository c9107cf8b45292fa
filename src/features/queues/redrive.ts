// Makes given-up records pending again: first those that the queue remembers, then those of its dead letters.

import type { Partition, QueueError, QueueSelection, Redriven } from '../../../protocols/port/index.ts';
import { advance, type Letter, parseLetter, positionIn } from './dead-letter-reads.ts';
import { ENABLING_CONFIG } from './dead-letters.ts';
import { queueError, UNAVAILABLE } from './errors.ts';
import { findPresent, visitRecords } from './log-reads.ts';
import type { Queue } from './queue.ts';
import type { QueuePartition } from './queue-partition.ts';

const READ_BYTES = 1024 * 1024;
/** Limit on the reads of one request, since other queues can share the dead-letter topic. */
const READS_MAX = 64;
/** Limit on the dead letters that a queue remembers as redriven ahead of earlier ones. */
const PICKED_MAX = 1000;

const nameOf = (log: Pick<Partition, 'topic' | 'partition'> | undefined, offset: number): string =>
  `${log?.topic}/${log?.partition}/${offset}`;

export async function redrive(
  queue: Queue,
  countMax: number,
  only?: QueueSelection,
): Promise<Redriven | QueueError> {
  const run = new Redrive(queue, countMax, only);
  const failure = (await run.sendRemembered()) ?? (await run.sendDeadLetters());
  const unstored = await queue.flush();
  for (const partition of queue.partitions.values()) {
    if (unstored === undefined) partition.deliveries.givenUp.confirmRedrives();
    queue.offer(partition);
  }
  if (failure === undefined) return unstored ?? run.result;
  // The next call meets the failure again, and reports it.
  const { count, missing } = run.result;
  return unstored ?? (count + missing > 0 ? { count, missing, isComplete: false } : failure);
}

class Redrive {
  readonly result = { count: 0, missing: 0, isComplete: true };
  readonly #queue: Queue;
  readonly #countMax: number;
  /** A crash can repeat a dead letter, and a worker can finish its record before this call reads the repetition. */
  readonly #sent = new Set<string>();
  readonly #only: QueueSelection | undefined;
  readonly #named: ReadonlySet<string> | undefined;

  constructor(queue: Queue, countMax: number, only: QueueSelection | undefined) {
    this.#only = only;
    this.#named = only && new Set(only.records.map((record) => nameOf(record, record.offset)));
    this.#queue = queue;
    this.#countMax = countMax;
  }

  async sendRemembered(): Promise<QueueError | undefined> {
    const queue = this.#queue;
    let failure: QueueError | undefined;
    for (const partition of [...queue.partitions.values()]) {
      const { givenUp, lanes } = partition.deliveries;
      if (givenUp.size === 0) continue;
      const room = Math.min(lanes[0]!.capacity(queue.settings.spanMax), this.#countMax - this.result.count);
      const wanted = givenUp
        .list()
        .filter(({ offset }) => this.#named?.has(nameOf(partition.log, offset)) ?? true);
      if (wanted.length === 0) continue;
      const offsets = wanted.slice(0, Math.max(0, room)).map(({ offset }) => offset);
      if (offsets.length < wanted.length) this.result.isComplete = false;
      const present = await this.#findPresent(partition, offsets);
      if ('error' in present) failure ??= present;
      else {
        for (const offset of offsets) {
          // A late success can remove a record during the read.
          if (givenUp.has(offset) && this.#send(partition, offset, present.has(offset)))
            givenUp.delete(offset);
        }
        queue.markChanged(partition);
      }
    }
    return failure;
  }

  async sendDeadLetters(): Promise<QueueError | undefined> {
    const { hub, settings } = this.#queue;
    const { deadLetterTopic } = settings;
    const range = this.#only?.deadLetters;
    if (
      deadLetterTopic === undefined ||
      (range?.topic ?? deadLetterTopic) !== deadLetterTopic ||
      this.#hasPickedAll
    )
      return undefined;
    const topic = hub.topics.get(deadLetterTopic);
    if (topic === undefined)
      return queueError(
        'invalid',
        `The dead-letter topic "${deadLetterTopic}" does not exist. Create it with ${ENABLING_CONFIG}=true.`,
      );
    const unanswered = await hub.cluster.multiNode?.dataPlane.refreshOffsets(topic.name);
    if (unanswered?.length) this.result.isComplete = false;
    // Records that fail again during this call are left for the next one.
    const ends = topic.partitions.map(
      (log) =>
        [
          log,
          Math.min(log.highWatermark, range ? (range.endOffsets[log.partition] ?? 0) : log.highWatermark),
        ] as const,
    );
    let reads = 0;
    for (const [log, endOffset] of ends) {
      let offset = positionIn(this.#queue, log);
      while (offset < endOffset && !this.#hasPickedAll) {
        const read = await this.#sendRead(log, offset, endOffset);
        if ('error' in read) return read;
        offset = Math.max(read.nextOffset, log.logStartOffset);
        if (!read.mayContinue || ++reads >= READS_MAX) break;
      }
      if (offset < endOffset && !this.#hasPickedAll) this.result.isComplete = false;
    }
    return undefined;
  }

  /** Whether dead letters are selected by their records, and not by a range. */
  get #picks(): boolean {
    return this.#only !== undefined && this.#only.deadLetters === undefined;
  }

  get #hasPickedAll(): boolean {
    return this.#picks && this.result.count + this.result.missing >= this.#named!.size;
  }

  /** Sends back the letters of one read. */
  async #sendRead(
    log: Partition,
    offset: number,
    endOffset: number,
  ): Promise<{ nextOffset: number; mayContinue: boolean } | QueueError> {
    const queue = this.#queue;
    const letters: Letter[] = [];
    const readEnd = await visitRecords(queue.cursor, log, { offset, maxBytes: READ_BYTES }, (record) => {
      if (record.offset >= endOffset) return false;
      const letter = parseLetter(queue, log, record);
      if (letter === undefined) return true;
      const { source } = letter;
      if (!this.#picks || (source && this.#named!.has(nameOf(source.partition.log, source.offset))))
        letters.push(letter);
      return true;
    });
    if (typeof readEnd === 'string') return queueError('unavailable', `Cannot read ${log.topic}: ${readEnd}`);
    if (
      this.#picks &&
      letters.length + Object.values(queue.definition.picked ?? {}).flat().length > PICKED_MAX
    )
      return queueError(
        'limit',
        `At most ${PICKED_MAX} dead letters can be sent back singly. Send back or dismiss the earlier ones.`,
      );
    const present = new Map<QueuePartition, ReadonlySet<number>>();
    const sources = letters.flatMap(({ source }) => source ?? []);
    for (const partition of new Set(sources.map((source) => source.partition))) {
      const offsets = sources.flatMap((source) => (source.partition === partition ? source.offset : []));
      const found = await this.#findPresent(partition, offsets);
      if ('error' in found) return found;
      present.set(partition, found);
    }
    const unsent = letters.find(({ source }) => {
      if (source !== undefined)
        return !this.#send(
          source.partition,
          source.offset,
          present.get(source.partition)!.has(source.offset),
        );
      this.result.missing++;
      return false;
    });
    for (const partition of present.keys()) queue.markChanged(partition);
    const nextOffset = unsent?.offset ?? Math.min(readEnd, endOffset);
    const sent = letters.map((letter) => letter.offset).filter((each) => each < nextOffset);
    if (!this.#picks) advance(queue, log, nextOffset);
    else if (sent.length > 0) advance(queue, log, positionIn(queue, log), sent);
    return { nextOffset, mayContinue: unsent === undefined && readEnd > offset };
  }

  /** False if the record must be left for a later call. */
  #send(partition: QueuePartition, offset: number, isPresent: boolean): boolean {
    const { result } = this;
    const key = `${partition.key}/${offset}`;
    if (this.#sent.has(key)) return true;
    if (!isPresent || !this.#queue.serves(partition)) {
      result.missing++;
      return true;
    }
    const outcome =
      result.count < this.#countMax ? partition.deliveries.revive(offset, this.#queue.settings) : 'full';
    if (outcome === 'full') result.isComplete = false;
    if (outcome === 'revived') {
      result.count++;
      this.#sent.add(key);
    }
    return outcome !== 'full';
  }

  async #findPresent(
    { log }: QueuePartition,
    offsets: readonly number[],
  ): Promise<ReadonlySet<number> | QueueError> {
    const { hub } = this.#queue;
    // A topic that is missing from the cache is known to be deleted only after a sync.
    if (log === undefined) return (await hub.cluster.sync()) ? new Set() : UNAVAILABLE;
    const unanswered = await hub.cluster.multiNode?.dataPlane.refreshOffsets(log.topic);
    const isOffline = log.openError !== undefined || unanswered?.includes(log);
    const present = isOffline ? 'the partition is offline' : await findPresent(this.#queue, log, offsets);
    return typeof present === 'string'
      ? queueError('unavailable', `Cannot read ${log.topic}: ${present}`)
      : present;
  }
}
