// One partition as reached through its leader: its reported offsets, reads, queries and writes.

import type { ArrivalMark } from '../../../protocols/port/arrivals.ts';
import type {
  AppendRejected,
  Partition,
  Published,
  ReadOptions,
  ReadRejected,
  ReadResult,
  RecordWriter,
  Visibility,
} from '../../../protocols/port/index.ts';
import type { Semaphore } from '../../../storage/base/semaphore.ts';
import type { RetentionLimits } from '../../../storage/index.ts';
import { BatchCursor, STAMPS_PER_MS } from '../../../storage/index.ts';
import type { LeaderProxy, LeaderQuery, OrderHints } from '../../hub/leader-proxy.ts';
import type { HubPartition } from '../../hub/partition.ts';
import type { ForwardingContext } from './context.ts';
import { type AtomicBatchOptions, Forwarder, type ProducerIdSource } from './forwarder.ts';
import { LeaderRoute } from './leader-route.ts';
import { LEADER_TIMEOUT_MS } from './limits.ts';
import {
  type CommitTailRequest,
  METHOD,
  type OffsetReport,
  type QueryRequest,
  type ReadReply,
  type ReadRequest,
  type Reported,
} from './messages.ts';
import type { LeaderReports } from './ordering/arrival-sync.ts';
import { EARLY_ACKNOWLEDGEMENT_MS } from './ordering/limits.ts';
import type { Senders } from './ordering/senders.ts';
import type { RangeCache } from './range-cache.ts';

export interface ProxyServices {
  readonly ranges: RangeCache;
  readonly senders: Senders;
  readonly syncs: LeaderReports[];
  readonly producerIds: ProducerIdSource;
  readPermitsOf(nodeId: number): Semaphore;
}

type QueryResults = { [Query in LeaderQuery]: Awaited<ReturnType<Partition[Query]>> };

const OFFSET_NAMES = ['logStartOffset', 'lastStableOffset', 'highWatermark', 'logEndOffset'] as const;

export class PartitionProxy implements LeaderProxy {
  readonly route: LeaderRoute;
  readonly reported = { logStartOffset: 0, lastStableOffset: 0, highWatermark: 0, logEndOffset: 0 };
  dependentStamp = 0;
  hasLingered = false;
  /** Created by the first write. */
  forwarder: Forwarder | undefined;
  readonly #context: ForwardingContext;
  readonly #services: ProxyServices;
  #reportedEpoch = -1;
  /** The latest epoch whose leader has reported that all earlier records are committed. */
  #committedEpoch = -1;

  constructor(context: ForwardingContext, handle: HubPartition, services: ProxyServices) {
    this.#context = context;
    this.#services = services;
    this.route = new LeaderRoute(context, handle);
  }

  get isInSync(): boolean {
    return this.route.record?.isr.includes(this.#context.nodeId) === true;
  }

  get hasCommittedReport(): boolean {
    return this.#committedEpoch >= 0;
  }

  /** Whether the reported offsets come from the latest leader, and include the records of all earlier ones. */
  get isReportComplete(): boolean {
    return this.#committedEpoch >= Math.max(this.route.leaderEpoch, this.#reportedEpoch);
  }

  /** Reports can arrive out of order. Offsets fall only if a later leader was elected with a loss of data. */
  applyReport({ leaderEpoch, offsets, isEpochCommitted }: OffsetReport): void {
    this.#reportedEpoch = Math.max(this.#reportedEpoch, leaderEpoch);
    if (offsets === undefined || leaderEpoch < this.#committedEpoch) return;
    const replaces = isEpochCommitted && leaderEpoch > this.#committedEpoch;
    if (!replaces && OFFSET_NAMES.every((name) => offsets[name] <= this.reported[name])) return;
    if (replaces) this.#committedEpoch = leaderEpoch;
    for (const name of OFFSET_NAMES)
      this.reported[name] = Math.max(replaces ? 0 : this.reported[name], offsets[name]);
    this.route.handle.notifyAdvance();
  }

  get isDelivered(): boolean {
    return this.#services.syncs.some((sync) => sync.covers(this.route));
  }

  get catalogRevision(): number {
    return this.#context.catalogRevision;
  }

  get isrRevision(): number {
    return this.#context.isrRevision;
  }

  noteDependent(stamp: number): void {
    this.dependentStamp = Math.max(this.dependentStamp, stamp);
  }

  /** A follower cannot learn of each such batch in time, so the mark covers the next ones too. */
  noteEarlyAcknowledgement(stamp: number): void {
    const span = EARLY_ACKNOWLEDGEMENT_MS * STAMPS_PER_MS;
    if (this.dependentStamp < stamp + span) this.noteDependent(stamp + 2 * span);
  }

  onReplicated(leaderEpoch: number, offset: number, batches: Buffer, hints: OrderHints): void {
    this.#context.catalogRevision = Math.max(this.catalogRevision, hints.catalogRevision);
    this.#context.isrRevision = Math.max(this.isrRevision, hints.isrRevision);
    this.noteDependent(hints.dependentStamp);
    if (!this.isDelivered) return;
    const cursor = new BatchCursor();
    cursor.reset({ bytes: batches, start: 0, end: batches.length, nextOffset: offset });
    const hasRecord = cursor.nextBatch() && !cursor.batchIsControl && cursor.nextRecord();
    this.onAppended(leaderEpoch, hasRecord ? { offset, stamp: cursor.arrivalStamp } : undefined);
  }

  /** Reports the local log end to delivery. */
  onAppended(leaderEpoch: number, mark: ArrivalMark | undefined): void {
    const { route, dependentStamp } = this;
    for (const sync of this.#services.syncs)
      if (sync.covers(route))
        sync.onAppended(
          route,
          { leaderEpoch, endOffset: route.handle.pendingEnd, marks: mark ? [mark] : [] },
          dependentStamp,
        );
  }

  publish(fill: (writer: RecordWriter) => void): Promise<Published | AppendRejected> {
    return Promise.resolve(this.#services.senders.publish(this.#openForwarder(), fill));
  }

  write(fill: (writer: RecordWriter) => void, atomic: AtomicBatchOptions): ReturnType<Forwarder['write']> {
    return this.#openForwarder().write(fill, atomic);
  }

  #openForwarder(): Forwarder {
    const { producerIds, senders } = this.#services;
    this.forwarder ??= new Forwarder(this.#context, this.route, producerIds, senders, (endOffset) => {
      this.reported.logEndOffset = Math.max(this.reported.logEndOffset, endOffset);
    });
    return this.forwarder;
  }

  async commitTail(revision: number): Promise<number | undefined> {
    const context = this.#context;
    const request = (leaderEpoch: number): CommitTailRequest => ({
      key: this.route.key,
      leaderEpoch,
      brokerEpoch: context.brokerEpoch ?? -1,
      requestNumber: ++context.lastRequestNumber,
      revision,
    });
    return (await this.#ask<number>(METHOD.COMMIT_TAIL, request))?.result;
  }

  async read(options: ReadOptions): Promise<ReadResult> {
    const { ranges } = this.#services;
    const cached = ranges.find(this.route, options);
    if (cached !== undefined) return cached;
    const { offset, maxBytes, batchBytesMax, upTo } = options;
    const { key, leader } = this.route;
    const request = (leaderEpoch: number): ReadRequest => ({
      key,
      leaderEpoch,
      offset,
      maxBytes,
      upTo,
      ...(batchBytesMax !== undefined && { batchBytesMax }),
    });
    const reply = await this.#services
      .readPermitsOf(leader)
      .run(() => this.#ask<ReadReply['result']>(METHOD.READ, request));
    if (reply === undefined) return this.#unavailable();
    const { result } = reply;
    if (result.refused !== undefined || result.withheldBytes !== undefined) return result;
    this.#context.counters.readBytes += result.end;
    ranges.add(this.route, options, result);
    return result;
  }

  offsetForTime(timestampMs: number, upTo: Visibility, purpose?: 'replay') {
    return this.#query('offsetForTime', timestampMs, upTo, purpose);
  }

  offsetOfMaxTimestamp(upTo: Visibility) {
    return this.#query('offsetOfMaxTimestamp', upTo);
  }

  segments() {
    return this.#query('segments');
  }

  previewStart(limits: RetentionLimits) {
    return this.#query('previewStart', limits);
  }

  positionOf(offset: number) {
    return this.#query('positionOf', offset).catch(() => this.#unavailable());
  }

  deleteRecords(beforeOffset: number) {
    return this.#query('deleteRecords', beforeOffset).catch(() => this.#unavailable());
  }

  /** Rejects if no leader answers. */
  async #query<Query extends LeaderQuery>(
    query: Query,
    ...parameters: Parameters<Partition[Query]>
  ): Promise<QueryResults[Query]> {
    const request = (leaderEpoch: number): QueryRequest => ({
      key: this.route.key,
      leaderEpoch,
      query,
      parameters,
    });
    const reply = await this.#ask<QueryResults[Query]>(METHOD.QUERY, request);
    if (reply === undefined) throw new Error(this.#unavailable().message);
    return reply.result;
  }

  async #ask<Result>(
    method: string,
    request: (leaderEpoch: number) => object,
  ): Promise<Reported<Result> | undefined> {
    const reply = await this.route.ask<object, Reported<Result>>(method, request, LEADER_TIMEOUT_MS);
    if (reply !== undefined) this.applyReport(reply.report);
    return reply;
  }

  #unavailable(): ReadRejected {
    const { deleted, name, topic } = this.route.handle;
    return deleted
      ? { refused: 'unknown-topic', message: `topic "${topic}" was deleted` }
      : { refused: 'not-leader', message: `${name} has no available leader` };
  }
}
