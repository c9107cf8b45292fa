// Implements the port's `DataPlane`: gives every partition's handle a proxy for its leader, and keeps the proxies in step
// with the metadata.
import type { ArrivalSync } from '../../../protocols/port/arrivals.ts';
import type { ArrivalListener } from '../../../protocols/port/data-plane.ts';
import type {
  AppendRejected,
  DataPlane,
  MetricSink,
  Partition,
  Peers,
  RecordWriter,
} from '../../../protocols/port/index.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import { type ArrivalClock, FlushLinger, type MetaChange } from '../../../storage/index.ts';
import { AdvanceListeners } from '../../hub/advance-listeners.ts';
import type { HubPartition } from '../../hub/partition.ts';
import type { HubTopics } from '../../hub/topics/topics.ts';
import type { NodeContext } from '../metadata/context.ts';
import { FORWARDING_ID_MIN } from '../metadata/producer-ids.ts';
import type { ForwardingContext } from './context.ts';
import type { AtomicBatchOptions, ProducerIdSource } from './forwarder.ts';
import { LeaderService } from './leader-service.ts';
import { READS_PER_LEADER_MAX } from './limits.ts';
import { METHOD, type OffsetReport, type OffsetsReply, type OffsetsRequest } from './messages.ts';
import { OffsetFeed } from './offset-feed.ts';
import { OffsetRefresh } from './offset-refresh.ts';
import { OffsetSource } from './offset-source.ts';
import { ArrivalFeed } from './ordering/arrival-feed.ts';
import { LeaderReports } from './ordering/arrival-sync.ts';
import { Senders } from './ordering/senders.ts';
import { PartitionProxy, type ProxyServices } from './partition-proxy.ts';
import { RangeCache } from './range-cache.ts';
import { SendQueue } from './send-queue.ts';

const EPOCH_ENDED: AppendRejected = {
  refused: 'not-leader',
  message: 'this node has lost its registration in the cluster',
  isUncertain: true,
};

export class ClusterDataPlane implements DataPlane {
  readonly #context: ForwardingContext;
  readonly #services: ProxyServices;
  readonly #feed: OffsetFeed;
  readonly #arrivalFeed = new ArrivalFeed();
  readonly #refresh: OffsetRefresh;
  /** By the key of the partition's record. */
  readonly #proxies = new Map<string, PartitionProxy>();
  /** By node. */
  readonly #sources = new Map<number, OffsetSource>();
  readonly #readPermits = new Map<number, Semaphore>();
  /** The latest report of each partition that the metadata cache has yet to list, until the cache reaches `revision`. */
  readonly #earlyReports = new Map<string, { readonly report: OffsetReport; readonly revision: number }>();
  readonly #epochListeners: AdvanceListeners;
  readonly #leaderService: LeaderService;
  readonly #handleOf = (key: string) => this.#proxies.get(key)?.route.handle;
  readonly #stopSteps: readonly (() => void)[];
  /** Unlike the cache's revision, this ignores other users of etcd, so every node reaches it through its watch. */
  #lastChangeRevision: number;

  constructor(
    node: NodeContext,
    peers: Peers,
    topics: HubTopics,
    producerIds: ProducerIdSource,
    lingerMs: number,
    arrivals: ArrivalClock,
  ) {
    const counters = { queuedBytes: 0, retries: 0, refusals: 0, readBytes: 0, orderTimeouts: 0 };
    const context = {
      ...node,
      peers,
      arrivals,
      sends: new SendQueue(),
      linger: new FlushLinger(node.clock, lingerMs, node.clock),
      counters,
      brokerEpoch: undefined,
      isClosed: false,
      lastRequestNumber: 0,
      catalogRevision: node.view.catalogRevision ?? 0,
      isrRevision: 0,
    };
    this.#context = context;
    this.#services = {
      producerIds,
      senders: new Senders(context),
      syncs: [],
      ranges: new RangeCache(node.clock),
      readPermitsOf: (nodeId) => this.#readPermitsOf(nodeId),
    };
    this.#leaderService = new LeaderService(context, this.#handleOf, this.#arrivalFeed);
    this.#feed = new OffsetFeed(context);
    this.#refresh = new OffsetRefresh(context, { topics, sources: this.#sources, proxyOf });
    this.#epochListeners = new AdvanceListeners((error) =>
      node.log.warn('cluster-task-failed', { task: 'broker epoch listener', reason: String(error) }),
    );
    this.#lastChangeRevision = node.metadata.cachedRevision;
    for (const topic of topics.list()) for (const handle of topic.partitions) this.#add(handle);
    this.#stopSteps = [
      topics.onChange(({ kind, topic }) => {
        for (const handle of topic.partitions as readonly HubPartition[]) {
          if (kind === 'deleted') this.#remove(handle);
          else if (handle.proxy === undefined) this.#add(handle);
        }
        for (const sync of this.#services.syncs)
          sync.onRoutesChanged(kind === 'deleted' ? topic.topicId : undefined);
      }),
      node.metadata.onChange((changes) => this.#onMetadataChanged(changes)),
      peers.handle(METHOD.OFFSETS, (request: OffsetsRequest, { nodeId }) =>
        this.#feed.answer(request, nodeId),
      ),
      ...this.#leaderService.serve(),
    ];
  }

  get brokerEpoch(): number | undefined {
    return this.#context.brokerEpoch;
  }

  brokerEpochOf(nodeId: number): number | undefined {
    return this.#context.view.live.get(nodeId);
  }

  onBrokerEpochChange(listener: () => void): () => void {
    return this.#epochListeners.add(listener);
  }

  isReservedProducerId(producerId: number): boolean {
    return producerId >= FORWARDING_ID_MIN;
  }

  append(partition: Partition, options: AtomicBatchOptions, fill: (writer: RecordWriter) => void) {
    return proxyOf(partition)?.write(fill, options) ?? deletedRejection(partition);
  }

  async commitTail(partition: Partition): Promise<number | undefined> {
    // The caller may be reacting to a change that has yet to reach `#onMetadataChanged`.
    await Promise.resolve();
    return proxyOf(partition)?.commitTail(this.#lastChangeRevision);
  }

  refreshOffsets(topic?: string): Promise<readonly Partition[]> {
    return this.#refresh.run(topic);
  }

  refreshScope(scope: { readonly partitions: readonly Partition[] }): Promise<readonly Partition[]> {
    return this.#refresh.runFor(scope);
  }

  orderNext(connection: object, target: Partition, previous: Partition | undefined): void {
    this.#services.senders.expect(previous && { connection, target, previous: proxyOf(previous)?.forwarder });
  }

  createArrivalSync(listener: ArrivalListener): ArrivalSync {
    const sync = new LeaderReports(this.#context, this.#leaderService, this.#proxies, listener);
    this.#services.syncs.push(sync);
    return sync;
  }

  async askLeader<Request, Reply>(
    partition: Partition,
    method: string,
    request: (leaderEpoch: number) => Request,
    timeoutMs: number,
  ): Promise<Reply | undefined> {
    return proxyOf(partition)?.route.ask<Request, Reply>(method, request, timeoutMs);
  }

  /** Drops the pending writes: other nodes may already have resumed their clients' sessions without them. */
  setBrokerEpoch(brokerEpoch: number | undefined): void {
    if (brokerEpoch === this.brokerEpoch) return;
    this.#context.brokerEpoch = brokerEpoch;
    for (const { forwarder } of this.#proxies.values()) forwarder?.fail(EPOCH_ENDED);
    this.#onBrokerEpochsChanged();
  }

  collect(sink: MetricSink): void {
    const { queuedBytes, retries, refusals, readBytes, orderTimeouts } = this.#context.counters;
    sink.add('cluster_forward_queued_bytes', queuedBytes);
    sink.add('cluster_forward_retries_total', retries);
    sink.add('cluster_forward_failures_total', refusals);
    sink.add('cluster_order_timeouts_total', orderTimeouts);
    sink.add('cluster_remote_read_bytes_total', readBytes);
  }

  close(): void {
    this.#context.isClosed = true;
    this.setBrokerEpoch(undefined);
    for (const stop of this.#stopSteps) stop();
    for (const { route } of this.#proxies.values()) route.interrupt();
    this.#context.linger.end();
    this.#feed.close();
    this.#services.ranges.close();
  }

  #add(handle: HubPartition): void {
    const proxy = new PartitionProxy(this.#context, handle, this.#services);
    this.#proxies.set(proxy.route.key, proxy);
    handle.proxy = proxy;
    handle.onAdvance(() => this.#feed.note(proxy.route));
    handle.onArrival((mark) => {
      this.#arrivalFeed.note(proxy.route, mark);
      if (handle.leadership !== undefined) proxy.onAppended(handle.leaderEpoch, mark);
    });
    this.#arrivalFeed.note(proxy.route, undefined);
  }

  #remove(handle: HubPartition): void {
    const { route, forwarder } = proxyOf(handle)!;
    handle.proxy = undefined;
    this.#proxies.delete(route.key);
    this.#feed.remove(route);
    this.#arrivalFeed.remove(route);
    route.interrupt();
    forwarder?.fail(deletedRejection(handle));
  }

  #onMetadataChanged(changes: readonly MetaChange[]): void {
    this.#lastChangeRevision = changes.at(-1)?.revision ?? this.#lastChangeRevision;
    const context = this.#context;
    context.catalogRevision = Math.max(context.catalogRevision, context.view.catalogRevision ?? 0);
    for (const { key, revision } of changes) {
      const proxy = this.#proxies.get(key);
      if (proxy === undefined) continue;
      const previousIsr = proxy.route.record?.isr;
      this.#updateRoute(proxy);
      if (previousIsr?.some((nodeId) => !proxy.route.record?.isr.includes(nodeId)))
        context.isrRevision = Math.max(context.isrRevision, revision);
      // A node that has left the ISR needs the offsets that it has missed.
      this.#feed.note(proxy.route);
    }
    for (const [key, { report, revision }] of this.#earlyReports) {
      const proxy = this.#proxies.get(key);
      proxy?.applyReport(report);
      if (proxy !== undefined || revision <= this.#context.metadata.cachedRevision)
        this.#earlyReports.delete(key);
    }
    if (!changes.some(({ key }) => key.startsWith('live/'))) return;
    for (const proxy of this.#proxies.values()) this.#updateRoute(proxy);
    this.#onBrokerEpochsChanged();
  }

  #updateRoute({ route, forwarder }: PartitionProxy): void {
    if (route.update()) forwarder?.onLeaderChanged();
    for (const sync of this.#services.syncs) sync.onRoutesChanged();
  }

  #onBrokerEpochsChanged(): void {
    const context = this.#context;
    const live = context.brokerEpoch === undefined ? new Map<number, number>() : context.view.live;
    for (const [nodeId, source] of this.#sources) {
      if (live.get(nodeId) === source.brokerEpoch) continue;
      source.close();
      this.#sources.delete(nodeId);
    }
    for (const [nodeId, brokerEpoch] of live) {
      if (nodeId === context.nodeId || this.#sources.has(nodeId)) continue;
      this.#sources.set(
        nodeId,
        new OffsetSource(context, nodeId, brokerEpoch, (reply) => this.#applyReports(reply)),
      );
    }
    this.#epochListeners.notify();
  }

  #applyReports({ reports, revision }: OffsetsReply): void {
    for (const report of reports) {
      const proxy = this.#proxies.get(report.key);
      if (proxy !== undefined) proxy.applyReport(report);
      else if (
        report.offsets !== undefined &&
        report.leaderEpoch >= (this.#earlyReports.get(report.key)?.report.leaderEpoch ?? 0)
      )
        this.#earlyReports.set(report.key, { report, revision });
    }
  }

  #readPermitsOf(nodeId: number): Semaphore {
    const permits = this.#readPermits.get(nodeId) ?? new Semaphore(READS_PER_LEADER_MAX);
    this.#readPermits.set(nodeId, permits);
    return permits;
  }
}

/** Undefined once the topic is deleted. */
function proxyOf(partition: Partition): PartitionProxy | undefined {
  return (partition as HubPartition).proxy as PartitionProxy | undefined;
}

function deletedRejection({ topic }: Partition): AppendRejected {
  return { refused: 'unknown-topic', message: `topic "${topic}" was deleted` };
}
