// Serves other nodes' writes, reads and queries for the partitions that this node leads.

import { RequestFence } from '../../../protocols/cluster/request-fence.ts';
import type { PeerIdentity } from '../../../protocols/port/index.ts';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { copyBatch, STAMP_BYTES_MAX } from '../../../storage/index.ts';
import type { LeaderQuery } from '../../hub/leader-proxy.ts';
import type { HubPartition } from '../../hub/partition.ts';
import type { ForwardingContext } from './context.ts';
import { FORWARD_TIMEOUT_MS, LEADER_TIMEOUT_MS, READ_BYTES_MAX } from './limits.ts';
import {
  type Addressed,
  type AppendReply,
  type AppendRequest,
  type CommitTailRequest,
  METHOD,
  type Numbered,
  type QueryRequest,
  type ReadReply,
  type ReadRequest,
  type Reported,
} from './messages.ts';
import { reportOf } from './offset-feed.ts';
import type { ArrivalFeed } from './ordering/arrival-feed.ts';
import { stampsOf } from './ordering/group.ts';
import {
  type LockRequest,
  ORDER_METHOD,
  type ReportReply,
  type ReportRequest,
  type ReserveRequest,
  type UnlockRequest,
} from './ordering/messages.ts';
import { Reservations } from './ordering/reservations.ts';

interface PendingAppend {
  readonly request: AppendRequest;
  answer(reply: Promise<AppendReply | undefined> | undefined): void;
}

const QUERIES: readonly LeaderQuery[] = [
  'offsetForTime',
  'offsetOfMaxTimestamp',
  'segments',
  'previewStart',
  'positionOf',
  'deleteRecords',
];

export class LeaderService {
  readonly #context: ForwardingContext;
  readonly #find: (key: string) => HubPartition | undefined;
  readonly #feed: ArrivalFeed;
  readonly #fence = new RequestFence();
  readonly #reservations: Reservations;
  /** The first requests of an incomplete group, by node. */
  readonly #groups = new Map<number, PendingAppend[]>();

  constructor(
    context: ForwardingContext,
    find: (key: string) => HubPartition | undefined,
    feed: ArrivalFeed,
  ) {
    this.#context = context;
    this.#feed = feed;
    this.#find = find;
    this.#reservations = new Reservations(context, find, (address) => this.#ledPartition(address));
  }

  /** Returns the functions that stop serving. */
  serve(): (() => void)[] {
    const { peers, linger } = this.#context;
    const reservations = this.#reservations;
    return [
      () => reservations.close(),
      peers.handle(ORDER_METHOD.RESERVE, async (request: ReserveRequest, { nodeId }) => {
        linger.end();
        this.#abandonGroup(nodeId);
        const reply = reservations.reserve(nodeId, request);
        // The refusals of earlier batches are sent first.
        await nextTurn();
        return reply;
      }),
      peers.handle(ORDER_METHOD.LOCK, (request: LockRequest, { nodeId }) => {
        linger.end();
        this.#abandonGroup(nodeId);
        return reservations.lock(nodeId, request);
      }),
      peers.handle(ORDER_METHOD.UNLOCK, (request: UnlockRequest, { nodeId }) => {
        linger.end();
        reservations.release(nodeId, request);
      }),
      peers.handle(ORDER_METHOD.REPORT, (request: ReportRequest) => this.report(request)),
      peers.handle(
        METHOD.APPEND,
        (request: AppendRequest, from) =>
          new Promise<AppendReply | undefined>((answer) => this.#onAppend({ request, answer }, from)),
      ),
      peers.handle(METHOD.COMMIT_TAIL, (request: CommitTailRequest, from) => {
        const { nodeId } = from;
        linger.end();
        this.#abandonGroup(nodeId);
        const isAdmitted = this.#admit(request, from);
        return new Promise((answer) =>
          reservations.submit({
            nodeId,
            keys: [request.key],
            run: () => answer(this.#commitTail(request, isAdmitted)),
          }),
        );
      }),
      peers.handle(METHOD.READ, (request: ReadRequest) => this.#read(request)),
      peers.handle(METHOD.QUERY, (request: QueryRequest) => this.#query(request)),
    ];
  }

  /** The reservations' leases bound the wait. */
  async report({ after, topicIds }: ReportRequest): Promise<ReportReply> {
    await this.#reservations.whenSettled(topicIds);
    return { ...this.#feed.reportAfter(after), catalogRevision: this.#context.catalogRevision };
  }

  #ledPartition({ key, leaderEpoch }: Addressed): HubPartition | undefined {
    const handle = this.#find(key);
    return handle?.isLeader && handle.leaderEpoch === leaderEpoch ? handle : undefined;
  }

  /** Refuses a request from an ended broker epoch, and one that was delayed on a connection that has been replaced. */
  #admit({ brokerEpoch, requestNumber }: Numbered, { nodeId }: PeerIdentity): boolean {
    const isLive = this.#context.view.live.get(nodeId) === brokerEpoch;
    return isLive && this.#fence.admit({ nodeId, brokerEpoch }, requestNumber);
  }

  /**
   * Appends the sporadic messages of all nodes in one turn, so that they share replication frames and flushes. Requests keep
   * their order, as the fence requires: one that cannot wait ends the linger first.
   */
  #onAppend(append: PendingAppend, from: PeerIdentity): void {
    const { linger } = this.#context;
    const { key, clientPauseMs, recordCount } = append.request;
    const lingers = linger.admits(clientPauseMs, recordCount);
    const proxy = this.#find(key)?.proxy;
    if (proxy !== undefined) proxy.hasLingered = lingers;
    if (lingers) {
      linger.add({ onLingerEnded: () => this.#collect(append, from) });
      linger.wait();
    } else this.#collect(append, from);
  }

  /** Appends a batch once its group is complete and their partitions are free. */
  #collect(append: PendingAppend, from: PeerIdentity): void {
    const { nodeId } = from;
    const { key, group, round, brokerEpoch } = append.request;
    const first = this.#groups.get(nodeId)?.[0]?.request;
    if (first?.group?.id !== group?.id || first?.brokerEpoch !== brokerEpoch) this.#abandonGroup(nodeId);
    if (!this.#admit(append.request, from)) {
      this.#abandonGroup(nodeId);
      if (round !== undefined) this.#reservations.release(nodeId, { lockId: round.lockId, keys: [key] });
      append.answer(undefined);
      return;
    }
    const appends = this.#groups.get(nodeId) ?? [];
    if (appends.push(append) < (group?.size ?? 1)) {
      this.#groups.set(nodeId, appends);
      return;
    }
    this.#groups.delete(nodeId);
    this.#reservations.submit({
      nodeId,
      keys: appends.map(({ request }) => request.key),
      group: appends[0]!.request.group,
      lockId: round?.lockId,
      run: (firstStamp, isReserved) => {
        for (const { request, answer } of appends) {
          const stamps = isReserved
            ? round?.stamps
            : request.group && stampsOf(request.group.ranks, firstStamp);
          answer(this.#append(request, nodeId, stamps?.[1] ?? firstStamp, stamps));
        }
      },
    });
  }

  /** A group's requests are consecutive, so any other request means that the rest were lost. */
  #abandonGroup(nodeId: number): void {
    for (const { answer } of this.#groups.get(nodeId) ?? []) answer(undefined);
    this.#groups.delete(nodeId);
  }

  async #append(
    request: AppendRequest,
    nodeId: number,
    firstStamp: number,
    stamps: readonly number[] | undefined,
  ): Promise<AppendReply | undefined> {
    const context = this.#context;
    const handle = this.#ledPartition(request);
    // The sender's broker epoch may have ended while the request waited.
    if (handle === undefined || context.view.live.get(nodeId) !== request.brokerEpoch) return undefined;
    const { producerId, producerEpoch, baseSequence, recordCount, logAppendTime } = request;
    // A log accepts any sequence number from an unknown producer or after a loss, so the batch could overtake a lost one.
    const { log } = handle;
    if (request.isPipelined && !log?.producers?.checksOrderOf(producerId, log.losses.stored.lossOffset))
      return undefined;
    context.catalogRevision = Math.max(context.catalogRevision, request.catalogRevision);
    context.isrRevision = Math.max(context.isrRevision, request.isrRevision);
    const lastStamp = stamps?.at(-1) ?? firstStamp;
    context.arrivals.observe(lastStamp);
    if (request.isDependent) handle.proxy!.noteDependent(lastStamp);
    const appended = handle.appendAt(
      firstStamp,
      {
        acks: 'flushed',
        timeoutMs: FORWARD_TIMEOUT_MS,
        producerId,
        producerEpoch,
        baseSequence,
        recordCount,
        logAppendTime,
        byteLengthHint:
          request.bytes.length + STAMP_BYTES_MAX * (stamps === undefined ? 1 : stamps.length / 2),
      },
      (writer) => copyBatch(request, writer, stamps),
    );
    if (appended.refused !== undefined) return appended;
    const result = await appended.acknowledged;
    return result.refused === undefined
      ? { baseOffset: appended.baseOffset, isrRevision: context.isrRevision }
      : { ...result, isUncertain: true };
  }

  async #commitTail(request: CommitTailRequest, isAdmitted: boolean): Promise<Reported<number> | undefined> {
    const { metadata } = this.#context;
    if (metadata.cachedRevision < request.revision && !(await metadata.sync())) return undefined;
    const handle = this.#ledPartition(request);
    if (handle?.leadership === undefined || !isAdmitted) return undefined;
    const { leadership, logEndOffset } = handle;
    const [committed, isConfirmed] = await Promise.all([
      leadership.whenCommitted(request, logEndOffset, LEADER_TIMEOUT_MS),
      leadership.confirm(),
    ]);
    if (committed.refused !== undefined || !isConfirmed || handle.leadership !== leadership) return undefined;
    return { result: logEndOffset, report: reportOf(request.key, handle) };
  }

  async #read(request: ReadRequest): Promise<ReadReply | undefined> {
    const handle = this.#ledPartition(request);
    if (handle === undefined) return undefined;
    const { key, offset, batchBytesMax } = request;
    const upTo = request.upTo === 'lastStable' ? 'lastStable' : 'highWatermark';
    const range = await handle.readLocal({
      offset,
      maxBytes: Math.min(request.maxBytes, READ_BYTES_MAX),
      batchBytesMax,
      upTo,
    });
    const report = reportOf(key, handle);
    if (range.refused !== undefined)
      return range.refused === 'not-leader' ? undefined : { result: range, report };
    const { nextOffset, aborted, withheldBytes = range.end - range.start } = range;
    if (
      batchBytesMax !== undefined &&
      (range.withheldBytes || withheldBytes > Math.max(batchBytesMax, request.maxBytes))
    ) {
      range.release?.();
      return {
        result: { bytes: Buffer.alloc(0), start: 0, end: 0, nextOffset: offset, withheldBytes },
        report,
      };
    }
    const bytes = Buffer.from(range.bytes.subarray(range.start, range.end));
    range.release?.();
    // The reader knows of records that a new leader has yet to commit again.
    if (nextOffset === offset && !report.isEpochCommitted) return undefined;
    return { result: { bytes, start: 0, end: bytes.length, nextOffset, aborted }, report };
  }

  async #query(request: QueryRequest): Promise<Reported<unknown> | undefined> {
    if (!QUERIES.includes(request.query)) throw new Error('unknown partition query');
    const handle = this.#ledPartition(request);
    if (!handle?.isEpochCommitted) return undefined;
    const result: unknown = await Reflect.apply(handle[request.query], handle, request.parameters);
    return { result, report: reportOf(request.key, handle) };
  }
}
