// The encoded values that a scan thread leaves to the main thread.
//
// The states of a whole day need only the last sample of each Sparkplug metric, so the messages before it are dropped
// undecoded. The first one stays too, because a sample that predates its message can lie within an earlier range.
import { parseSparkplugTopic } from '../../protocols/mapping/sparkplug-topic.ts';
import { readPayload, type WireMetric } from '../features/schemas/formats/sparkplug/wire.ts';
import type { ReadingOptions } from './message-reader.ts';
import type { Selection } from './query.ts';
import type { DeferredValue } from './scan-job.ts';
import { isOneBucket } from './states.ts';

/** Bounds the decoding that one job leaves to the main thread. */
const VALUES_MAX = 8192;
const BYTES_MAX = 1024 * 1024;

/** The fields of a decoded payload that describe the message instead of a metric. */
const MESSAGE_FIELD = /^"?(?:metrics|seq|timestamp|uuid)\b/;

type MetricKey = string | bigint | undefined;

interface Entry {
  readonly value: DeferredValue;
  /** The number of metrics whose last sample this is. Infinite for a message that must stay. */
  uses: number;
}

export function isThinned({ part, grid, fields }: Selection): boolean {
  return part === 'states' && isOneBucket(grid) && !fields.some((field) => MESSAGE_FIELD.test(field));
}

export class DeferredValues {
  /** Whether messages are dropped, so that a longer block needs hardly more decoding. */
  readonly isThinning: boolean;
  /** A later message may hold a sample for a time before this, and does not replace any. */
  readonly #thinsUntilMs: number;
  /** In offset order. */
  readonly #entries = new Set<Entry>();
  readonly #lastByTopic = new Map<string, Map<MetricKey, Entry>>();
  #bytes = 0;

  constructor({ selection, clip }: ReadingOptions) {
    this.isThinning = isThinned(selection);
    this.#thinsUntilMs = this.isThinning
      ? (clip?.toMs ?? Number.POSITIVE_INFINITY)
      : Number.NEGATIVE_INFINITY;
  }

  get isEmpty(): boolean {
    return this.#entries.size === 0;
  }

  get isFull(): boolean {
    return this.#entries.size >= VALUES_MAX || this.#bytes >= BYTES_MAX;
  }

  list(): DeferredValue[] | undefined {
    return this.isEmpty ? undefined : Array.from(this.#entries, ({ value }) => value);
  }

  add(value: DeferredValue): void {
    const keys = value.timestampMs < this.#thinsUntilMs ? metricKeysOf(value) : undefined;
    const entry = { value, uses: keys === undefined ? Number.POSITIVE_INFINITY : 0 };
    this.#entries.add(entry);
    this.#bytes += sizeOf(value);
    if (keys === undefined) return;
    const last = this.#lastByTopic.getOrInsertComputed(value.topic, () => new Map());
    for (const key of keys) {
      const previous = last.get(key);
      const isInOrder = previous !== undefined && previous.value.timestampMs <= value.timestampMs;
      entry.uses += isInOrder ? 1 : Number.POSITIVE_INFINITY;
      if (previous === undefined || isInOrder) last.set(key, entry);
      if (!isInOrder || --previous.uses > 0) continue;
      this.#entries.delete(previous);
      this.#bytes -= sizeOf(previous.value);
    }
  }
}

function sizeOf({ value, topic }: DeferredValue): number {
  return value.length + topic.length;
}

/** Undefined unless this is a data message in which each sample replaces its metric's whole value. */
function metricKeysOf({ topic, value, header }: DeferredValue): MetricKey[] | undefined {
  if (header !== undefined || parseSparkplugTopic(topic)?.kind !== 'DATA') return undefined;
  try {
    const { metrics, body } = readPayload(value);
    return body === undefined && metrics?.every(isPlain)
      ? metrics.map(({ name, alias }) => name || alias)
      : undefined;
  } catch {
    return undefined;
  }
}

function isPlain({ isHistorical, template, dataSet, scalar }: WireMetric): boolean {
  return !isHistorical && (template ?? dataSet) === undefined && !(scalar instanceof Uint8Array);
}
