// Asks every node for its recent appends. The request carries this node's clock, so any later append gets a higher stamp.
import type { ArrivalMark, ArrivalSync } from '../../../../protocols/port/arrivals.ts';
import type { ArrivalListener } from '../../../../protocols/port/data-plane.ts';
import type { Partition } from '../../../../protocols/port/index.ts';
import { CoalescedWork } from '../../../../storage/base/coalesced-work.ts';
import { withDeadline } from '../../../../storage/base/timeout.ts';
import type { ForwardingContext } from '../context.ts';
import { REPORT_WAIT_MS } from './limits.ts';
import { ORDER_METHOD, type ReportReply, type ReportRequest } from './messages.ts';
import { PromptPeers } from './prompt-peers.ts';

type Find = (key: string) => Partition | undefined;

interface LocalLeader {
  report(request: ReportRequest): Promise<ReportReply>;
}

export class LeaderReports implements ArrivalSync {
  readonly #context: ForwardingContext;
  readonly #local: LocalLeader;
  readonly #find: Find;
  readonly #listener: ArrivalListener;
  readonly #peers: PromptPeers<ReportRequest, ReportReply>;
  /** By node. */
  readonly #positions = new Map<number, { readonly brokerEpoch: number; readonly version: number }>();
  readonly #pulls = new CoalescedWork(() => this.#pullAll());
  #reportedStamp = 0;
  #isEtcdReachable = true;

  constructor(context: ForwardingContext, local: LocalLeader, find: Find, listener: ArrivalListener) {
    this.#context = context;
    this.#local = local;
    this.#find = find;
    this.#listener = listener;
    this.#peers = new PromptPeers(context, ORDER_METHOD.REPORT, REPORT_WAIT_MS);
  }

  reportedStamp(): number {
    return this.#reportedStamp;
  }

  run(): Promise<number> {
    return this.#pulls.run();
  }

  async #pullAll(): Promise<number> {
    const { arrivals, view } = this.#context;
    const stamp = arrivals.next();
    await Promise.all(Array.from(view.live, ([nodeId, brokerEpoch]) => this.#pull(nodeId, brokerEpoch)));
    this.#reportedStamp = stamp;
    return stamp;
  }

  async #pull(nodeId: number, brokerEpoch: number): Promise<void> {
    const position = this.#positions.get(nodeId);
    const after = position?.brokerEpoch === brokerEpoch ? position.version : 0;
    const isLocal = nodeId === this.#context.nodeId;
    const reply = await (isLocal ? this.#local.report({ after }) : this.#peers.ask(nodeId, { after }));
    if (reply === undefined) return;
    this.#positions.set(nodeId, { brokerEpoch, version: reply.version });
    if (reply.reports.some(([key]) => this.#find(key) === undefined)) await this.#learnNewPartitions();
    for (const [key, leaderEpoch, endOffset, numbers] of reply.reports) {
      const marks: ArrivalMark[] = [];
      for (let at = 0; at < numbers.length; at += 2)
        marks.push({ offset: numbers[at]!, stamp: numbers[at + 1]! });
      const partition = this.#find(key);
      if (partition !== undefined) this.#listener(partition, { leaderEpoch, endOffset, marks });
    }
  }

  /** A node that is cut off from etcd waits only once. */
  async #learnNewPartitions(): Promise<void> {
    const { clock, metadata } = this.#context;
    const syncing = metadata.sync().then((isSynced) => {
      this.#isEtcdReachable = isSynced;
    });
    if (this.#isEtcdReachable && (await withDeadline(clock, REPORT_WAIT_MS, syncing)) === 'deadline')
      this.#isEtcdReachable = false;
  }
}
