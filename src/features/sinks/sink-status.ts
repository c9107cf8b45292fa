// A sink's state and counters, and the log events for their changes. The counters outlive reloads and resets.

import type { Hub, Partition, SinkView } from '../../../protocols/port/index.ts';
import { countOffsets } from '../../../protocols/records/lag.ts';

type Phase = Exclude<SinkView['state'], 'retrying'>;

export class SinkStatus {
  readonly counters = {
    written: 0,
    deadLettered: 0,
    skipped: 0,
    lost: 0,
    looped: 0,
    filtered: 0,
    failures: 0,
  };
  /** The rejected records that a redrive has delivered. The view subtracts them, but the metrics must not fall. */
  readonly #redelivered = { deadLettered: 0, skipped: 0 };
  readonly #countsSinceMs: number;
  readonly #hub: Pick<Hub, 'clock' | 'log'>;
  readonly #sink: string;
  /** The current error of each failing activity, such as a partition, oldest first. */
  readonly #errors = new Map<object, string>();
  #phase: Phase = 'waiting';
  #sinceMs: number;
  #lastError: SinkView['lastError'] = null;
  #lastRejection: SinkView['lastRejection'] = null;

  constructor(hub: Pick<Hub, 'clock' | 'log'>, sink: string) {
    this.#hub = hub;
    this.#sink = sink;
    this.#countsSinceMs = this.#sinceMs = hub.clock.now();
  }

  get view() {
    const [error = null] = this.#errors.values();
    return {
      state: error === null ? this.#phase : ('retrying' as const),
      sinceMs: this.#sinceMs,
      error,
      ...this.counters,
      deadLettered: this.counters.deadLettered - this.#redelivered.deadLettered,
      skipped: this.counters.skipped - this.#redelivered.skipped,
      countsSinceMs: this.#countsSinceMs,
      lastError: this.#lastError,
      lastRejection: this.#lastRejection,
    };
  }

  enter(phase: Phase, sinceMs = this.#hub.clock.now()): void {
    this.#errors.clear();
    this.#phase = phase;
    this.#sinceMs = sinceMs;
  }

  fail(activity: object, message: string, partition?: Partition): void {
    const { clock, log } = this.#hub;
    const source = partition && { topic: partition.topic, partition: partition.partition };
    if (this.#errors.size === 0) this.#sinceMs = clock.now();
    const isNew = message !== this.#lastError?.message && message !== this.#errors.get(activity);
    if (this.#errors.size === 0 || isNew)
      log.warn('sink-failed', { sink: this.#sink, ...source, reason: message });
    this.#errors.set(activity, message);
    this.#lastError = { message, atMs: clock.now() };
    this.counters.failures++;
  }

  recover(activity: object): void {
    if (!this.#errors.delete(activity) || this.#errors.size > 0) return;
    const nowMs = this.#hub.clock.now();
    this.#hub.log.info('sink-recovered', { sink: this.#sink, durationMs: nowMs - this.#sinceMs });
    this.#sinceMs = nowMs;
  }

  /** Shows the target's reason for a record that has not been given up. */
  showRejection({ topic, partition }: Partition, offset: number, reason: string): void {
    this.#lastRejection = { topic, partition, offset, reason, atMs: this.#hub.clock.now() };
  }

  /** The log gets only the summary, because the reason can quote the record. */
  reject(
    { topic, partition }: Partition,
    offset: number,
    { reason, summary }: { readonly reason: string; readonly summary: string },
    deadLetterTopic?: string,
  ): void {
    const position = { topic, partition, offset };
    this.counters[deadLetterTopic === undefined ? 'skipped' : 'deadLettered']++;
    this.#lastRejection = { ...position, reason, atMs: this.#hub.clock.now() };
    this.#hub.log.warn('sink-record-rejected', {
      sink: this.#sink,
      ...position,
      reason: summary,
      deadLetterTopic,
    });
  }

  redeliver(hasDeadLetter: boolean): void {
    const counter = hasDeadLetter ? 'deadLettered' : 'skipped';
    this.counters.written++;
    // The record may have been rejected before the counters started.
    if (this.#redelivered[counter] < this.counters[counter]) this.#redelivered[counter]++;
  }

  lose(source: Partition, fromOffset: number, toOffset: number): void {
    const { topic, partition } = source;
    const count = countOffsets(source, fromOffset, toOffset);
    if (count === 0) return;
    this.counters.lost += count;
    this.#hub.log.warn('sink-records-lost', { sink: this.#sink, topic, partition, fromOffset, toOffset });
  }
}
