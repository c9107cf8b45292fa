// After a crash, finds QoS 2 publishes that reached the log but not their session's state. Each such record carries its
// packet ID and session number, so recovery scans every partition from a stored checkpoint; session state is complete
// below it. A partition's checkpoint is on disk before its first such publish, and advances periodically.
import type { AppendRejected, Clock, Hub, Logger, Partition, Timer } from '../../../port/index.ts';
import { readRanges, UnreadableLog } from '../../../records/read-ranges.ts';
import { busyError } from '../../errors.ts';
import { isInScan, readPublishes } from '../../sessions/persistence/received-state.ts';
import type { SessionStore, StoredRecords } from '../../sessions/persistence/session-store.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import { topicPartitionKey } from '../../sessions/state-records/log-positions.ts';
import type { ReceivedPublish } from '../../sessions/state-records/session-records.ts';

const CHECKPOINT_INTERVAL_MS = 10_000;
const SCAN = { upTo: 'highWatermark', work: 'backlog' } as const;

interface Qos2RecoveryOptions {
  readonly hub: Hub;
  readonly store: SessionStore;
  /** Writes the connected sessions' QoS 2 state. Returns the positions of pending appends, or undefined on failure. */
  checkpoint(): Promise<readonly LogPosition[] | undefined>;
}

interface RecoveredPublish {
  readonly sessionNumber: number;
  readonly publish: ReceivedPublish;
}

/** One client's recovered publishes, and the offsets at which the scan ended. */
interface ScanResult {
  readonly recoveredPublishes: readonly RecoveredPublish[];
  readonly ends: readonly LogPosition[];
}

export class Qos2Recovery {
  readonly #hub: Hub;
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #store: SessionStore;
  readonly #checkpointSessions: Qos2RecoveryOptions['checkpoint'];
  readonly #initialCheckpointWrites = new Map<string, Promise<void>>();
  /** Scan results not yet written to their sessions, by client ID. Checkpoints must not advance past them. */
  readonly #unappliedScans = new Map<string, ScanResult>();
  readonly #stopListening: () => void;
  #timer: Timer | undefined;
  #needsCheckpoint = false;
  #closed = false;

  constructor(options: Qos2RecoveryOptions) {
    this.#hub = options.hub;
    this.#clock = options.hub.clock;
    this.#log = options.hub.log;
    this.#store = options.store;
    this.#checkpointSessions = options.checkpoint;
    this.#stopListening = options.hub.topics.onChange(({ kind, topic }) => {
      if (kind === 'deleted') this.#deleteCheckpoints(topic.topicId);
    });
  }

  /**
   * Call before appending a persistent session's QoS 2 publish. Returns a promise while the partition's first
   * checkpoint is being written; call again once it resolves. Rejects with MqttError if the write fails.
   */
  ensureCheckpoint(partition: Partition): undefined | Promise<void> {
    this.#needsCheckpoint = true;
    this.#timer ??= this.#closed
      ? undefined
      : this.#clock.setTimer(CHECKPOINT_INTERVAL_MS, () => void this.#periodicCheckpoint());
    if (this.#checkpointOffset(partition) !== undefined) return undefined;
    const { topicId } = partition;
    return this.#initialCheckpointWrites.getOrInsertComputed(topicId, () =>
      this.#createCheckpoints(topicId).finally(() => this.#initialCheckpointWrites.delete(topicId)),
    );
  }

  /** The offset at which a recovery scan would start; Infinity if the topic was deleted. */
  scanStart(position: LogPosition): number {
    const checkpoint = this.#checkpointOffset(position);
    if (checkpoint !== undefined) return checkpoint;
    return this.#hub.topics.getById(position.topicId) === undefined ? Number.POSITIVE_INFINITY : 0;
  }

  /** Discards scan results, which must not carry over to the client's next session. */
  sessionEnded(clientId: string): void {
    this.#unappliedScans.delete(clientId);
  }

  /**
   * Scans the logs at startup and updates the sessions. A failed update, as on a full disk, is retried by {@link
   * applyRecovered}.
   */
  async recover(): Promise<void> {
    await this.#finishClusterScans();
    const recoveredPublishes = new Map<string, RecoveredPublish[]>();
    const ends: LogPosition[] = [];
    for (const [topicId, positions] of this.#store.checkpoints()) {
      const topic = this.#hub.topics.getById(topicId);
      if (topic === undefined) {
        this.#deleteCheckpoints(topicId);
        continue;
      }
      for (const position of positions) {
        const partition = topic.partitions[position.partition];
        if (partition === undefined) continue;
        const offset = await this.#scan(partition, position.offset, recoveredPublishes);
        ends.push({ topicId, partition: position.partition, offset });
      }
    }
    for (const [clientId, publishes] of recoveredPublishes) {
      this.#unappliedScans.set(clientId, { recoveredPublishes: publishes, ends });
      const failure = await this.applyRecovered(clientId);
      if (failure === undefined) continue;
      const { message } = failure;
      this.#log.error('mqtt-session-incomplete', { clientId, publishes: publishes.length, message });
    }
    await this.#advance(ends, []);
  }

  /** Writes pending scan results to the session. Must succeed before the session resumes. Never rejects. */
  async applyRecovered(clientId: string): Promise<undefined | AppendRejected> {
    const result = this.#unappliedScans.get(clientId);
    if (result === undefined) return undefined;
    const failure = await this.#updateSession(clientId, result);
    if (failure === undefined) this.#unappliedScans.delete(clientId);
    return failure;
  }

  /** Writes a final checkpoint after all clients have disconnected, so that the next start scans nothing. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#stopListening();
    this.#timer?.cancel();
    await this.#checkpoint();
  }

  /** In a cluster's backup, each publishing session names its own scan. One pass per partition serves them all. */
  async #finishClusterScans(): Promise<void> {
    const sessions = new Map<string, StoredRecords>();
    const starts = new Map<Partition, number>();
    for (const clientId of [...this.#store.unscanned]) {
      const stored = await this.#store.read(clientId).catch(() => undefined); // reported when its client connects
      if (stored !== undefined) sessions.set(clientId, stored);
      for (const { topicId, partition, offset } of stored?.received.scan?.starts ?? []) {
        const handle = this.#hub.topics.getById(topicId)?.partitions[partition];
        if (handle !== undefined) starts.set(handle, Math.min(offset, starts.get(handle) ?? offset));
      }
    }
    const found = new Map<string, RecoveredPublish[]>();
    for (const [partition, offset] of starts) await this.#scan(partition, offset, found);
    const writes = Array.from(sessions, async ([clientId, { received }]) => {
      const byPacketId = new Map(received.publishes.map((publish) => [publish.packetId, publish]));
      for (const { sessionNumber, publish } of found.get(clientId) ?? [])
        if (isInScan(sessionNumber, received.scan!.firstNumber)) byPacketId.set(publish.packetId, publish);
      const publishes = [...byPacketId.values()];
      const failure = await this.#store.write(clientId, { received: { completeUpTo: [], publishes } });
      if (failure === undefined) return;
      const { message } = failure;
      this.#log.error('mqtt-session-incomplete', { clientId, publishes: publishes.length, message });
    });
    await Promise.all(writes);
  }

  #deleteCheckpoints(topicId: string): void {
    if (this.#store.checkpointsOf(topicId).length > 0) void this.#store.writeCheckpoints(topicId, []);
  }

  #checkpointOffset({ topicId, partition }: Pick<LogPosition, 'topicId' | 'partition'>): number | undefined {
    return this.#store.checkpointsOf(topicId).find((position) => position.partition === partition)?.offset;
  }

  async #createCheckpoints(topicId: string): Promise<void> {
    const partitions = this.#hub.topics.getById(topicId)?.partitions ?? [];
    const positions = partitions.map((handle) => ({
      topicId,
      partition: handle.partition,
      offset: this.#checkpointOffset(handle) ?? handle.highWatermark,
    }));
    const failure = await this.#store.writeCheckpoints(topicId, positions);
    if (failure !== undefined) throw busyError(failure.message);
  }

  async #periodicCheckpoint(): Promise<void> {
    await this.#checkpoint();
    this.#timer = undefined;
  }

  async #checkpoint(): Promise<void> {
    if (!this.#needsCheckpoint) return;
    this.#needsCheckpoint = false;
    // Capture the ends first: each earlier publish is then either recorded by its session or reported as pending.
    const ends: LogPosition[] = [];
    for (const [topicId, positions] of this.#store.checkpoints()) {
      const partitions = this.#hub.topics.getById(topicId)?.partitions ?? [];
      for (const { partition } of positions) {
        const handle = partitions[partition];
        if (handle !== undefined && handle.openError === undefined)
          ends.push({ topicId, partition, offset: handle.highWatermark });
      }
    }
    const pendingAppends = await this.#checkpointSessions();
    if (pendingAppends === undefined) {
      this.#needsCheckpoint = true;
      return;
    }
    await this.#advance(ends, pendingAppends);
  }

  /** Advances the checkpoints to `ends`, but not past `pendingAppends`, which a scan must still find. */
  async #advance(ends: readonly LogPosition[], pendingAppends: readonly LogPosition[]): Promise<void> {
    const clamped = clampEnds([...pendingAppends, ...this.#unappliedPositions()], ends);
    const byTopic = Map.groupBy(clamped, ({ topicId }) => topicId);
    for (const [topicId, positions] of byTopic) {
      const storedCheckpoints = this.#store.checkpointsOf(topicId);
      const isNew = positions.some(
        (position) => !storedCheckpoints.some((other) => samePosition(position, other)),
      );
      if (!isNew) continue;
      const advancedPartitions = new Set(positions.map(({ partition }) => partition));
      const unchangedCheckpoints = storedCheckpoints.filter(
        ({ partition }) => !advancedPartitions.has(partition),
      );
      const failure = await this.#store.writeCheckpoints(topicId, [...unchangedCheckpoints, ...positions]);
      // A stale checkpoint only makes the next scan longer.
      if (failure !== undefined)
        this.#log.warn('mqtt-checkpoint-failed', { topicId, message: failure.message });
    }
  }

  #unappliedPositions(): LogPosition[] {
    for (const clientId of this.#unappliedScans.keys())
      if (!this.#mayHaveSession(clientId)) this.#unappliedScans.delete(clientId);
    return [...this.#unappliedScans.values()].flatMap(({ recoveredPublishes }) =>
      recoveredPublishes.map(({ publish }) => publish),
    );
  }

  #mayHaveSession(clientId: string): boolean {
    return this.#store.index.has(clientId) || !this.#store.isServing(clientId);
  }

  /** Returns the offset up to which the partition was scanned. */
  async #scan(
    partition: Partition,
    fromOffset: number,
    recoveredPublishes: Map<string, RecoveredPublish[]>,
  ): Promise<number> {
    const cursor = this.#hub.cursor();
    const { topic, topicId, partition: index, highWatermark: end } = partition;
    try {
      for await (const range of readRanges(partition, fromOffset, end, SCAN))
        for (const { clientId, sessionNumber, packetId } of readPublishes(cursor, range)) {
          const { offset } = cursor;
          if (offset < fromOffset || !this.#mayHaveSession(clientId)) continue;
          recoveredPublishes
            .getOrInsert(clientId, [])
            .push({ sessionNumber, publish: { packetId, topicId, partition: index, offset } });
        }
    } catch (error) {
      if (!(error instanceof UnreadableLog)) throw error;
      this.#log.error('mqtt-search-failed', { topic, partition: index, message: error.message });
      return fromOffset;
    }
    return Math.max(fromOffset, end);
  }

  /** Adds the publishes that the stored session does not yet include. */
  async #updateSession(
    clientId: string,
    { recoveredPublishes, ends }: ScanResult,
  ): Promise<undefined | AppendRejected> {
    if (!this.#store.isServing(clientId)) return unreadableSessionError('its state partition is unavailable');
    let stored: StoredRecords | undefined;
    try {
      stored = await this.#store.read(clientId);
    } catch (error) {
      return unreadableSessionError(error instanceof Error ? error.message : String(error));
    }
    if (stored === undefined) return undefined;
    const { session, received } = stored;
    const completeUpTo = new Map(
      received.completeUpTo.map((position) => [topicPartitionKey(position), position.offset]),
    );
    const missingPublishes = recoveredPublishes.filter(
      ({ sessionNumber, publish }) =>
        sessionNumber === session.sessionNumber &&
        publish.offset >= (completeUpTo.get(topicPartitionKey(publish)) ?? 0),
    );
    if (missingPublishes.length === 0) return undefined;
    const byPacketId = new Map(received.publishes.map((publish) => [publish.packetId, publish]));
    for (const { publish } of missingPublishes) byPacketId.set(publish.packetId, publish);
    return this.#store.write(clientId, {
      received: { completeUpTo: ends, publishes: [...byPacketId.values()] },
    });
  }
}

/** Lowers each end to the smallest of `positions` in the same partition. */
function clampEnds(positions: readonly LogPosition[], ends: readonly LogPosition[]): LogPosition[] {
  const lowestOffsets = new Map<string, number>();
  for (const position of positions) {
    const key = topicPartitionKey(position);
    lowestOffsets.set(key, Math.min(lowestOffsets.get(key) ?? Number.POSITIVE_INFINITY, position.offset));
  }
  return ends.map((end) => ({
    ...end,
    offset: Math.min(end.offset, lowestOffsets.get(topicPartitionKey(end)) ?? end.offset),
  }));
}

function unreadableSessionError(message: string): AppendRejected {
  return { refused: 'storage', message: `Cannot read the session: ${message}` };
}

function samePosition(left: LogPosition, right: LogPosition): boolean {
  return left.topicId === right.topicId && left.partition === right.partition && left.offset === right.offset;
}
