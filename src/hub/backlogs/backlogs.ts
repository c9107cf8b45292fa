// Makes the built-in retention spare the records that bridges and sinks have yet to forward, and deletes whatever is kept
// beyond its retention when space is short.
//
// Only a partition's leader deletes. It asks the other nodes for the offsets of their forwarders, and a node that is short
// of space asks the leaders of its replicas to give up spared segments.

import type { ForwarderName, Hub, MetricSink, Partition, Service } from '../../../protocols/port/index.ts';
import { lagFrom } from '../../../protocols/records/lag.ts';
import type { LogIdentity } from '../../../storage/base/log-types.ts';
import { sum } from '../../../storage/base/sum.ts';
import type { BacklogGuard, LogStore, Shortage, SparedSegment } from '../../../storage/index.ts';
import type { BrokerConfig } from '../../config/broker-config.ts';
import type { HubPartition } from '../partition.ts';
import {
  configuredForwarders,
  type Forwarder,
  type ForwarderAdmins,
  logKey,
  neededOffset,
  withOffsets,
} from './forwarders.ts';
import { forwarderKey } from './losses.ts';

const FORWARDERS_METHOD = 'backlogs/forwarders';
const SPARED_METHOD = 'backlogs/spared';
const GIVE_UP_METHOD = 'backlogs/give-up';
const PEER_TIMEOUT_MS = 5000;
/** The logs of one retention check share the forwarders' offsets. */
const OFFSETS_AGE_MAX_MS = 1000;
/** Keeps two nodes that are short of space from starting each other's checks continuously. */
const CHECK_PAUSE_MS = 10_000;

type Segment = LogIdentity & SparedSegment;
/** The limit that needs space. Null selects only the backlogs, as `logs` does. */
type Limit = Shortage['limit'] | null;

/** One node's spared segments, and its earlier deletions. */
interface SparedReport {
  readonly segments: readonly Segment[];
  /** The offset up to which segments were given up, by {@link logKey}. A follower frees that space a moment later. */
  readonly givenUpEnds: readonly (readonly [string, number])[];
}

/** A forwarder's records in the partitions that this node leads. */
export interface BacklogView extends ForwarderName {
  /** Unforwarded offsets that are past their retention, and the size of their segments. */
  readonly spared: number;
  readonly sparedBytes: number;
}

export class Backlogs implements BacklogGuard, Service {
  readonly #hub: Hub;
  readonly #store: LogStore;
  readonly #admins: ForwarderAdmins;
  #configured: readonly Forwarder[];
  /** Each forwarder's reports. `atMs` is absent until they have arrived. */
  #latest: { readonly reports: Promise<Forwarder[][]>; atMs?: number } | undefined;
  /** The offsets that this process has given up, by {@link forwarderKey}. */
  readonly #givenUpCounts = new Map<string, number>();
  readonly #givenUpEnds = new WeakMap<Partition, number>();
  /** A segment that is being deleted is neither spared nor freed, so a list of the spared ones waits for this. */
  #deletions: Promise<unknown> = Promise.resolve();
  #checkedAtMs = Number.NEGATIVE_INFINITY;

  constructor(hub: Hub, store: LogStore, config: BrokerConfig, admins: ForwarderAdmins) {
    this.#hub = hub;
    this.#store = store;
    this.#admins = admins;
    this.#configured = configuredForwarders(config);
    store.context.backlogs.guard = this;
    const peers = hub.cluster.multiNode?.peers;
    peers?.handle(FORWARDERS_METHOD, () => this.#localForwarders());
    peers?.handle(GIVE_UP_METHOD, (segments: Segment[]) => this.#delete(segments));
    peers?.handle(SPARED_METHOD, (limit: Limit) => {
      // A new leader finds its spared segments only in a retention check.
      if (hub.clock.monotonic() - this.#checkedAtMs >= CHECK_PAUSE_MS) {
        this.#checkedAtMs = hub.clock.monotonic();
        store.requestMaintenance();
      }
      return this.#report(limit);
    });
  }

  get isInUse(): boolean {
    const { clock, cluster } = this.#hub;
    // The leader's clock may have skipped time that this node's has not.
    return this.#configured.length > 0 || Boolean(clock.guard?.skippedMs) || cluster.multiNode !== undefined;
  }

  reconfigure(config: BrokerConfig): void {
    this.#configured = configuredForwarders(config);
    this.#latest = undefined;
  }

  close(): void {}

  async neededFrom(log: LogIdentity): Promise<number> {
    return Math.min(...(await this.#forwarders()).map((reports) => neededOffset(this.#hub, reports, log)));
  }

  async giveUp({ logs, limit, missingBytes: measure }: Shortage): Promise<boolean> {
    const replicas = new Map(logs.map((log) => [logKey(log), { log, segments: [...log.segments] }]));
    // On a shared volume, the logs that other nodes have open take the same space.
    const isShared = limit === 'disk' && this.#store.context.volume !== undefined;
    const replies = await this.#askAll(SPARED_METHOD, limit, () => this.#report(limit));
    const spared = replies
      .flatMap(({ nodeId, reply }) => reply.segments.map((segment) => ({ nodeId, segment })))
      .filter(({ segment }) => isShared || replicas.has(logKey(segment)))
      .sort((left, right) => right.segment.ageMs - left.segment.ageMs);
    // A copy that is deleted meanwhile may count twice. That only leaves the rest to the next check.
    let awaitingBytes = 0;
    // A former leader reports too. The highest offset sorts last, and so prevails.
    const ends = replies.flatMap(({ reply }) => reply.givenUpEnds).sort((left, right) => left[1] - right[1]);
    for (const [key, end] of new Map(ends)) {
      const { log, segments = [] } = replicas.get(key) ?? {};
      awaitingBytes += sum(segments, ({ endOffset, diskBytes }) => (endOffset <= end ? diskBytes : 0));
      await log?.spaceFreed();
    }
    let missingBytes = (await measure()) - awaitingBytes;
    if (missingBytes <= 0) return awaitingBytes > 0;
    const chosen = new Map<number, Map<string, Segment>>();
    for (const { nodeId, segment } of spared) {
      if (missingBytes <= 0) break;
      missingBytes -= segment.diskBytes;
      chosen.set(nodeId, (chosen.get(nodeId) ?? new Map()).set(logKey(segment), segment));
    }
    const deleted = await Promise.all(
      Array.from(chosen, ([nodeId, segments]) => this.#askToDelete(nodeId, [...segments.values()])),
    );
    return deleted.flat().length > 0;
  }

  get forwarders(): readonly ForwarderName[] {
    return this.#configured;
  }

  /** The forwarders with spared records. */
  async list(): Promise<BacklogView[]> {
    const views: BacklogView[] = [];
    const logs = this.#sparingLogs(null);
    for (const reports of logs.length === 0 ? [] : await this.#forwarders()) {
      const { kind, name } = reports[0]!;
      let [spared, sparedBytes] = [0, 0];
      for (const { partition, segments } of logs) {
        const offset = neededOffset(this.#hub, reports, partition);
        spared += lagFrom(partition, offset, segments.at(-1)!.endOffset);
        sparedBytes += sum(segments, ({ endOffset, diskBytes }) => (endOffset > offset ? diskBytes : 0));
      }
      if (spared > 0) views.push({ kind, name, spared, sparedBytes });
    }
    return views;
  }

  collect(metrics: MetricSink): void {
    if (this.#configured.length === 0) return;
    metrics.add(
      'backlog_spared_bytes',
      sum(this.#localSpared(null), ({ diskBytes }) => diskBytes),
    );
    for (const forwarder of this.#configured) {
      const { kind, name } = forwarder;
      const count = this.#givenUpCounts.get(forwarderKey(forwarder)) ?? 0;
      metrics.add('backlog_given_up_records_total', count, { kind, name });
    }
  }

  #forwarders(): Promise<Forwarder[][]> {
    const { clock } = this.#hub;
    const nowMs = clock.monotonic();
    if (this.#latest !== undefined && nowMs - (this.#latest.atMs ?? nowMs) < OFFSETS_AGE_MAX_MS)
      return this.#latest.reports;
    const reports = this.#askAll(FORWARDERS_METHOD, null, () => this.#localForwarders()).then((replies) => {
      const forwarders = replies.flatMap(({ reply }) => reply);
      const byName = Map.groupBy(forwarders, forwarderKey);
      if (this.#latest?.reports === reports) this.#latest.atMs = clock.monotonic();
      return [...byName.values()];
    });
    this.#latest = { reports };
    return reports;
  }

  #localForwarders(): Promise<Forwarder[]> {
    return Promise.all(this.#configured.map((forwarder) => withOffsets(forwarder, this.#admins)));
  }

  #sparingLogs(
    limit: Limit,
  ): { readonly partition: Partition; readonly segments: readonly SparedSegment[] }[] {
    return this.#hub.topics
      .list()
      .flatMap(({ partitions }) => partitions)
      .map((partition) => ({
        partition,
        segments: ((partition as HubPartition).log?.spared ?? []).filter(
          ({ isUnconfirmed }) => !isUnconfirmed || limit === 'disk',
        ),
      }))
      .filter(({ segments }) => segments.length > 0);
  }

  /** Ages never rise within a log, because a segment is deleted only with those before it. */
  #localSpared(limit: Limit): Segment[] {
    return this.#sparingLogs(limit).flatMap(({ partition: { topicId, partition }, segments }) => {
      let ageMs = Number.POSITIVE_INFINITY;
      return segments.map((segment) => {
        ageMs = Math.min(ageMs, segment.ageMs);
        return { ...segment, topicId, partition, ageMs };
      });
    });
  }

  async #report(limit: Limit): Promise<SparedReport> {
    await this.#deletions;
    const givenUpEnds = this.#hub.topics
      .list()
      .flatMap(({ partitions }) => partitions)
      .filter((partition) => this.#givenUpEnds.has(partition))
      .map((partition) => [logKey(partition), this.#givenUpEnds.get(partition)!] as const);
    return { segments: this.#localSpared(limit), givenUpEnds };
  }

  /** Omits the nodes that do not answer. */
  async #askAll<Reply>(
    method: string,
    limit: Limit,
    local: () => Reply | Promise<Reply>,
  ): Promise<{ readonly nodeId: number; readonly reply: Reply }[]> {
    const { cluster } = this.#hub;
    const others = cluster.nodes().filter(({ nodeId }) => nodeId !== cluster.nodeId);
    const replies = others.map(async ({ nodeId }) => {
      const result = await cluster.multiNode!.peers.request<Limit, Reply>(
        nodeId,
        method,
        limit,
        PEER_TIMEOUT_MS,
      );
      return result.failed === undefined ? [{ nodeId, reply: result.reply }] : [];
    });
    return [{ nodeId: cluster.nodeId, reply: await local() }, ...(await Promise.all(replies)).flat()];
  }

  async #askToDelete(nodeId: number, segments: Segment[]): Promise<Segment[]> {
    const { cluster } = this.#hub;
    if (nodeId === cluster.nodeId) return this.#delete(segments);
    const { peers } = cluster.multiNode!;
    const result = await peers.request<Segment[], Segment[]>(
      nodeId,
      GIVE_UP_METHOD,
      segments,
      PEER_TIMEOUT_MS,
    );
    return result.failed === undefined ? result.reply : [];
  }

  #delete(segments: readonly Segment[]): Promise<Segment[]> {
    const deleting = this.#deletions.then(() => this.#deleteThrough(segments));
    this.#deletions = deleting;
    return deleting;
  }

  /** Deletes each segment that is still spared, with the ones before it. Returns those that are gone. Never rejects. */
  async #deleteThrough(segments: readonly Segment[]): Promise<Segment[]> {
    const { topics, log: logger } = this.#hub;
    const forwarders = await this.#forwarders();
    const deleted: Segment[] = [];
    for (const segment of segments) {
      const { endOffset } = segment;
      const partition = topics.getById(segment.topicId)?.partitions[segment.partition];
      const log = (partition as HubPartition | undefined)?.log;
      if (partition === undefined || log === undefined) continue;
      // Another node that lacks the same space may have asked first.
      if (log.logStartOffset >= endOffset) deleted.push(segment);
      if (!log.spared.some((each) => each.endOffset === endOffset)) continue;
      const losses = forwarders.map((reports) => ({
        forwarder: reports[0]!,
        count: lagFrom(partition, neededOffset(this.#hub, reports, partition), endOffset),
      }));
      await log
        .deleteRecords(endOffset)
        .catch((error: unknown) => logger.warn('log.not-maintained', { log: log.name, error }));
      if (log.logStartOffset < endOffset) continue;
      deleted.push(segment);
      this.#givenUpEnds.set(partition, endOffset);
      if (segment.isUnconfirmed) logger.warn('log.expired-for-space', { log: log.name, endOffset });
      // The disk may be too full to store the losses before this.
      await log.spaceFreed();
      for (const { forwarder, count } of losses.filter(({ count }) => count > 0)) {
        const { kind, name } = forwarder;
        const key = forwarderKey(forwarder);
        this.#givenUpCounts.set(key, (this.#givenUpCounts.get(key) ?? 0) + count);
        this.#hub.losses.add(forwarder, { space: count });
        logger.warn('backlog-given-up', {
          [kind]: name,
          topic: partition.topic,
          partition: partition.partition,
          count,
        });
      }
    }
    // A failed write is retried. An unreachable etcd must not delay further deletions.
    this.#hub.losses.store().catch(() => {});
    return deleted;
  }
}
