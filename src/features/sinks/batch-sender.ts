// Sends the batches of one partition. It splits a batch that is rejected or too large, and tests the target with later
// records before it finds a record at fault.

import type { Clock } from '../../../protocols/port/index.ts';
import { assertNotFreed, CHECKS_BUFFERS } from '../../../storage/base/free-buffer.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import type { Destination } from './destination.ts';
import type { PendingBatch, PendingRecords } from './pending-records.ts';
import { Suspects } from './suspects.ts';
import {
  type PartitionWriter,
  RecordRejected,
  type SinkBatch,
  type SinkRecord,
  TargetOutage,
  TargetTimeout,
  TooLarge,
  type WriteOutcome,
} from './writer.ts';

export interface SenderContext {
  readonly clock: Clock;
  readonly destination: Destination;
  readonly batchRecordsMax: number;
  call<Result>(work: (signal: AbortSignal) => Promise<Result>): Promise<Result>;
  /** Returns undefined at the end of the log. */
  read(offset: number): Promise<PendingRecords | undefined>;
  /** False once the sink has stopped or the target has asked for a pause. */
  mayContinue(): boolean;
}

/** `rejected` applies to the batch's first record. After `retry`, the caller sends {@link BatchSender.next} again. */
export type SendResult =
  | { readonly kind: 'written'; readonly looped: number }
  | { readonly kind: 'rejected'; readonly error: RecordRejected }
  | { readonly kind: 'retry' };

/** The target rejects the partition's next records, and has accepted no other since. */
export class RecordsHeld extends TargetOutage {
  readonly offset: number;
  readonly rejection: RecordRejected;

  constructor(offset: number, rejection: RecordRejected) {
    super(
      `The target rejects every record that is waiting (${rejection.summary}), so none is skipped until it accepts ` +
        'another. Check the settings and the target, or give the records up with `polylog sinks release`.',
    );
    this.offset = offset;
    this.rejection = rejection;
  }
}

/** A search gives up the sink's permit after this time, and continues with the next attempt. */
const SEARCH_MS = 1000;
const RETRY = { kind: 'retry' } as const;

export class BatchSender {
  readonly suspects: Suspects;
  readonly #context: SenderContext;
  /** Records in the next batch. It shrinks to isolate a rejected record, and doubles after each success. */
  #batchRecords: number;
  #hasTimedOut = false;
  /** Where the search for a record that the target accepts continues. */
  #searchOffset = 0;
  /** Whether the target has rejected a suspect, as opposed to the sink's own decoding. */
  #hasTargetRejected = false;

  constructor(context: SenderContext) {
    this.#context = context;
    this.suspects = new Suspects(context.destination);
    this.#batchRecords = context.batchRecordsMax;
  }

  /** The first offset that has not been tried. */
  get searchOffset(): number {
    return this.#searchOffset;
  }

  /** Forgets the rejections, because the cursor has jumped or the target has changed its answer. */
  reset(): void {
    this.suspects.clear();
    this.#searchOffset = 0;
    this.#hasTargetRejected = false;
  }

  next(pending: PendingRecords, offset: number): Promise<PendingBatch> {
    const isSearched = offset < this.suspects.endOffset || offset <= this.suspects.deliveredOffset;
    return pending.peek(isSearched ? 1 : this.#batchRecords, this.#context.destination.batchLimit.bytes);
  }

  /** Throws after an outage, and {@link RecordsHeld} if the first record may or may not be at fault. */
  async send(writer: PartitionWriter, batch: PendingBatch): Promise<SendResult> {
    const { clock, destination, batchRecordsMax } = this.#context;
    const { offset } = batch.records[0]!;
    const isProven = this.suspects.isProven(offset);
    const startMs = clock.monotonic();
    let outcome: WriteOutcome | undefined;
    try {
      if (offset !== this.suspects.deliveredOffset)
        outcome = await this.#call(batch, writer.write.bind(writer));
    } catch (error) {
      // A retry has the same records, so that the target can recognize it.
      this.#batchRecords = batch.records.length;
      if (error instanceof RecordRejected) return this.#onRejected(writer, batch, error, isProven);
      if (error instanceof TargetTimeout) this.#onTimeout(batch);
      throw error;
    }
    // If a suspect was accepted after all, the record that was delivered ahead is repeated to restore their order.
    if (!outcome?.isEmpty || batch.nextOffset >= this.#searchOffset) this.reset();
    this.#hasTimedOut = false;
    this.#batchRecords = Math.min(2 * this.#batchRecords, batchRecordsMax);
    destination.batchLimit.onAccepted(batch.byteLength, clock.monotonic() - startMs, clock.monotonic());
    return { kind: 'written', looped: outcome?.looped ?? 0 };
  }

  /** Sends a record that was given up. Returns the error if the target rejects it again, and throws after an outage. */
  async resend(writer: PartitionWriter, batch: SinkBatch): Promise<RecordRejected | undefined> {
    try {
      await this.#call(batch, writer.write.bind(writer));
      return undefined;
    } catch (error) {
      if (error instanceof RecordRejected) return error;
      throw error;
    }
  }

  async #call(
    batch: SinkBatch,
    write: (batch: SinkBatch, signal: AbortSignal) => Promise<WriteOutcome | undefined>,
  ): Promise<WriteOutcome | undefined> {
    if (CHECKS_BUFFERS) for (const { value } of batch.records) if (value !== null) assertNotFreed(value);
    const { destination, call } = this.#context;
    const undecodable = batch.records.find(({ fault }) => fault !== undefined);
    if (undecodable !== undefined) throw undecodable.fault;
    const sequence = destination.nextSequence();
    const outcome = await call((signal) => write(batch, signal));
    if (!outcome?.isEmpty) destination.accept(sequence);
    return outcome;
  }

  /** The first timeout may be a lost response, so the same batch is sent once more. */
  #onTimeout({ records, byteLength }: PendingBatch): void {
    const { destination, clock } = this.#context;
    if (this.#hasTimedOut)
      destination.batchLimit.onFailed('timeout', byteLength, records.length, clock.monotonic());
    this.#hasTimedOut = true;
  }

  async #onRejected(
    writer: PartitionWriter,
    { records, byteLength, nextOffset }: PendingBatch,
    error: RecordRejected,
    isProven: boolean,
  ): Promise<SendResult> {
    const { suspects } = this;
    const { destination, clock } = this.#context;
    const { offset } = records[0]!;
    if (error instanceof TooLarge)
      destination.batchLimit.onFailed('size', byteLength, records.length, clock.monotonic());
    const index = records.length === 1 ? 0 : records.findIndex((record) => record.offset === error.offset);
    if (index !== 0) {
      suspects.addBatch(offset, nextOffset);
      this.#batchRecords = index > 0 ? index : Math.ceil(records.length / 2);
      return RETRY;
    }
    if (isProven) return { kind: 'rejected', error };
    this.#suspect(records[0]!);
    this.#searchOffset = Math.max(this.#searchOffset, offset + 1);
    const result = await this.#search(writer);
    // The record is sent again even so, because the target may have been repaired since it rejected it.
    if (result === 'accepted' || (result === 'ended' && suspects.proveByBatch())) return RETRY;
    throw new RecordsHeld(offset, error);
  }

  #suspect({ offset, fault }: SinkRecord): void {
    this.suspects.add(offset);
    this.#hasTargetRejected ||= fault === undefined;
  }

  /** Sends later records one at a time, without moving the cursor, until the target accepts one. */
  async #search(writer: PartitionWriter): Promise<'accepted' | 'ended' | 'interrupted'> {
    const write = (writer.rehearse ?? writer.write).bind(writer);
    const { clock, read, mayContinue } = this.#context;
    const endMs = clock.monotonic() + SEARCH_MS;
    let pending: PendingRecords | undefined;
    do {
      pending ??= await read(this.#searchOffset);
      if (pending === undefined) return 'ended';
      const batch = await pending.peek(1, 0);
      const [record] = batch.records;
      // Matches can be rare, and a record that `where` has excluded shows as well that the sink can decode records.
      if (pending.consume(record?.offset ?? batch.nextOffset) > 0 && !this.#hasTargetRejected) {
        this.suspects.release();
        return 'accepted';
      }
      if (record === undefined) pending = undefined;
      else {
        try {
          if (!(await this.#call(batch, write))?.isEmpty) {
            if (writer.rehearse === undefined) this.suspects.deliveredOffset = record.offset;
            return 'accepted';
          }
        } catch (error) {
          if (!(error instanceof RecordRejected)) throw error;
          this.#suspect(record);
        }
        pending.consume(record.offset + 1);
      }
      this.#searchOffset = batch.nextOffset;
      // Cached reads and records that fail before they are sent involve no I/O.
      await nextSlice('sinks');
    } while (mayContinue() && clock.monotonic() < endMs);
    return 'interrupted';
  }
}
