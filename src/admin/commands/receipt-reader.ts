// Reads one command's receipts. They have its ID as their key, and follow it in time.
import type { Hub, Partition, RecordCursor, TopicQuery } from '../../../protocols/port/index.ts';
import { nextAdvance } from '../../../protocols/records/advances.ts';
import { messageAgeMs } from '../../../storage/base/wall-time.ts';
import { AdminError } from '../http/errors.ts';
import { type LogScanner, offsetAt, requireCurrent, SHORT_RANGE } from './log-scan.ts';
import { followReceipts, PAUSE_MS, RECHECK_MS, receiptsPartitions } from './receipt-feed.ts';
import { RETRY_WINDOW_MS } from './recent-commands.ts';
import { arrivalMsOf, type StoredCommand } from './stored-command.ts';
import type { Receipt, Tally } from './tally.ts';

export const RECEIPT_BYTES_MAX = 128 * 1024 * 1024;
/** Once every recipient has an outcome, only this much is searched for a delivery that replaces a drop. */
const SETTLED_BYTES_MAX = 1024 * 1024;
/** For up to this many devices, the topic index skips the receipts of all others. */
const INDEXED_DEVICES_MAX = 1000;
/** Allows for the clocks of other nodes. */
const CLOCK_SKEW_MS = 60_000;

export class ReceiptReader {
  readonly #hub: Hub;
  readonly #scanner: LogScanner;
  readonly #command: StoredCommand;
  readonly #tally: Tally;
  readonly #key: Buffer;
  readonly #sinceMs: number;
  /** Where reading continues. */
  readonly #offsets = new Map<Partition, number>();
  #earlier: readonly Partition[] | undefined;
  /** Whether receipts were skipped for good. */
  #hasGap = false;
  /** Whether the last attempt to read has failed, or there has been none. */
  #isBehind = true;

  /** @param start for a new command, the end of its receipts' partition before it was stored */
  constructor(
    hub: Hub,
    scanner: LogScanner,
    command: StoredCommand,
    tally: Tally,
    start?: { readonly partition: Partition; readonly offset: number },
  ) {
    this.#hub = hub;
    this.#scanner = scanner;
    this.#command = command;
    this.#tally = tally;
    this.#key = Buffer.from(command.id);
    this.#sinceMs = Math.min(command.timestampMs, arrivalMsOf(hub, command)) - CLOCK_SKEW_MS;
    if (start === undefined) return;
    this.#offsets.set(start.partition, start.offset);
    this.#earlier = [];
  }

  /** Whether a recipient that counts as waiting may have had a receipt. */
  get isPartial(): boolean {
    return this.#tally.state === 'waiting' && (this.#hasGap || this.#isBehind);
  }

  /** Returns once every recipient has an outcome, or after `waitMs`. An unreadable partition makes the result partial. */
  async read(waitMs: number, signal: AbortSignal): Promise<void> {
    const { clock } = this.#hub;
    const deadlineMs = clock.monotonic() + waitMs;
    for (;;) {
      const partition = receiptsPartition(this.#hub, this.#command.id);
      this.#isBehind = await this.#catchUp(partition).then(
        () => false,
        (error) => {
          if (error instanceof AdminError) return true;
          throw error;
        },
      );
      const remainingMs = deadlineMs - clock.monotonic();
      if (this.#tally.state !== 'waiting' || remainingMs <= 0 || signal.aborted) return;
      const retryMs = Math.min(deadlineMs, clock.monotonic() + RECHECK_MS);
      const isCurrent =
        partition !== undefined && partition === receiptsPartition(this.#hub, this.#command.id);
      if (isCurrent && !this.#isBehind) await this.#follow(remainingMs, signal);
      else {
        await nextAdvance(clock, undefined, Math.min(remainingMs, PAUSE_MS), { signal });
        await nextAdvance(clock, partition, retryMs - clock.monotonic(), { signal });
      }
    }
  }

  #follow(timeoutMs: number, signal: AbortSignal): Promise<void> {
    const offsets = this.#offsets;
    for (const partition of offsets.keys()) if (partition.deleted) offsets.delete(partition);
    const onRecord = (cursor: RecordCursor): boolean => {
      this.#count(cursor);
      return this.#tally.state !== 'waiting';
    };
    return followReceipts(this.#hub, { key: this.#command.id, offsets, onRecord }, timeoutMs, signal);
  }

  async #catchUp(current: Partition | undefined): Promise<void> {
    if (current === undefined) return;
    this.#scanner.allow(RECEIPT_BYTES_MAX);
    if (this.#isBehind) await requireCurrent(this.#hub, [current]);
    await this.#readPartition(current);
    if (this.#tally.state !== 'waiting') return;
    this.#earlier ??= await this.#earlierPartitions(current);
    for (const partition of new Set([...this.#earlier, ...this.#offsets.keys()]))
      if (partition !== current && !partition.deleted) await this.#readPartition(partition);
  }

  /** The partitions to which the key may have led before the topic got more. */
  async #earlierPartitions({ topic }: Partition): Promise<Partition[]> {
    const partitions = this.#hub.topics.get(topic)?.partitions ?? [];
    await requireCurrent(this.#hub, partitions.length > 1 ? partitions : []);
    const earlier: Partition[] = [];
    for (let count = partitions.length; count > 1; count--) {
      const last = partitions[count - 1]!;
      // A partition with an older record already existed.
      if ((await offsetAt(last, this.#sinceMs)) > last.logStartOffset) break;
      earlier.push(partitions[this.#hub.partitionFor(this.#key, count - 1)]!);
    }
    return earlier;
  }

  async #startOf(partition: Partition): Promise<number> {
    const { logStartOffset, highWatermark } = partition;
    const first = await offsetAt(partition, this.#sinceMs);
    const isOld = messageAgeMs(this.#hub.clock, arrivalMsOf(this.#hub, this.#command)) > RETRY_WINDOW_MS;
    // Retention may have deleted receipts.
    this.#hasGap ||= isOld && logStartOffset > 0 && first <= logStartOffset;
    // The newest records cost little, and are read whatever the clocks say.
    return Math.max(logStartOffset, Math.min(first, highWatermark - SHORT_RANGE));
  }

  async #readPartition(partition: Partition): Promise<void> {
    const tally = this.#tally;
    const end = partition.highWatermark;
    let offset = this.#offsets.get(partition) ?? (await this.#startOf(partition));
    // Each change of the phase restarts the scan, so that it skips more.
    while (offset < end && tally.missingCount > 0 && !this.#scanner.isExhausted) {
      const wasWaiting = tally.state === 'waiting';
      const hadMany = tally.missingCount > INDEXED_DEVICES_MAX;
      if (!wasWaiting) this.#scanner.allow(SETTLED_BYTES_MAX);
      offset = await this.#scanner.scan(partition, offset, end, {
        needle: this.#key,
        query: hadMany || end - offset <= SHORT_RANGE ? undefined : this.#queryOfMissing(partition),
        visit: (cursor) => {
          this.#count(cursor);
          if (wasWaiting && tally.state !== 'waiting') return true;
          return tally.missingCount <= (hadMany ? INDEXED_DEVICES_MAX : 0);
        },
      });
    }
    this.#hasGap ||= offset < end;
    this.#offsets.set(partition, Math.max(offset, end));
  }

  /** A receipt's MQTT topic is `TOPIC/CLIENT`. */
  #queryOfMissing({ topic }: Partition): TopicQuery {
    const filters = this.#tally
      .missingNames()
      .map((name) => `${topic}/${name.replaceAll(/[%/+#]/g, encodeURIComponent)}`);
    return this.#hub.topicIndex.query(filters, { owner: this.#scanner.owner });
  }

  #count({ bytes, keyStart, keyEnd, valueStart, valueEnd, timestampMs, arrivalStamp }: RecordCursor): void {
    if (keyStart < 0 || valueStart < 0 || this.#key.compare(bytes, keyStart, keyEnd) !== 0) return;
    const receipt = parseReceipt(bytes.toString('utf8', valueStart, valueEnd));
    if (receipt && !this.#precedesCommand(arrivalStamp)) this.#tally.add(receipt, timestampMs);
  }

  /** In a re-created topic, a command can have both the ID and the offset of an earlier one. */
  #precedesCommand(arrivalStamp: number): boolean {
    const { cluster, arrivals } = this.#hub;
    if (arrivalStamp >= this.#command.arrivalStamp) return false;
    return cluster.multiNode === undefined || arrivals.timeOf(arrivalStamp) < this.#sinceMs;
  }
}

/** The partition to which the receipts of this ID are written now. */
export function receiptsPartition(hub: Hub, id: string): Partition | undefined {
  const partitions = receiptsPartitions(hub);
  return partitions.length === 0
    ? undefined
    : partitions[hub.partitionFor(Buffer.from(id), partitions.length)];
}

/** The topic may have held other records before it got the receipts. */
function parseReceipt(text: string): Receipt | undefined {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
