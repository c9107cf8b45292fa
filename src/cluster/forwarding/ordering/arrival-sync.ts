// Tells delivery of the appends in a scope. README.md in this folder says when that needs a request to the leaders.
import type { ArrivalMark, ArrivalScope, ArrivalSync } from '../../../../protocols/port/arrivals.ts';
import type { ArrivalListener } from '../../../../protocols/port/data-plane.ts';
import { CoalescedWork } from '../../../../storage/base/coalesced-work.ts';
import { withDeadline } from '../../../../storage/base/timeout.ts';
import { NO_LEADER, partitionKey } from '../../metadata/records.ts';
import type { ForwardingContext } from '../context.ts';
import type { LeaderRoute } from '../leader-route.ts';
import { REPORT_TOPICS_MAX, REPORT_WAIT_MS } from './limits.ts';
import { ORDER_METHOD, type ReportReply, type ReportRequest } from './messages.ts';
import { PromptPeers } from './prompt-peers.ts';

type Report = Parameters<ArrivalListener>[1];
type Routes = ReadonlyMap<string, { readonly route: LeaderRoute }>;

interface LocalLeader {
  report(request: ReportRequest): Promise<ReportReply>;
}

/** A scope with one set of partitions and leaders. */
interface Layout {
  readonly routes: readonly LeaderRoute[];
  /** Rises with each election. */
  readonly epochSum: number;
  readonly leaders: readonly number[];
  readonly topicIds: readonly string[];
  /** Whether every partition commits only what this node has appended. */
  readonly isLocal: boolean;
  readonly pulls: CoalescedWork;
  /** The leaders have reported every record with a lower stamp. 0 until they have been asked. */
  askedStamp: number;
  /** The scope's highest `dependentStamp`, as of `dependentVersion`. */
  dependentStamp: number;
  dependentVersion: number;
}

const EVERYTHING: ArrivalScope = { partitions: [] };

export class LeaderReports implements ArrivalSync {
  readonly #context: ForwardingContext;
  readonly #local: LocalLeader;
  readonly #routes: Routes;
  readonly #listener: ArrivalListener;
  readonly #peers: PromptPeers<ReportRequest, ReportReply>;
  /** By node. */
  readonly #positions = new Map<
    number,
    { readonly brokerEpoch: number | undefined; readonly version: number }
  >();
  readonly #latestReports = new WeakMap<LeaderRoute, Report>();
  readonly #layouts = new WeakMap<
    ArrivalScope,
    ArrivalScope & { readonly version: number; readonly layout: Layout }
  >();
  /** By ID, for each topic that has been in a scope. */
  readonly #dependentStamps = new Map<string, number>();
  #dependentVersion = 0;
  #routesVersion = 0;
  /** The last catalog revision that this node has tried to catch up with. */
  #soughtRevision = 0;
  #isEtcdReachable = true;

  constructor(context: ForwardingContext, local: LocalLeader, routes: Routes, listener: ArrivalListener) {
    this.#context = context;
    this.#local = local;
    this.#routes = routes;
    this.#listener = listener;
    this.#peers = new PromptPeers(context, ORDER_METHOD.REPORT, REPORT_WAIT_MS);
  }

  reportedStamp(scope = EVERYTHING): number {
    if (this.#lacksTopics) return 0;
    const layout = this.#layoutOf(scope);
    const { isrRevision, metadata, arrivals } = this.#context;
    const isInSync = layout.isLocal && isrRevision <= metadata.cachedRevision;
    // One partition is always in order.
    const dependentStamp = layout.routes.length > 1 ? this.#dependentStampOf(layout) : 0;
    return isInSync && layout.askedStamp > dependentStamp ? arrivals.latest : layout.askedStamp;
  }

  async run(scope = EVERYTHING): Promise<number> {
    if (this.#lacksTopics) await this.#learnNewPartitions();
    await this.#layoutOf(scope).pulls.run();
    return this.#lacksTopics ? 0 : this.#layoutOf(scope).askedStamp;
  }

  /** Whether {@link onAppended} is needed. A scope's first report makes up for the appends before it. */
  covers({ handle }: LeaderRoute): boolean {
    return this.#dependentStamps.has(handle.topicId);
  }

  /** Call when partitions, their leaders or their ISRs have changed. */
  onRoutesChanged(deletedTopicId?: string): void {
    this.#routesVersion++;
    if (deletedTopicId !== undefined) this.#dependentStamps.delete(deletedTopicId);
  }

  /** Call when the local log has grown, as a leader or as a follower that has matched its leader. */
  onAppended(route: LeaderRoute, report: Report, dependentStamp: number): void {
    const { topicId } = route.handle;
    if (dependentStamp > (this.#dependentStamps.get(topicId) ?? 0)) {
      this.#dependentStamps.set(topicId, dependentStamp);
      this.#dependentVersion++;
    }
    this.#apply(route, report);
  }

  /** Replies and replicated batches can overtake each other. */
  #apply(route: LeaderRoute, report: Report): void {
    const latest = this.#latestReports.get(route);
    if (latest && (report.leaderEpoch - latest.leaderEpoch || report.endOffset - latest.endOffset) <= 0)
      return;
    this.#latestReports.set(route, report);
    const knownEnd = latest?.leaderEpoch === report.leaderEpoch ? latest.endOffset : 0;
    this.#listener(route.handle, {
      ...report,
      marks: report.marks.filter(({ offset }) => offset >= knownEnd),
    });
  }

  #dependentStampOf(layout: Layout): number {
    if (layout.dependentVersion !== this.#dependentVersion) {
      layout.dependentVersion = this.#dependentVersion;
      for (const topicId of layout.topicIds)
        layout.dependentStamp = Math.max(layout.dependentStamp, this.#dependentStamps.get(topicId) ?? 0);
    }
    return layout.dependentStamp;
  }

  #layoutOf(scope: ArrivalScope): Layout {
    const { partitions } = scope;
    const cached = this.#layouts.get(scope);
    if (cached?.partitions === partitions && cached.version === this.#routesVersion) return cached.layout;
    const entries =
      scope === EVERYTHING
        ? [...this.#routes.values()]
        : partitions.flatMap(
            ({ topicId, partition }) => this.#routes.get(partitionKey(topicId, partition)) ?? [],
          );
    const latest = this.#createLayout(
      entries.map(({ route }) => route).filter(({ leader }) => leader !== NO_LEADER),
    );
    const layout = cached !== undefined && isSameLayout(cached.layout, latest) ? cached.layout : latest;
    this.#layouts.set(scope, { partitions, version: this.#routesVersion, layout });
    return layout;
  }

  #createLayout(routes: readonly LeaderRoute[]): Layout {
    const { nodeId, view, arrivals } = this.#context;
    const layout: Layout = {
      routes,
      epochSum: routes.reduce((sum, { leaderEpoch }) => sum + leaderEpoch, 0),
      leaders: [...new Set(routes.map(({ leader }) => leader))],
      topicIds: [...new Set(routes.map(({ handle }) => handle.topicId))],
      isLocal: routes.every(
        ({ leader, record }) => leader === nodeId || (!view.isSharedVolume && record?.isr.includes(nodeId)),
      ),
      pulls: new CoalescedWork(async () => {
        // The requests carry this node's clock, so any later append gets a higher stamp.
        const stamp = arrivals.next();
        await Promise.all(layout.leaders.map((leader) => this.#pull(leader, layout.topicIds)));
        layout.askedStamp = stamp;
      }),
      askedStamp: 0,
      dependentStamp: routes.reduce((max, { handle }) => Math.max(max, handle.proxy?.dependentStamp ?? 0), 0),
      dependentVersion: -1,
    };
    for (const topicId of layout.topicIds)
      if (!this.#dependentStamps.has(topicId)) this.#dependentStamps.set(topicId, 0);
    return layout;
  }

  async #pull(nodeId: number, topicIds: readonly string[]): Promise<void> {
    const context = this.#context;
    const brokerEpoch = context.view.live.get(nodeId);
    const position = this.#positions.get(nodeId);
    const after = position !== undefined && position.brokerEpoch === brokerEpoch ? position.version : 0;
    const request = { after, ...(topicIds.length <= REPORT_TOPICS_MAX && { topicIds }) };
    const reply = await (nodeId === context.nodeId
      ? this.#local.report(request)
      : this.#peers.ask(nodeId, request));
    if (reply === undefined) return;
    context.catalogRevision = Math.max(context.catalogRevision, reply.catalogRevision);
    if (reply.reports.some(([key]) => !this.#routes.has(key))) await this.#learnNewPartitions();
    this.#positions.set(nodeId, { brokerEpoch, version: reply.version });
    for (const [key, leaderEpoch, endOffset, numbers] of reply.reports) {
      const marks: ArrivalMark[] = [];
      for (let at = 0; at < numbers.length; at += 2)
        marks.push({ offset: numbers[at]!, stamp: numbers[at + 1]! });
      const route = this.#routes.get(key)?.route;
      if (route !== undefined) this.#apply(route, { leaderEpoch, endOffset, marks });
    }
  }

  /** Whether a writer or leader knows of a change to the topics that this node has not seen. It may concern any scope. */
  get #lacksTopics(): boolean {
    const { catalogRevision, metadata } = this.#context;
    return catalogRevision > this.#soughtRevision && catalogRevision > metadata.cachedRevision;
  }

  /** A node that is cut off from etcd waits only once. */
  async #learnNewPartitions(): Promise<void> {
    const { clock, metadata, catalogRevision } = this.#context;
    const syncing = metadata.sync().then((isSynced) => {
      this.#isEtcdReachable = isSynced;
    });
    if (this.#isEtcdReachable && (await withDeadline(clock, REPORT_WAIT_MS, syncing)) === 'deadline')
      this.#isEtcdReachable = false;
    this.#soughtRevision = Math.max(this.#soughtRevision, catalogRevision);
  }
}

function isSameLayout(left: Layout, right: Layout): boolean {
  return (
    left.epochSum === right.epochSum &&
    left.isLocal === right.isLocal &&
    left.routes.length === right.routes.length &&
    left.routes.every((route, index) => route === right.routes[index])
  );
}
