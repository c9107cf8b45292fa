// Finds an earlier command with the same ID, sender and MQTT topic. The log is the only record of what was sent. A cache
// of hashed IDs tells which of its records to read, and stands in for a record only if retention or compaction has deleted it.
import { createHash } from 'node:crypto';
import { RECEIPT_HEADER } from '../../../protocols/mapping/receipts.ts';
import type { Hub, MqttRecordReader, Partition, RecordCursor } from '../../../protocols/port/index.ts';
import { recordCutoffMs } from '../../../storage/base/wall-time.ts';
import { KnownIds } from './known-ids.ts';
import { type LogScanner, offsetAt, SHORT_RANGE } from './log-scan.ts';
import { readCommand, type StoredCommand } from './stored-command.ts';

export const RETRY_WINDOW_MS = 600_000;
const CACHE_BYTES_MAX = 16 * 1024 * 1024;
/** Estimated heap sizes, apart from the names and the IDs. */
const HISTORY_BYTES = 250;
const POSITION_BYTES = 80;

export interface RecentCommand {
  readonly command: StoredCommand;
  readonly payloadDigest: number;
}

type Wanted = Pick<StoredCommand, 'id' | 'sender' | 'mqttTopic'>;

interface Position {
  readonly partition: Partition;
  /** A log can only lose records when its leader epoch changes. */
  readonly leaderEpoch: number;
  /** Where reading continues. `ids` covers the window's commands before it. */
  offset: number | undefined;
  ids: KnownIds | undefined;
}

/** One sender's commands to one MQTT topic. */
interface History {
  readonly key: string;
  /** By partition number. */
  readonly positions: readonly Position[];
  /** On the monotonic clock. */
  readonly usedAtMs: number;
}

/** A cryptographic hash, because a caller who could choose colliding IDs would cause a read for each. */
export function digestOf(data: Buffer | string): number {
  return createHash('sha256').update(data).digest().readUIntBE(0, 6);
}

export class RecentCommands {
  readonly #hub: Hub;
  readonly #bytesMax: number;
  readonly #hash: (id: string) => number;
  /** By sender and MQTT topic, least recently used first. */
  readonly #histories = new Map<string, History>();
  #bytes = 0;

  constructor(hub: Hub, bytesMax = CACHE_BYTES_MAX, hash: (id: string) => number = digestOf) {
    this.#hub = hub;
    this.#bytesMax = bytesMax;
    this.#hash = hash;
  }

  /** The estimated size of the cache. */
  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Searches up to the high watermarks. Calls for one MQTT topic must not overlap.
   * @param partitions all of the Kafka topic's, because adding partitions moves a device to another one
   */
  async find(
    scanner: LogScanner,
    records: MqttRecordReader,
    partitions: readonly Partition[],
    { id, sender, mqttTopic }: Wanted,
  ): Promise<RecentCommand | undefined> {
    const cutoffMs = recordCutoffMs(this.#hub.clock, RETRY_WINDOW_MS);
    const history = this.#use(JSON.stringify([sender, mqttTopic]), partitions, cutoffMs);
    const query = this.#hub.topicIndex.query([mqttTopic], { onlyRequests: true, owner: scanner.owner });
    const hash = this.#hash(id);

    const searchPartition = async (position: Position): Promise<RecentCommand | undefined> => {
      const { partition, offset: start } = position;
      const end = partition.highWatermark;
      // Both are read before the first wait, during which other searches can evict IDs.
      const candidates = position.ids?.commandsOf(hash) ?? [];
      const forgotten = position.ids?.forgotten;
      let found: RecentCommand | undefined;
      let visitedOffset = -1;
      const scan = (from: number, to: number, needle: Buffer, isNew = false) =>
        scanner.scan(partition, from, to, {
          needle,
          query,
          visit: (cursor) => {
            visitedOffset = cursor.offset;
            // This route writes no transactions, and another producer's may yet abort.
            if (cursor.timestampMs < cutoffMs || cursor.batchIsTransactional) return false;
            if (sender !== undefined && records.senderOf(cursor) !== sender) return false;
            const command = readCommand(records, cursor, partition);
            if (command?.mqttTopic !== mqttTopic) return false;
            const recent = { command, payloadDigest: digestOf(payloadOf(cursor)) };
            if (command.id === id) found = recent;
            if (isNew) this.#add(history, position, recent);
            return false;
          },
        });
      const inWindow = async (from: number, to: number): Promise<number> =>
        to - from > SHORT_RANGE ? Math.max(from, await offsetAt(partition, cutoffMs)) : from;

      await scan(start ?? (await inWindow(partition.logStartOffset, end)), end, RECEIPT_HEADER, true);
      position.offset = Math.max(position.offset ?? end, end);
      for (const { payloadDigest, ...known } of candidates) {
        if (found !== undefined) break;
        await scan(known.offset, known.offset + 1, RECEIPT_HEADER);
        if (visitedOffset === known.offset) continue;
        const place = { topic: partition.topic, partition: partition.partition };
        found = { command: { id, sender, mqttTopic, ...place, ...known, arrivalStamp: 0 }, payloadDigest };
      }
      if (found === undefined && forgotten !== undefined)
        await scan(await inWindow(forgotten.from, forgotten.to), forgotten.to, Buffer.from(id));
      return found;
    };

    // A search that outlived this call would overlap with the next one.
    const results = await Promise.allSettled(history.positions.map(searchPartition));
    let newest: RecentCommand | undefined;
    for (const result of results) {
      if (result.status === 'rejected') throw result.reason;
      if (result.value && result.value.command.timestampMs >= (newest?.command.timestampMs ?? cutoffMs))
        newest = result.value;
    }
    return newest;
  }

  /** Returns a valid history without its expired IDs, and makes it the most recently used one. */
  #use(key: string, partitions: readonly Partition[], cutoffMs: number): History {
    const usedAtMs = this.#hub.clock.monotonic();
    for (const oldest of this.#histories.values()) {
      if (usedAtMs - oldest.usedAtMs <= RETRY_WINDOW_MS) break;
      this.#remove(oldest);
    }
    const earlier = this.#histories.get(key);
    if (earlier !== undefined) this.#remove(earlier);
    const positions = partitions.map((partition, index): Position => {
      const { leaderEpoch } = partition;
      const known = earlier?.positions[index];
      const isValid = known?.partition === partition && known.leaderEpoch === leaderEpoch;
      return isValid ? known : { partition, leaderEpoch, offset: undefined, ids: undefined };
    });
    for (const { ids } of positions) ids?.expire(cutoffMs);
    const history = { key, positions, usedAtMs };
    this.#histories.set(key, history);
    this.#bytes += bytesOf(history);
    this.#evict();
    return history;
  }

  #add(history: History, position: Position, { command, payloadDigest }: RecentCommand): void {
    const { id, offset, timestampMs, expiresAtMs } = command;
    if (this.#histories.get(history.key) !== history) return;
    this.#bytes -= position.ids?.bytes ?? 0;
    position.ids ??= new KnownIds();
    position.ids.add(this.#hash(id), { offset, timestampMs, expiresAtMs, payloadDigest });
    position.offset = offset + 1;
    this.#bytes += position.ids.bytes;
    this.#evict();
  }

  /** Evicts a few IDs at a time. If whole histories went, sends to the devices in turn would each find none. */
  #evict(): void {
    while (this.#bytes > this.#bytesMax) {
      const oldest = this.#histories.values().next().value!;
      const ids = oldest.positions.find((position) => position.ids?.count)?.ids;
      if (ids === undefined) {
        this.#remove(oldest);
        continue;
      }
      this.#bytes -= ids.bytes;
      ids.forgetOldest();
      this.#bytes += ids.bytes;
    }
  }

  #remove(history: History): void {
    this.#histories.delete(history.key);
    this.#bytes -= bytesOf(history);
  }
}

function bytesOf({ key, positions }: History): number {
  return positions.reduce(
    (sum, { ids }) => sum + POSITION_BYTES + (ids?.bytes ?? 0),
    HISTORY_BYTES + 2 * key.length,
  );
}

function payloadOf({ bytes, valueStart, valueEnd }: RecordCursor): Buffer {
  return bytes.subarray(Math.max(0, valueStart), Math.max(0, valueEnd));
}
