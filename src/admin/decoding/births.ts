// Looks up the metric definitions of Sparkplug messages for one request, in the birth messages of the same Kafka topic.
import type { Hub, RecordCursor } from '../../../protocols/port/index.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import { BirthIndex, type LogPosition, type SearchBudget } from './birth-index.ts';
import { CommitBarrier } from './commit-barrier.ts';
import { Definitions } from './sparkplug-payload.ts';
import { readPayload } from './sparkplug-wire.ts';

const SEARCHED_BYTES_MAX = 256 * 1024 * 1024;
const INDEX_BYTES_MAX = 4 * 1024 * 1024;
/** The oldest definitions are dropped beyond this size, and read again on demand. */
const DEFINITIONS_BYTES_MAX = 8 * 1024 * 1024;

export interface SparkplugMessage extends LogPosition {
  readonly mqttTopic: string;
  readonly key: Buffer | undefined;
}

export interface BirthsOptions {
  readonly hub: Hub;
  readonly topic: string;
  topicOf(cursor: RecordCursor): string;
  /** Runs parsing in the caller's share of the event loop. */
  run<Result>(work: () => Result): Promise<Result>;
  /** Called with the memory in use. */
  onHeld(bytes: number): void;
}

export class Births {
  readonly #options: BirthsOptions;
  readonly #barrier: CommitBarrier;
  readonly #budget: SearchBudget = { bytesLeft: SEARCHED_BYTES_MAX, memoryBytesLeft: INDEX_BYTES_MAX };
  readonly #indexes = new Map<number, BirthIndex>();
  /** By `partition:offset` of the birth message. */
  readonly #definitions = new Map<string, Definitions>();
  #definitionsBytes = 0;
  readonly #turn = new Semaphore(1);

  constructor(options: BirthsOptions) {
    this.#options = options;
    this.#barrier = new CommitBarrier(options.hub);
  }

  /** Returns undefined if no birth message is found. */
  definitionsFor(message: SparkplugMessage): Promise<Definitions | undefined> {
    // An unreadable partition leaves the metrics without names.
    return this.#turn.run(() => this.#lookUp(message)).catch(() => undefined);
  }

  async #lookUp(message: SparkplugMessage): Promise<Definitions | undefined> {
    const levels = message.mqttTopic.split('/');
    const type = levels[2]!;
    if (type.endsWith('BIRTH')) return undefined;
    const birthType = `${type[0]}BIRTH`;
    const birthTopic = levels.with(2, birthType).join('/');
    const { hub, topic, topicOf, onHeld } = this.#options;
    const partitions = hub.topics.get(topic)?.partitions ?? [];
    const key = message.key?.toString();
    // Without a key, the birth can be in any partition.
    if (key === undefined && partitions.length > 1) return undefined;
    // A key that contains the message type, such as the default one, can put the birth in another partition.
    const birthKey = key === message.mqttTopic ? birthTopic : key?.replace(type, birthType);
    const number =
      birthKey === undefined || birthKey === key
        ? message.partition
        : hub.partitionFor(Buffer.from(birthKey), partitions.length);
    const partition = partitions[number];
    if (partition === undefined) return undefined;
    if (number !== message.partition) await this.#barrier.wait(partitions, partition, message);
    const index = this.#indexes.get(number) ?? new BirthIndex(hub, partition, topicOf, this.#budget);
    this.#indexes.set(number, index);
    const birth = await index.find(birthTopic, message);
    const definitions = birth && (await this.#load(index, birth));
    onHeld(this.#definitionsBytes + INDEX_BYTES_MAX - this.#budget.memoryBytesLeft);
    return definitions;
  }

  async #load(index: BirthIndex, { partition, offset }: LogPosition): Promise<Definitions | undefined> {
    const id = `${partition}:${offset}`;
    const cached = this.#definitions.get(id);
    if (cached !== undefined) return cached;
    const value = await index.valueAt(offset);
    if (value === undefined) return undefined;
    const definitions = await this.#options.run(() => definitionsIn(value));
    this.#definitionsBytes += definitions.bytes;
    for (const [oldestId, { bytes }] of this.#definitions) {
      if (this.#definitionsBytes <= DEFINITIONS_BYTES_MAX) break;
      this.#definitions.delete(oldestId);
      this.#definitionsBytes -= bytes;
    }
    this.#definitions.set(id, definitions);
    return definitions;
  }
}

/** A malformed birth defines nothing. The result is cached too, so that each data message does not parse it again. */
function definitionsIn(birth: Buffer): Definitions {
  try {
    return new Definitions(readPayload(birth).metrics);
  } catch {
    return new Definitions();
  }
}
