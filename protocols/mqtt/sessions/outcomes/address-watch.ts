// Reads the new records of the command partitions that this node leads, and reports those with a wrong address. No
// session matches such a record, so delivery never sees it. Writers do not wait for this.
import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import { ageMs } from '../../../../storage/base/wall-time.ts';
import { hasDevices, storesCommands } from '../../../mapping/command-storage.ts';
import { deviceTopicsOf } from '../../../mapping/device-topics.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import { getsReceipts } from '../../../mapping/receipts.ts';
import { RecordTopic } from '../../../mapping/record-topic.ts';
import { seekPublishedTopic } from '../../../mapping/routing-headers.ts';
import type { WrongAddress } from '../../../port/devices.ts';
import type {
  Hub,
  Partition,
  RecordCursor,
  RecordRange,
  TailerHandle,
  TopicView,
} from '../../../port/index.ts';
import { offsetBefore } from '../../../records/lag.ts';
import { readReceiptId } from '../../wire/records/receipt-request.ts';
import type { Outcomes } from './outcomes.ts';
import { addressFaultOf } from './wrong-address.ts';

/** A range's receipts are written before the next range is read, so this also bounds their memory. */
const RANGE_BYTES_MAX = 64 * 1024;
/** After a crash or a failover, this many records are examined again, because their receipts may be missing. */
const REPEATED_RECORDS_MAX = 1000;
/** A failover is over by then. A single node can stay down for any time. */
const REPEATED_AGE_MS_MAX = 5 * 60_000;
const REPORTED_MAX = 16;
const REPORT_MS = 3_600_000;

export class AddressWatch {
  readonly #hub: Hub;
  readonly #outcomes: Outcomes;
  readonly #cursor: RecordCursor;
  readonly #topic: RecordTopic;
  /** The values stop the watch. */
  readonly #watched = new Map<Partition, () => void>();
  /** By reason and device, oldest first. */
  readonly #reported = new Map<string, WrongAddress>();
  /** The results of `storesCommands` for the watched topics, until the next {@link update}. */
  readonly #storesCommands = new Map<string, boolean>();
  readonly #stopListening: (() => void)[];
  #isUpdateDue = false;
  #isClosed = false;

  constructor(hub: Hub, outcomes: Outcomes) {
    this.#hub = hub;
    this.#outcomes = outcomes;
    this.#cursor = hub.cursor();
    this.#topic = new RecordTopic(mappingOf(hub).mappings);
    this.#stopListening = [
      hub.topics.onChange(({ topic }) => this.#onTopicChange(topic)),
      hub.mapping.onChange(() => this.update()),
      hub.users.devices.onChange((names) => {
        if (this.#watched.size === 0 || names.some((name) => hub.topics.get(name))) this.update();
      }),
    ];
    this.update();
  }

  /** The wrong addresses of the last hour, newest first. */
  list(): WrongAddress[] {
    const { clock } = this.#hub;
    return [...this.#reported.values()].filter(({ atMs }) => ageMs(clock, atMs) < REPORT_MS).reverse();
  }

  /** Call when the templates of the devices' topics may have changed. */
  update(): void {
    this.#storesCommands.clear();
    if (this.#isUpdateDue) return;
    this.#isUpdateDue = true;
    queueMicrotask(() => {
      this.#isUpdateDue = false;
      this.#watchOnly(this.#isClosed || !hasDevices(this.#hub) ? new Set() : this.#commandPartitions());
    });
  }

  close(): void {
    this.#isClosed = true;
    for (const stop of this.#stopListening.splice(0)) stop();
    this.#watchOnly(new Set());
  }

  /** Each device can have a topic, so a new one must not cause a pass over all of them. */
  #onTopicChange({ name, internal, partitions }: TopicView): void {
    const hub = this.#hub;
    if (partitions.some((partition) => this.#watched.has(partition))) this.update();
    else if (!internal && hasDevices(hub) && storesCommands(hub, name))
      for (const partition of partitions) this.#watched.set(partition, this.#watch(partition));
  }

  #commandPartitions(): Set<Partition> {
    const hub = this.#hub;
    const { allCommandFilters } = deviceTopicsOf(hub.settings);
    return new Set([
      ...hub.topics
        .list()
        .flatMap(({ name, internal, partitions }) =>
          !internal && storesCommands(hub, name) ? partitions : [],
        ),
      ...allCommandFilters.flatMap((filter) => [...mappingOf(hub).redirectStarts(filter).keys()]),
    ]);
  }

  #watchOnly(partitions: ReadonlySet<Partition>): void {
    for (const [partition, stop] of this.#watched) {
      if (partitions.has(partition)) continue;
      stop();
      this.#watched.delete(partition);
    }
    for (const partition of partitions)
      if (!this.#watched.has(partition)) this.#watched.set(partition, this.#watch(partition));
  }

  #watch(partition: Partition): () => void {
    const hub = this.#hub;
    let tailer: TailerHandle | undefined;
    const stop = (): void => {
      tailer?.close();
      tailer = undefined;
    };
    const follow = (): void => {
      const isLed = partition.isLeader && !partition.deleted;
      if (!isLed) stop();
      if (!isLed || tailer !== undefined) return;
      const newFrom = partition.lastStableOffset;
      const repeats = hub.cluster.multiNode !== undefined || hub.settings.followsCrash;
      let position = repeats ? offsetBefore(partition, newFrom, REPEATED_RECORDS_MAX) : newFrom;
      tailer = hub.follow(partition, {
        fromOffset: position,
        maxBytes: RANGE_BYTES_MAX,
        onRange: (range) => {
          const written = this.#examine(partition, range, position, newFrom);
          position = range.nextOffset;
          if (written.length === 0) return yieldIfDue('maintenance');
          return Promise.all(written).then(() => yieldIfDue('maintenance'));
        },
        onRewind: () => {
          stop();
          follow();
        },
      });
    };
    const stopListening = partition.onAdvance(follow);
    follow();
    return () => {
      stopListening();
      stop();
    };
  }

  /** Returns the writes of the receipts. */
  #examine(log: Partition, range: RecordRange, from: number, newFrom: number): Promise<unknown>[] {
    const hub = this.#hub;
    const cursor = this.#cursor;
    const { topic, partition } = log;
    const name = mappingOf(hub).nameOf(topic, partition);
    // In a topic that only has redirected commands, a device's name is an ordinary key.
    const expectsCommands = this.#storesCommands.getOrInsertComputed(topic, () => storesCommands(hub, topic));
    const written: Promise<unknown>[] = [];
    for (cursor.reset(range); cursor.nextBatch();)
      while (cursor.nextRecord()) {
        const { offset } = cursor;
        if (offset < from || offset >= range.nextOffset) continue;
        if (cursor.headerCount === 0 && (!expectsCommands || seekPublishedTopic(cursor))) continue;
        const resolved = this.#topic.read(cursor, name);
        if (resolved.by === 'name' && !expectsCommands) continue;
        const fault = addressFaultOf(hub, topic, cursor, resolved);
        if (fault === undefined) continue;
        const { reason, device, mqttTopic } = fault;
        const atMs = cursor.arrivalStamp === 0 ? hub.clock.now() : hub.arrivals.timeOf(cursor.arrivalStamp);
        if (offset < newFrom && !this.#mayBeUnreported(device, atMs)) continue;
        const id = getsReceipts(hub.settings, mqttTopic) ? readReceiptId(cursor) : undefined;
        if (id || reason === 'wrong-key') this.#report({ ...fault, topic, atMs });
        if (!id || reason === 'unknown') continue;
        const request = { id, mqttTopic: resolved.text, topic, partition, offset, alreadySent: false };
        written.push(this.#outcomes.dropMisaddressed(device, request, reason));
      }
    return written;
  }

  /** A device may have received a command from before its removal. */
  #mayBeUnreported(device: string, atMs: number): boolean {
    const { cluster, clock, users } = this.#hub;
    if (cluster.multiNode !== undefined && ageMs(clock, atMs) > REPEATED_AGE_MS_MAX) return false;
    return atMs >= (users.devices.removed.get(device) ?? 0);
  }

  #report(address: WrongAddress): void {
    const key = `${address.reason} ${address.device}`;
    this.#reported.delete(key);
    this.#reported.set(key, address);
    if (this.#reported.size <= REPORTED_MAX) return;
    // A gateway's many names must not displace the commands that were dropped.
    const entries = [...this.#reported];
    this.#reported.delete((entries.find(([, { reason }]) => reason === 'unknown') ?? entries[0]!)[0]);
  }
}
