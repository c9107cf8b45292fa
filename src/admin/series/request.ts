// Admits an HTTP request to the series engine, runs its query and streams its response.
import type { ServerResponse } from 'node:http';
import { Readable } from 'node:stream';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { resourceOwner } from '../../../protocols/access/owners.ts';
import type { ReadQuota } from '../../../protocols/access/read-quota.ts';
import { mayMatchSparkplug, SPARKPLUG_LEVEL } from '../../../protocols/mapping/sparkplug-topic.ts';
import type { MessagingDirectory, Partition, Principal } from '../../../protocols/port/index.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { yieldIfDue } from '../../../storage/base/scheduler.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import type { SeriesEngine } from '../../series/engine.ts';
import type { SeriesResult } from '../../series/result.ts';
import { runQuery } from '../../series/run-query.ts';
import type { QueryOptions } from '../../series/running-query.ts';
import { auditDenial, requireAccess } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import { sendStream } from '../http/http-server.ts';
import { refreshView } from '../http/nodes.ts';
import { admitRead, metered } from '../http/read-quota.ts';
import type { RequestLimits } from '../http/request-limits.ts';
import { memoryOf } from '../http/request-memory.ts';
import type { ResultHolder } from '../http/result-queue.ts';
import type { AdminTarget } from '../http/target.ts';
import { historyStartMs } from '../records/history-start.ts';
import { requirePlainFilter } from '../records/mqtt-topic.ts';
import { RequestReader } from '../records/reader.ts';

/** Grafana gives up after 30 s. */
export const TIMEOUT_MS = 25_000;
const CONFIRMATION_WAIT_MS = 3000;
const BACKFILL_WAIT_MS = 2000;
const SERIES_MAX = 1000;
const POINTS_MAX = 500_000;
/** A result may take a third of the memory for requests, at about 200 bytes per point. */
const BUDGET_BYTES_PER_POINT = 600;
const LOOKUPS_AT_ONCE = 8;
const CHUNK_LENGTH = 64 * 1024;

export const JSON_CONTENT_TYPE = 'application/json; charset=utf-8';

export interface SeriesContext {
  readonly target: AdminTarget;
  readonly limits: RequestLimits;
  readonly series: SeriesEngine;
}

export type RequestQuery = Pick<QueryOptions, 'selection' | 'range' | 'partitions'> &
  Partial<
    Pick<QueryOptions, 'accepts' | 'usesTimes' | 'isOrdered' | 'seriesMax' | 'pointsMax' | 'timeoutMs'>
  >;

export class SeriesRequest {
  readonly messaging: MessagingDirectory | undefined;
  readonly principal: Principal;
  readonly pointsMax: number;
  /** The duration of this request's scans, without its time in the queue. */
  scanMs = 0;
  readonly #holder: ResultHolder;
  readonly #context: SeriesContext;
  readonly #request: FastifyRequest;
  readonly #reply: FastifyReply;
  readonly #reader: RequestReader;
  readonly #quota: ReadQuota;
  readonly #unconfirmed = new Set<Partition>();
  #mayLackRedirects = false;

  /** @throws AdminError quota_exceeded, too_many_requests */
  constructor(context: SeriesContext, request: FastifyRequest, reply: FastifyReply) {
    this.principal = request.principal;
    this.#context = context;
    this.#request = request;
    this.#reply = reply;
    this.#reader = new RequestReader(context.target.hub, context.limits, request, reply.raw);
    this.messaging = context.target.messaging;
    this.#quota = admitRead(context.target.hub, request.principal, reply.raw);
    const release = context.limits.series.acquire(request.principal);
    const { access, memory } = context.target.hub;
    this.pointsMax = Math.min(POINTS_MAX, Math.floor(memory.buffers.bytesMax / BUDGET_BYTES_PER_POINT));
    this.#holder = { owner: resourceOwner(access, request.principal), evict: () => request.socket.destroy() };
    reply.raw.once('close', () => {
      release();
      context.limits.seriesResults.release(this.#holder);
    });
  }

  get isAbandoned(): boolean {
    return this.#request.socket.destroyed;
  }

  /**
   * Returns all partitions of the Kafka topics that can hold matches. Added partitions and other partitioners spread
   * the records of one MQTT topic over several.
   * @throws AdminError invalid_request, forbidden, not_found
   */
  async partitionsOf(filters: readonly string[], kafkaTopic?: string): Promise<Partition[]> {
    const stale = await refreshView(this.#context.target.hub);
    let partitions = this.#select(filters, kafkaTopic);
    const backfill = kafkaTopic === undefined ? this.#context.series.redirects.run() : undefined;
    if (backfill !== undefined) {
      this.#mayLackRedirects =
        (await withDeadline(this.#context.target.hub.clock, BACKFILL_WAIT_MS, backfill)) !== true;
      partitions = this.#select(filters, kafkaTopic);
    }
    for (const partition of stale ?? (await this.#confirm(partitions))) this.#unconfirmed.add(partition);
    return partitions;
  }

  /** @throws AdminError invalid_request */
  requirePlainFilter(filter: string): void {
    requirePlainFilter(this.#context.target.hub, filter, 'filter');
  }

  /** Waits longer, but only for these partitions' topics. Returns the partitions whose ends may be outdated. */
  async #confirm(partitions: readonly Partition[]): Promise<Partition[]> {
    const { cluster, clock } = this.#context.target.hub;
    const { dataPlane } = cluster.multiNode!;
    const stale = [...new Set(partitions.map(({ topic }) => topic))].map(async (name) => {
      const result = await withDeadline(clock, CONFIRMATION_WAIT_MS, dataPlane.refreshOffsets(name));
      return result === 'deadline'
        ? partitions.filter(({ topic, isLeader }) => topic === name && !isLeader)
        : result;
    });
    return (await Promise.all(stale)).flat();
  }

  #select(filters: readonly string[], kafkaTopic: string | undefined): Partition[] {
    const { hub } = this.#context.target;
    const { principal } = this;
    const names = new Set<string>();
    for (const filter of filters) {
      this.requirePlainFilter(filter);
      for (const { topic } of hub.mapping.topicsFor(filter)) names.add(topic);
    }
    if (!filters.some((filter) => hub.access.allowsSubscription(principal, filter)))
      throw auditDenial(hub.access, principal, 'read', 'mqtt', filters[0]!);
    if (kafkaTopic === undefined) return [...names].flatMap((name) => hub.topics.get(name)?.partitions ?? []);
    // The response would otherwise reveal whether an unrelated topic exists, and since when.
    if (!names.has(kafkaTopic)) requireAccess(hub.access, principal, 'describe', 'topic', kafkaTopic);
    const topic = hub.topics.get(kafkaTopic);
    if (topic?.internal === false) return [...topic.partitions];
    // Only a caller who may describe the topic learns that it is missing.
    if (!hub.access.allows(principal, 'describe', 'topic', kafkaTopic)) return [];
    throw new AdminError('not_found', `topic "${kafkaTopic}" does not exist or is internal`, {
      field: 'kafkaTopic',
    });
  }

  /** Those of the partitions in which the filters can match Sparkplug messages. Reading these takes a longer range. */
  async withSparkplug(
    filters: readonly string[],
    partitions: readonly Partition[],
  ): Promise<readonly Partition[]> {
    const { topics, schemas } = this.#context.target.hub;
    const candidates = filters.filter(mayMatchSparkplug);
    if (candidates.length === 0) return [];
    if (candidates.some((filter) => filter.split('/').includes(SPARKPLUG_LEVEL))) return partitions;
    const found = await mapConcurrently(
      [...Map.groupBy(partitions, ({ topic }) => topic)],
      LOOKUPS_AT_ONCE,
      async ([name, list]) => {
        const topic = topics.get(name);
        return topic !== undefined && (await schemas.holdsSparkplug(topic)) ? list : [];
      },
    );
    return found.flat();
  }

  /** The earliest start of the partitions' histories, or `latestMs`. The scan reports unreadable partitions. */
  async firstTimestamp(partitions: readonly Partition[], latestMs: number): Promise<number> {
    const { clock } = this.#context.target.hub;
    const deadlineMs = clock.monotonic() + TIMEOUT_MS;
    const firsts = await mapConcurrently(partitions, LOOKUPS_AT_ONCE, async (partition) => {
      await this.waitForTurn();
      if (this.#request.socket.destroyed || clock.monotonic() >= deadlineMs) return undefined;
      return historyStartMs(this.#context.target.hub, partition).catch(() => undefined);
    });
    return firsts.reduce<number>((minMs, firstMs) => Math.min(minMs, firstMs ?? minMs), latestMs);
  }

  /** @param keptBytes the memory of earlier results that the caller still uses */
  async run(query: RequestQuery, keptBytes = 0): Promise<SeriesResult> {
    const response = this.#reply.raw;
    // A pipelined request waits. Its large reads would otherwise block the jobs of the request before it.
    if (response.socket === null && !response.destroyed) await whenSendable(response);
    for (;;) {
      const result = await this.#tryRun(query, keptBytes);
      if (result !== undefined) return result;
      this.hold(keptBytes);
      await this.#context.limits.seriesResults.wait(this.#holder, keptBytes);
    }
  }

  /** Reports the memory of the results that the caller keeps. */
  hold(bytes: number): void {
    memoryOf(this.#request).hold('decoding', bytes);
  }

  /** Returns undefined if the result outgrew the free memory. A paused scan would block its owner's other scans. */
  async #tryRun(query: RequestQuery, keptBytes: number): Promise<SeriesResult | undefined> {
    const { target, limits, series } = this.#context;
    const { hub } = target;
    const request = this.#request;
    const memory = memoryOf(request);
    const startMs = hub.clock.monotonic();
    let fits = true;
    const result = await runQuery(series, {
      seriesMax: SERIES_MAX,
      pointsMax: this.pointsMax,
      timeoutMs: TIMEOUT_MS,
      ...query,
      hasSparkplug: (await this.withSparkplug(query.selection.filters, query.partitions)).length > 0,
      unconfirmed: this.#unconfirmed,
      principal: request.principal,
      mayLackRedirects: this.#mayLackRedirects,
      rules: target.config.history.rules,
      routing: hub.mapping.routing,
      read: (partition, options) => this.#reader.read(partition, options),
      isAbandoned: () => !fits || request.socket.destroyed,
      onHeld: (bytes) => {
        fits &&= limits.seriesResults.tryHold(this.#holder, keptBytes + bytes);
        if (fits) memory.hold('decoding', keptBytes + bytes);
      },
    });
    this.scanMs += hub.clock.monotonic() - startMs;
    if (fits || request.socket.destroyed) return result;
    // The query is counted when it runs again.
    series.counters.abandoned--;
    return undefined;
  }

  /** Generates the body in the caller's turns, and charges it to the read quota. */
  send(contentType: string, parts: Iterable<string>): FastifyReply {
    const chunks = metered(this.#chunksOf(parts), this.#quota, this.#reply.raw);
    return sendStream(this.#reply, contentType, Readable.from(chunks, { objectMode: false }));
  }

  /** Returns undefined while the caller's share of the event loop lasts. */
  waitForTurn(): Promise<void> | undefined {
    return yieldIfDue('queries', this.#holder.owner);
  }

  async *#chunksOf(parts: Iterable<string>): AsyncGenerator<string> {
    let chunk = '';
    for (const part of parts) {
      chunk += part;
      const turn = this.waitForTurn();
      if (turn !== undefined) await turn;
      if (this.#request.socket.destroyed) return;
      if (chunk.length < CHUNK_LENGTH) continue;
      yield chunk;
      chunk = '';
    }
    if (chunk !== '') yield chunk;
  }
}

/** Also resolves when the response closes. */
function whenSendable(response: ServerResponse): Promise<void> {
  return new Promise((resolve) => {
    response.once('close', resolve).once('socket', () => {
      response.off('close', resolve);
      resolve();
    });
  });
}
