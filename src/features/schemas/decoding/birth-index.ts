// The positions of the Sparkplug birth messages of one Kafka topic, in memory.
import { stringBytes } from '../formats/model.ts';

/** An upper bound on the memory of an entry, without its topic. */
const ENTRY_BYTES = 360;
const BIRTHS_PER_DEVICE_MAX = 1000;

export interface LogPosition {
  readonly partition: number;
  readonly offset: number;
  readonly timestampMs: number;
}

export interface IndexedBirth extends LogPosition {
  readonly mqttTopic: string;
  /** Equal for births that define the same metrics. */
  readonly digest: string;
  /** The length of its definitions in base64. */
  readonly storedBytes: number;
  /** The offset of its latest repetition, which retention removes last. */
  sourceOffset: number;
  /** The offset of its copy in the state table. */
  stateOffset: number | undefined;
}

const entryBytes = ({ mqttTopic }: IndexedBirth): number => ENTRY_BYTES + 2 * stringBytes(mqttTopic);

export class BirthIndex {
  byteLength = 0;
  storedBytes = 0;
  /** By MQTT topic, in offset order. */
  readonly #births = new Map<string, IndexedBirth[]>();

  /** The latest birth before the record: by offset within a partition, and otherwise by time. */
  find(mqttTopic: string, record: LogPosition): IndexedBirth | undefined {
    const latest = new Map<number, IndexedBirth>();
    for (const birth of this.#births.get(mqttTopic) ?? []) {
      const isOwn = birth.partition === record.partition;
      if (isOwn ? birth.offset < record.offset : birth.timestampMs <= record.timestampMs)
        latest.set(birth.partition, birth);
    }
    return [...latest.values()].sort(byTime).at(-1);
  }

  at(mqttTopic: string, partition: number, offset: number): IndexedBirth | undefined {
    return this.#births
      .get(mqttTopic)
      ?.find((birth) => birth.partition === partition && birth.offset === offset);
  }

  all(): IndexedBirth[] {
    return [...this.#births.values()].flat();
  }

  add(birth: IndexedBirth): void {
    const births = this.#births.get(birth.mqttTopic);
    if (births === undefined) this.#births.set(birth.mqttTopic, [birth]);
    else births.splice(births.findLastIndex(({ offset }) => offset <= birth.offset) + 1, 0, birth);
    this.byteLength += entryBytes(birth);
    this.storedBytes += birth.storedBytes;
  }

  delete(birth: IndexedBirth): void {
    const births = this.#births.get(birth.mqttTopic);
    if (!births?.includes(birth)) return;
    births.splice(births.indexOf(birth), 1);
    if (births.length === 0) this.#births.delete(birth.mqttTopic);
    this.byteLength -= entryBytes(birth);
    this.storedBytes -= birth.storedBytes;
  }

  /**
   * Returns the birth to give up if the device has too many or the index is full. It is the device's oldest one, so that
   * no message is decoded with a superseded birth.
   */
  surplusOf(mqttTopic: string, isFull: boolean): IndexedBirth | undefined {
    const births = this.#births.get(mqttTopic) ?? [];
    if (!isFull && births.length <= BIRTHS_PER_DEVICE_MAX) return undefined;
    const partition = births.toSorted(byTime)[0]?.partition;
    return births.find((birth) => birth.partition === partition);
  }

  /** The births that no remaining record can need. @param precedesLog whether a birth is older than every record */
  superseded(precedesLog: (birth: IndexedBirth) => boolean): IndexedBirth[] {
    return [...this.#births.values()].flatMap((births) => {
      const expired = births.filter(precedesLog);
      const latest = new Map(expired.map((birth) => [birth.partition, birth]));
      return expired.filter((birth) => latest.get(birth.partition) !== birth);
    });
  }
}

function byTime(left: LogPosition, right: LogPosition): number {
  return left.timestampMs - right.timestampMs;
}
