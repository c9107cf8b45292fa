// A client's QoS 2 publishes that await PUBREL, with their log positions. Used to detect duplicates after a crash.

import { LazyMap } from '../../../../storage/base/lazy-map.ts';
import type { Partition } from '../../../port/index.ts';
import { LISTED_EXCHANGES_MAX, type ReceivedState } from '../../sessions/persistence/received-state.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import { topicPartitionKey } from '../../sessions/state-records/log-positions.ts';
import { PacketIdSet } from '../../sessions/state-records/packet-id-set.ts';
import type { ReceivedPublish, StoredReceived } from '../../sessions/state-records/session-records.ts';
import type { Qos2Recovery } from './qos2-recovery.ts';

type Publish = LogPosition & { isStored: boolean };

type Checkpoints = Pick<Qos2Recovery, 'ensureCheckpoint' | 'scanStart'>;

export class ReceivedPublishes implements ReceivedState {
  readonly nextNumber: number;
  readonly #checkpoints: Checkpoints;
  readonly #publishes = new LazyMap<number, Publish>();
  /** One past the last publish of this session, in each partition that it publishes to. */
  readonly #nextPositions = new LazyMap<string, LogPosition>();
  /** See {@link LISTED_EXCHANGES_MAX}. */
  #unlisted: PacketIdSet | undefined;

  constructor(stored: StoredReceived, sessionNumber: number, checkpoints: Checkpoints) {
    this.nextNumber = sessionNumber;
    this.#checkpoints = checkpoints;
    for (const publish of stored.publishes) {
      if (stored.publishes.length > LISTED_EXCHANGES_MAX) this.#addToBitmap(publish.packetId);
      else this.#publishes.set(publish.packetId, { ...publish, isStored: true });
    }
    for (const position of stored.completeUpTo)
      this.#nextPositions.set(topicPartitionKey(position), position);
  }

  prepare(partition: Partition): undefined | Promise<void> {
    return this.#checkpoints.ensureCheckpoint(partition);
  }

  /** Records an append that is not yet durable. */
  recordAppend(packetId: number, { topicId, partition }: Partition, offset: number): void {
    // An append that was refused at once has no offset, and must not reset the session's position.
    if (offset < 0) return;
    this.#publishes.set(packetId, { topicId, partition, offset, isStored: false });
    const nextPosition = { topicId, partition, offset: offset + 1 };
    this.#nextPositions.set(topicPartitionKey(nextPosition), nextPosition);
  }

  /** Records that the publish's append is durable. */
  stored(packetId: number): void {
    const publish = this.#publishes.get(packetId);
    if (publish === undefined) return;
    publish.isStored = true;
    if (this.#publishes.size + (this.#unlisted?.size ?? 0) <= LISTED_EXCHANGES_MAX) return;
    this.#publishes.delete(packetId);
    this.#addToBitmap(packetId);
  }

  #addToBitmap(packetId: number): void {
    this.#unlisted ??= new PacketIdSet();
    this.#unlisted.add(packetId);
  }

  /** The append failed, so its offset will be reused for another record. */
  refused(packetId: number): void {
    const publish = this.#publishes.get(packetId);
    this.release(packetId);
    if (publish === undefined) return;
    const nextPosition = this.#nextPositions.get(topicPartitionKey(publish));
    if (nextPosition !== undefined && nextPosition.offset > publish.offset) {
      this.#nextPositions.set(topicPartitionKey(publish), { ...nextPosition, offset: publish.offset });
    }
  }

  release(packetId: number): void {
    this.#publishes.delete(packetId);
    this.#unlisted?.delete(packetId);
    if (this.#unlisted?.size === 0) this.#unlisted = undefined;
  }

  /** Positions of appends that may still fail. */
  pendingAppends(): LogPosition[] {
    return [...this.#publishes.values()].filter(({ isStored }) => !isStored);
  }

  /** Positions at or below the start of the recovery scan need not be stored. */
  snapshot(): StoredReceived {
    const completeUpTo = new Map(this.#nextPositions);
    const publishes: ReceivedPublish[] = [];
    for (const [packetId, publish] of this.#publishes) {
      const { topicId, partition, offset } = publish;
      if (publish.isStored) {
        publishes.push({ packetId, topicId, partition, offset });
        continue;
      }
      // The outcome is unknown, so leave this publish to the recovery scan.
      const key = topicPartitionKey(publish);
      const nextPosition = completeUpTo.get(key);
      if (nextPosition === undefined || nextPosition.offset > offset)
        completeUpTo.set(key, { topicId, partition, offset });
    }
    for (const [key, position] of completeUpTo) {
      const scanStartOffset = this.#checkpoints.scanStart(position);
      if (position.offset <= scanStartOffset) completeUpTo.delete(key);
      if (scanStartOffset === Number.POSITIVE_INFINITY) this.#nextPositions.delete(key);
    }
    return { completeUpTo: [...completeUpTo.values()], publishes, bitmap: this.#unlisted?.toBitmap() };
  }
}
