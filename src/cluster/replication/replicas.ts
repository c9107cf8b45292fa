// Runs the replicas of one node, their connections and their shared timer.
import type { MetricSink, Timer } from '../../../protocols/port/index.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import { type LogConfig, type MetaChange, type PartitionLog, StorageError } from '../../../storage/index.ts';
import { ReplicaCheckpoint } from '../../../storage/replica/index.ts';
import { localPlacements, type Placements } from '../../hub/log-dirs.ts';
import type { HubPartition } from '../../hub/partition.ts';
import { TOPIC_PREFIX, type TopicRecord } from '../../hub/topics/meta-records.ts';
import { liveKey, partitionKey } from '../metadata/records.ts';
import type { PeerChannel } from '../peers/peer-network.ts';
import { CatchUpRate } from './catch-up-rate.ts';
import { healthyBrokerEpoch, type ReplicationContext } from './context.ts';
import { FollowerLink } from './follower-link.ts';
import { LeaderLink } from './leader-link.ts';
import { CHECKPOINT_INTERVAL_MS, LOG_CHANGES_MAX, SILENCE_MAX_MS, TICK_MS } from './limits.ts';
import { LocalLog } from './local-log.ts';
import { type Frame, REPLICATION_SERVICE } from './messages.ts';
import { RecordWriter } from './record-writer.ts';
import { Repairs } from './repairs.ts';
import { Replica, type ReplicaOwner } from './replica.ts';
import type { ReplicaHost, Replicas } from './replica-host.ts';

export function createReplicas(host: ReplicaHost): Replicas {
  return new NodeReplicas(host);
}

class NodeReplicas implements Replicas, ReplicaOwner {
  readonly #host: ReplicaHost;
  readonly #context: ReplicationContext;
  readonly #catchUpRate: CatchUpRate;
  /** By the key of the partition's record. */
  readonly #replicas = new Map<string, Replica>();
  /** These three have at most one entry per node. */
  readonly #leaderLinks = new Map<number, LeaderLink>();
  readonly #followerLinks = new Map<number, FollowerLink>();
  readonly #healthyEpochs = new Map<number, number | undefined>();
  readonly #stopWatching: () => void;
  #timer: Timer;
  #sinceCheckpointMs = 0;
  #hasRegistered = false;
  #endingRegistration: Promise<void> | undefined;
  #closing: Promise<void> | undefined;

  constructor(host: ReplicaHost) {
    this.#host = host;
    this.#context = {
      host,
      records: new RecordWriter(host.metadata),
      checkpoint: new ReplicaCheckpoint(host.store),
      logChanges: new Semaphore(LOG_CHANGES_MAX),
      repairs: new Repairs(host, this),
      ticking: new Set(),
      counters: {
        isrShrinks: 0,
        isrExpansions: 0,
        sentBytes: 0,
        receivedBytes: 0,
        truncations: 0,
        resets: 0,
      },
    };
    this.#catchUpRate = new CatchUpRate(host);
    this.#stopWatching = host.metadata.onChange((changes) => this.#onMetadataChanged(changes));
    host.network.accept<Frame>(REPLICATION_SERVICE, (channel) => this.#accept(channel));
    this.#timer = host.clock.setTimer(TICK_MS, () => this.#tick());
  }

  async add(handle: HubPartition, logConfig: () => LogConfig): Promise<void> {
    const { topic, topicId, partition } = handle;
    handle.assign(undefined, handle.leaderEpoch, undefined);
    const record = this.#host.metadata.cached(`${TOPIC_PREFIX}${topic}`)?.value as TopicRecord | undefined;
    // The topic may have been deleted since the handle was created.
    if (record?.topicId !== topicId || this.#closing !== undefined) return;
    const name = { topic, topicId, partition, logId: record.logIds[partition]!, internal: record.internal };
    const local = new LocalLog(this.#context, name, logConfig, !this.#hasRegistered);
    const replica = new Replica(this.#context, this, handle, local);
    this.#replicas.set(replica.key, replica);
    await this.#context.checkpoint.load();
    await replica.start();
  }

  async remove(handle: HubPartition): Promise<void> {
    const replica = this.#replicaOf(handle);
    if (replica === undefined) return;
    await replica.stop();
    this.#replicas.delete(replica.key);
    this.#context.checkpoint.delete(replica.local.name.logId);
  }

  async reopen(handle: HubPartition): Promise<boolean> {
    return (await this.#replicaOf(handle)?.reopen()) ?? false;
  }

  startPlacements(): Placements {
    return localPlacements(this.#host.store, {
      whileClosed: async ({ topicId, partition }, work) =>
        this.#replicas.get(partitionKey(topicId, partition))?.whileClosed(work),
    });
  }

  onBrokerEpochChanged(): void {
    if (!this.#hasRegistered && this.#host.brokerEpoch !== undefined) {
      this.#hasRegistered = true;
      this.#forgetDeletedLogs();
    }
    this.#reconcileAll();
  }

  setHandingOver(isHandingOver: boolean): void {
    for (const replica of this.#replicas.values()) replica.leader?.setHandingOver(isHandingOver);
  }

  followerOffsets(handle: HubPartition): ReadonlyMap<number, number> | undefined {
    const followers = this.#replicaOf(handle)?.leader?.followers;
    return (
      followers && new Map(Array.from(followers, ([nodeId, { offset }]) => [nodeId, Math.max(0, offset)]))
    );
  }

  collect(sink: MetricSink): void {
    const { counters } = this.#context;
    let lagMax = 0;
    for (const { leader } of this.#replicas.values()) {
      if (leader === undefined) continue;
      const { logStartOffset, logEndOffset } = leader.log;
      for (const { offset } of leader.followers.values())
        lagMax = Math.max(lagMax, logEndOffset - Math.max(offset, logStartOffset));
    }
    sink.add('replica_lag_max', lagMax);
    sink.add('isr_changes_total', counters.isrShrinks, { change: 'shrink' });
    sink.add('isr_changes_total', counters.isrExpansions, { change: 'expand' });
    sink.add('replication_bytes_total', counters.sentBytes, { direction: 'sent' });
    sink.add('replication_bytes_total', counters.receivedBytes, { direction: 'received' });
    sink.add('replica_truncations_total', counters.truncations, { kind: 'diverged' });
    sink.add('replica_truncations_total', counters.resets, { kind: 'reset' });
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  linkTo(leaderId: number): FollowerLink {
    return this.#followerLinks.getOrInsertComputed(leaderId, () => new FollowerLink(this.#host, leaderId));
  }

  logOf(key: string): PartitionLog | undefined {
    return this.#replicas.get(key)?.local.log;
  }

  continueAfterRepair(key: string): void {
    this.#replicas.get(key)?.continueAfterRepair();
  }

  discardUncommitted(log: PartitionLog, offset: number): void {
    this.#replicas.get(partitionKey(log.topicId, log.partition))?.discardUncommitted(log, offset);
  }

  answerFollowers(key: string): void {
    for (const link of this.#leaderLinks.values()) link.answer(key);
  }

  async endPreviousRegistration(): Promise<void> {
    if (this.#hasRegistered) return;
    this.#endingRegistration ??= this.#deleteLiveKey();
    await this.#endingRegistration;
  }

  /** While the key exists, a leader could add this node to an ISR for what the previous process acknowledged. */
  async #deleteLiveKey(): Promise<void> {
    const { metadata, nodeId } = this.#host;
    const key = liveKey(nodeId);
    const revision = metadata.cached(key)?.revision;
    if (revision === undefined) return;
    const { outcome } = await metadata.settle({ if: [{ key, revision }], delete: [key] });
    if (outcome === 'unknown') throw new StorageError('closed', 'the metadata store is closed');
  }

  #replicaOf({ topicId, partition }: HubPartition): Replica | undefined {
    return this.#replicas.get(partitionKey(topicId, partition));
  }

  #accept(channel: PeerChannel<Frame>): void {
    if (this.#closing !== undefined) {
      channel.close();
      return;
    }
    const { nodeId } = channel.peer;
    this.#leaderLinks.get(nodeId)?.close();
    const leaderOf = (key: string) => this.#replicas.get(key)?.leader;
    this.#leaderLinks.set(nodeId, new LeaderLink(this.#context, channel, this.#catchUpRate, leaderOf));
  }

  #onMetadataChanged(changes: readonly MetaChange[]): void {
    // The checkpoint records which logs acknowledge unflushed records, and that setting may have changed.
    if (changes.some(({ key }) => key.startsWith(TOPIC_PREFIX) || key === 'settings'))
      this.#sinceCheckpointMs = CHECKPOINT_INTERVAL_MS;
    if (changes.some(({ key }) => key.startsWith('live/') || key.startsWith('node/'))) this.#reconcileAll();
    else for (const { key } of changes) this.#replicas.get(key)?.reconcile();
  }

  #reconcileAll(): void {
    for (const replica of this.#replicas.values()) replica.reconcile();
  }

  #tick(): void {
    this.#timer = this.#host.clock.setTimer(TICK_MS, () => this.#tick());
    this.#checkNodes();
    for (const leader of [...this.#context.ticking]) leader.tick();
    this.#catchUpRate.tick();
    for (const link of this.#leaderLinks.values()) link.resume();
    this.#sinceCheckpointMs += TICK_MS;
    if (this.#sinceCheckpointMs >= CHECKPOINT_INTERVAL_MS) void this.#saveCheckpoint(false);
  }

  /** Idle partitions get no ticks, so a change in a node's health is passed on to them. */
  #checkNodes(): void {
    for (const nodeId of this.#leaderLinks.keys()) {
      const brokerEpoch = healthyBrokerEpoch(this.#host, nodeId);
      if (brokerEpoch === this.#healthyEpochs.get(nodeId)) continue;
      this.#healthyEpochs.set(nodeId, brokerEpoch);
      this.#reconcileAll();
    }
    // After a network partition, a new connection works sooner than TCP's next retransmission.
    for (const [nodeId, link] of this.#followerLinks) {
      if (this.#host.silenceMs(nodeId) >= SILENCE_MAX_MS) link.disconnect();
    }
  }

  /** Drops the checkpoints of topics that were deleted while this node was down. */
  #forgetDeletedLogs(): void {
    const { checkpoint } = this.#context;
    const logIds = new Set(Array.from(this.#replicas.values(), ({ local }) => local.name.logId));
    for (const logId of checkpoint.logIds()) {
      if (!logIds.has(logId)) checkpoint.delete(logId);
    }
  }

  /** Never rejects. */
  async #saveCheckpoint(isFinal: boolean): Promise<void> {
    this.#sinceCheckpointMs = 0;
    for (const { local } of this.#replicas.values()) local.updateCheckpoint(isFinal);
    try {
      await this.#context.checkpoint.save();
    } catch (error) {
      this.#host.log.warn('replica-checkpoint-failed', { error });
    }
  }

  async #close(): Promise<void> {
    this.#timer.cancel();
    this.#stopWatching();
    this.#context.repairs.close();
    const stopping = Array.from(this.#replicas.values(), async (replica) => {
      await replica.stop();
      await replica.local.log?.flush();
    });
    for (const link of this.#leaderLinks.values()) link.close();
    for (const link of this.#followerLinks.values()) link.disconnect();
    await Promise.all(stopping);
    await this.#saveCheckpoint(true);
  }
}
