// Keeps an hour of samples in memory. It reads existing counters on a timer, so it adds nothing to the message path.
import type { MetricSink, Timer, TopicView } from '../../../protocols/port/index.ts';
import type { HttpCounters } from '../http/counters.ts';
import { largest } from '../http/ranking.ts';
import type { AdminTarget } from '../http/target.ts';
import { type ConsumerLag, laggingConsumers } from './lag.ts';

export const SAMPLE_INTERVAL_MS = 5000;
const SAMPLES_MAX = 3_600_000 / SAMPLE_INTERVAL_MS;
/** With more topics than this, they are read once a minute: 10,000 of them take over 10 ms. */
const TOPICS_PER_SAMPLE_MAX = 1000;
const SAMPLES_PER_MINUTE = 60_000 / SAMPLE_INTERVAL_MS;
const SECONDS_PER_DAY = 86_400;
/** A shorter time would turn a single write, such as a new journal file, into gigabytes per day. */
const WRITE_ESTIMATE_SECONDS_MIN = 600;
/** Topics and consumers kept per sample. */
export const RANKED_MAX = 20;

export type ByProtocol = Record<'kafka' | 'mqtt' | 'http', number>;

interface Totals {
  readonly appended: ByProtocol;
  readonly delivered: ByProtocol;
  dropped: number;
  unknownLosses: number;
  failedLogins: number;
  readonly flushedBytes: number;
}

/** Counts cover the `seconds` since the previous sample. */
export interface Sample extends Readonly<Totals> {
  readonly atMs: number;
  readonly seconds: number;
  readonly connections: ByProtocol;
  readonly logBytes: number;
  readonly busiest: readonly { readonly topic: string; readonly records: number }[];
  readonly lagging: readonly ConsumerLag[];
}

export function byProtocol(valueFor: (protocol: keyof ByProtocol) => number): ByProtocol {
  return { kafka: valueFor('kafka'), mqtt: valueFor('mqtt'), http: valueFor('http') };
}

/** MQTT includes its WebSocket listeners. */
export function connectionCounts(target: AdminTarget): ByProtocol {
  const listeners = target.listeners();
  return byProtocol((name) =>
    listeners.reduce(
      (sum, { protocol, connections }) => sum + (protocol.startsWith(name) ? connections : 0),
      0,
    ),
  );
}

export class History {
  readonly #target: AdminTarget;
  readonly #counters: HttpCounters;
  readonly #samples: Sample[] = [];
  /** The sum of each topic's high watermarks. The key is its first partition, which lives as long as the topic. */
  readonly #ends = new WeakMap<object, number>();
  #totals: Totals | undefined;
  #sampledAtMs = 0;
  #sampleCount = 0;
  #timer: Timer | undefined;

  constructor(target: AdminTarget, counters: HttpCounters) {
    this.#target = target;
    this.#counters = counters;
  }

  /** Idempotent. */
  start(): void {
    this.#timer ??= this.#target.hub.clock.setTimer(0, () => this.#tick());
  }

  close(): void {
    this.#timer?.cancel();
  }

  /** Oldest first. */
  last(minutes: number): readonly Sample[] {
    return this.#samples.slice(-minutes * SAMPLES_PER_MINUTE);
  }

  /** Extrapolates the samples, which exclude the writes of startup. Null until they cover ten minutes. */
  flushedBytesPerDay(): number | null {
    let [bytes, seconds] = [0, 0];
    for (const sample of this.#samples) {
      bytes += sample.flushedBytes;
      seconds += sample.seconds;
    }
    return seconds < WRITE_ESTIMATE_SECONDS_MIN ? null : Math.round((bytes / seconds) * SECONDS_PER_DAY);
  }

  #tick(): void {
    const { clock } = this.#target.hub;
    this.#timer = clock.setTimer(SAMPLE_INTERVAL_MS, () => this.#tick());
    const sample = this.#sample();
    // The wall clock can move backwards, and samples must stay in order.
    while ((this.#samples.at(-1)?.atMs ?? -1) >= sample.atMs) this.#samples.pop();
    if (this.#samples.push(sample) > SAMPLES_MAX) this.#samples.shift();
  }

  #sample(): Sample {
    const { clock, topics } = this.#target.hub;
    const isFirst = this.#totals === undefined;
    const totals = this.#readTotals();
    const before = this.#totals ?? totals;
    const elapsedMs = isFirst ? 0 : clock.monotonic() - this.#sampledAtMs;
    const { logBytes, appendsByTopic } = this.#readTopics(topics.list());
    this.#totals = totals;
    this.#sampledAtMs = clock.monotonic();
    return {
      atMs: clock.now(),
      seconds: Math.max(1, elapsedMs) / 1000,
      appended: byProtocol((name) => Math.max(0, totals.appended[name] - before.appended[name])),
      delivered: byProtocol((name) => totals.delivered[name] - before.delivered[name]),
      dropped: totals.dropped - before.dropped,
      unknownLosses: totals.unknownLosses - before.unknownLosses,
      failedLogins: totals.failedLogins - before.failedLogins,
      flushedBytes: totals.flushedBytes - before.flushedBytes,
      connections: connectionCounts(this.#target),
      logBytes,
      busiest: isFirst ? [] : largest(appendsByTopic, ({ records }) => records, RANKED_MAX),
      lagging: laggingConsumers(this.#target, RANKED_MAX),
    };
  }

  #readTotals(): Totals {
    const totals = {
      appended: byProtocol(() => 0),
      delivered: byProtocol(() => 0),
      dropped: 0,
      unknownLosses: 0,
      failedLogins: 0,
      flushedBytes: this.#target.storeCounters.flushedBytes,
    };
    const sink: MetricSink = {
      ignoresGauges: true,
      add(name, value, labels = {}) {
        const protocol = (labels['source'] ?? labels['sink'] ?? '') as keyof ByProtocol;
        // Expired and cancelled messages, and QoS 0 messages for offline clients, are dropped by design.
        if (name === 'dropped_total' && !['expired', 'cancelled', 'offline'].includes(labels['reason'] ?? ''))
          totals.dropped += value;
        if (name === 'mqtt_unknown_losses_total') totals.unknownLosses += value;
        if (name === 'logins_total' && labels['result'] === 'rejected') totals.failedLogins += value;
        if (!(protocol in totals.appended)) return;
        if (name === 'records_appended_total') totals.appended[protocol] += value;
        if (name === 'records_delivered_total') totals.delivered[protocol] += value;
      },
      addHistogram() {},
    };
    this.#target.collect(sink);
    this.#counters.collect(sink);
    return totals;
  }

  #readTopics(topics: readonly TopicView[]) {
    const appendsByTopic: { topic: string; records: number }[] = [];
    const isDue = this.#sampleCount++ % SAMPLES_PER_MINUTE === 0 || topics.length <= TOPICS_PER_SAMPLE_MAX;
    if (!isDue) return { logBytes: this.#samples.at(-1)?.logBytes ?? 0, appendsByTopic };
    let logBytes = 0;
    for (const { name, internal, partitions } of topics) {
      let end = 0;
      for (const partition of partitions) {
        end += partition.highWatermark;
        logBytes += partition.diskBytes;
      }
      const records = internal ? 0 : end - (this.#ends.get(partitions[0]!) ?? 0);
      if (records <= 0) continue;
      this.#ends.set(partitions[0]!, end);
      appendsByTopic.push({ topic: name, records });
    }
    return { logBytes, appendsByTopic };
  }
}
