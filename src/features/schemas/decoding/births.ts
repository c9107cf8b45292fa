// Looks up the metric definitions of Sparkplug messages for one decoder, in the birth messages of the same Kafka topic.

import { parseSparkplugTopic, siblingTopic } from '../../../../protocols/mapping/sparkplug-topic.ts';
import type { DecoderOptions, Hub, TopicView } from '../../../../protocols/port/index.ts';
import { Semaphore } from '../../../../storage/base/semaphore.ts';
import { withDeadline } from '../../../../storage/base/timeout.ts';
import { isQuickBirth } from '../formats/decode-payload.ts';
import { type PackedModel, packModel, unpackModel } from '../formats/model.ts';
import { type Definitions, definitionsIn } from '../formats/sparkplug/payload.ts';
import type { IndexedBirth, LogPosition } from './birth-index.ts';
import type { BirthStore } from './birth-store.ts';
import { CommitBarrier } from './commit-barrier.ts';
import type { TopicBirths } from './topic-births.ts';

/** A lookup waits this long for the index. After a failure, an inexact decoder goes on without births for as long. */
const WAIT_MS = 10_000;
/** The oldest definitions are dropped beyond this size, and read again on demand. */
const DEFINITIONS_BYTES_MAX = 8 * 1024 * 1024;
/** Memory of a cached birth, apart from its bytes and definitions. */
const BIRTH_BYTES = 512;

export interface SparkplugMessage extends LogPosition {
  readonly mqttTopic: string;
  readonly key: Buffer | undefined;
}

export interface Birth {
  readonly value: Buffer;
  readonly definitions: Definitions;
  /** An upper bound on the memory of both. */
  readonly bytes: number;
}

export interface BirthsOptions extends Pick<DecoderOptions, 'topic' | 'isExact' | 'onHeld'> {
  readonly hub: Hub;
  readonly store: BirthStore;
  /** Parses a large birth message in the schema worker. */
  define(birth: Buffer): Promise<PackedModel>;
}

export class Births {
  readonly #options: BirthsOptions;
  readonly #barrier: CommitBarrier;
  /** The index has the births of the records below these offsets. */
  #indexed: { readonly births: TopicBirths; readonly ends: readonly number[] } | undefined;
  /** By digest. */
  readonly #definitions = new Map<string, Birth>();
  #definitionsBytes = 0;
  #retryAtMs = Number.NEGATIVE_INFINITY;
  readonly #turn = new Semaphore(1);

  constructor(options: BirthsOptions) {
    this.#options = options;
    this.#barrier = new CommitBarrier(options.hub);
  }

  /** Returns undefined if no birth message is found. Rejects if the lookup fails and the decoder is exact. */
  find(message: SparkplugMessage): Promise<Birth | undefined> {
    const found = this.#turn.run(() => this.#lookUp(message));
    return this.#options.isExact ? found : found.catch(() => undefined);
  }

  async #lookUp(message: SparkplugMessage): Promise<Birth | undefined> {
    const sparkplug = parseSparkplugTopic(message.mqttTopic)!;
    const { owner, kind } = sparkplug;
    if (kind === 'BIRTH') return undefined;
    const birthTopic = siblingTopic(sparkplug, 'BIRTH');
    const { hub, onHeld } = this.#options;
    const topic = hub.topics.get(this.#options.topic);
    if (topic === undefined || hub.clock.monotonic() < this.#retryAtMs) return undefined;
    const { partitions } = topic;
    const key = message.key?.toString();
    // A key that contains the message type, such as the default one, can put a new birth in another partition.
    const birthKey = key === message.mqttTopic ? birthTopic : key?.replace(owner + kind, `${owner}BIRTH`);
    const number =
      birthKey === undefined || birthKey === key
        ? message.partition
        : hub.partitionFor(Buffer.from(birthKey), partitions.length);
    const hasWaited =
      number !== message.partition && (await this.#barrier.wait(partitions, partitions[number]!, message));
    if (hasWaited || message.offset >= (this.#indexed?.ends[message.partition] ?? 0))
      await this.#catchUp(topic);
    const { births } = this.#indexed!;
    const indexed = await births.find(birthTopic, message);
    const birth = indexed && (await this.#load(births, indexed));
    onHeld?.(this.#definitionsBytes);
    return birth;
  }

  async #catchUp(topic: TopicView): Promise<void> {
    const { hub, store, isExact } = this.#options;
    const ends = topic.partitions.map(({ lastStableOffset }) => lastStableOffset);
    this.#indexed = undefined;
    try {
      const births = await withDeadline(hub.clock, WAIT_MS, store.catchUp(topic));
      if (births === 'deadline') throw new Error('the Sparkplug birth messages are still being indexed');
      this.#indexed = { births, ends };
    } catch (error) {
      if (!isExact) this.#retryAtMs = hub.clock.monotonic() + WAIT_MS;
      throw error;
    }
  }

  async #load(births: TopicBirths, indexed: IndexedBirth): Promise<Birth | undefined> {
    const id = indexed.digest;
    const cached = this.#definitions.get(id);
    if (cached !== undefined) return cached;
    const loaded = await births.load(indexed);
    if (loaded === undefined) return undefined;
    // A slice of Buffer's pool would keep the whole pool alive.
    const value = Buffer.from(new Uint8Array(loaded).buffer);
    // A malformed birth is cached too, so that each data message does not parse it again.
    const model = isQuickBirth(value) ? packModel(definitionsIn(value)) : await this.#options.define(value);
    const definitions = (await unpackModel(model)) as Definitions;
    const birth = { value, definitions, bytes: BIRTH_BYTES + value.length + model.bytes };
    this.#definitionsBytes += birth.bytes;
    for (const [oldestId, { bytes }] of this.#definitions) {
      if (this.#definitionsBytes <= DEFINITIONS_BYTES_MAX) break;
      this.#definitions.delete(oldestId);
      this.#definitionsBytes -= bytes;
    }
    this.#definitions.set(id, birth);
    return birth;
  }
}
