// The configured sinks of one node. Runs those that the node owns, and serves the admin API and the metrics.

import { isDeepStrictEqual } from 'node:util';
import type {
  Hub,
  MetricSink,
  Partition,
  SinkAdmin,
  SinkDismissal,
  SinkGivenUpRecord,
  SinkHold,
  SinkOptions,
  SinkPosition,
  SinkRedrive,
  SinkView,
  Span,
  SpanCount,
  Timer,
} from '../../../protocols/port/index.ts';
import { lagFrom } from '../../../protocols/records/lag.ts';
import { KeyedMutex } from '../../../storage/base/keyed-mutex.ts';
import { Cancellation } from './cancellation.ts';
import { type Cursor, CursorTable } from './cursor-table.ts';
import { deadLetterProblem } from './dead-letters.ts';
import { errorText } from './error-text.ts';
import { RunningSink, type SinkServices, writerContext } from './running-sink.ts';
import { SinkStatus } from './sink-status.ts';
import { sourcePartitions, unmatchedPatterns } from './sources.ts';
import { testTarget } from './target-test.ts';

const IS_DECLARED_METHOD = 'sinks/is-declared';
const TEST_FAILED_METHOD = 'sinks/test-failed';
const PEER_TIMEOUT_MS = 1000;
const NOT_RUNNING = 'The sink is not running on this node.';
const OPEN_RETRY_MS = 500;
const TEST_TIMEOUT_MAX_MS = 10_000;

export class Sinks implements SinkAdmin {
  readonly #hub: Hub;
  readonly #services: SinkServices;
  readonly #closing: Cancellation;
  #configured = new Map<string, { readonly options: SinkOptions; readonly status: SinkStatus }>();
  readonly #running = new Map<string, RunningSink>();
  /** Serializes the starts, stops and resets of each sink. */
  readonly #changes = new KeyedMutex();
  #table: CursorTable | undefined;
  /** Why the table is not open. */
  #openProblem = 'The cursors are loading.';
  #openTimer: Timer | undefined;

  constructor(hub: Hub, services: SinkServices) {
    this.#hub = hub;
    this.#services = services;
    this.#closing = new Cancellation(hub.clock);
    hub.cluster.multiNode?.peers.handle(IS_DECLARED_METHOD, (name: string) => this.#configured.has(name));
    hub.cluster.multiNode?.peers.handle(TEST_FAILED_METHOD, (name: string) => {
      this.#running.get(name)?.suspectTarget();
      return true;
    });
  }

  /** Opens the cursor table and starts the sinks. If that is not possible yet, it is retried in the background. */
  async open(): Promise<void> {
    const { clock } = this.#hub;
    try {
      // The table is in the middle of a change when it reports one.
      this.#table = await CursorTable.open(this.#hub, () => queueMicrotask(() => void this.#reconcileAll()));
    } catch (error) {
      const reason = (error as Error).message;
      if (this.#closing.isCancelled) return;
      if (reason !== this.#openProblem) this.#hub.log.warn('sink-failed', { reason });
      this.#openProblem = reason;
      this.#openTimer = clock.setTimer(OPEN_RETRY_MS, () => void this.open());
    }
    await this.#reconcileAll();
  }

  /** Starts, restarts and stops sinks. Those with unchanged settings keep running. Never rejects. */
  configure(sinks: readonly SinkOptions[]): Promise<void> {
    const previous = this.#configured;
    this.#configured = new Map(
      sinks
        .toSorted((a, b) => (a.name < b.name ? -1 : 1))
        .map((options) => {
          const status = previous.get(options.name)?.status ?? new SinkStatus(this.#hub, options.name);
          return [options.name, { options, status }];
        }),
    );
    return this.#reconcileAll();
  }

  close(): Promise<void> {
    this.#closing.cancel();
    this.#openTimer?.cancel();
    return this.#reconcileAll();
  }

  list(): SinkView[] {
    return [...this.#configured.values()].map(({ options, status }) => {
      const { name, target, topics } = options;
      const { view } = status;
      const positions = this.positions(name);
      const {
        givenUp = 0,
        due = 0,
        lost = 0,
        deadLetters = 0,
      } = this.#running.get(name)?.undelivered() ?? {};
      const isWaiting = view.state === 'waiting';
      const files = this.#running.get(name)?.files;
      return {
        name,
        kind: target.kind,
        url: target.displayUrl,
        topics: [...topics],
        nodeId: isWaiting ? null : this.#hub.cluster.nodeId,
        ...view,
        // The counters start at 0 on each node, but the stored records are still undelivered.
        skipped: Math.max(view.skipped, givenUp),
        lost: Math.max(view.lost, lost),
        deadLettered: Math.max(view.deadLettered, deadLetters),
        givenUp,
        undismissed: { lost, deadLetters },
        unmatchedTopics: isWaiting ? [] : unmatchedPatterns(this.#hub, options),
        error: isWaiting ? this.#waitingReason(name) : view.error,
        partitions: (positions ?? sourcePartitions(this.#hub, options)).length,
        waiting: this.#running.get(name)?.waitingCount ?? 0,
        ...(files && { files }),
        held: this.holds(name).reduce((held, { records }) => held + records, 0),
        lag: positions?.reduce((lag, position) => lag + lagOf(position), due) ?? null,
      };
    });
  }

  ownerOf(name: string): number {
    return this.#table?.ownerOf(name) ?? this.#hub.cluster.nodeId;
  }

  async mayRunElsewhere(name: string): Promise<boolean> {
    const { nodeId, multiNode } = this.#hub.cluster;
    const owner = this.ownerOf(name);
    if (multiNode === undefined || owner < 0 || owner === nodeId) return false;
    const result = await multiNode.peers.request<string, boolean>(
      owner,
      IS_DECLARED_METHOD,
      name,
      PEER_TIMEOUT_MS,
    );
    // A node without any sink does not serve the method.
    return result.failed === undefined ? result.reply : result.failed !== 'unknown-method';
  }

  positions(name: string): readonly SinkPosition[] | undefined {
    return this.#running.get(name)?.positions();
  }

  holds(name: string): readonly SinkHold[] {
    return this.#running.get(name)?.holds() ?? [];
  }

  release(name: string, ends: readonly SinkPosition[]): void {
    this.#running.get(name)?.release(ends);
  }

  async count(name: string, spans: readonly Span[]): Promise<readonly SpanCount[]> {
    return this.#running.get(name)?.count(spans) ?? [];
  }

  givenUp(name: string, partition: Partition): readonly SinkGivenUpRecord[] {
    return this.#running.get(name)?.givenUp(partition) ?? [];
  }

  redrive(name: string, partitions: readonly Partition[], countMax: number): Promise<number | string> {
    return this.#change(name, (sink) => sink.redrive(partitions, countMax));
  }

  async redriveRecords(name: string, records: readonly SinkPosition[]): Promise<SinkRedrive | string> {
    const due = await this.#change(name, (sink) => sink.redriveRecords(records));
    if (typeof due === 'string') return due;
    // Other changes must not wait for the target.
    return this.#running.get(name)?.awaitOutcomes(due) ?? NOT_RUNNING;
  }

  dismiss(name: string, partitions: readonly Partition[], only?: SinkDismissal): Promise<number | string> {
    return this.#change(name, (sink) => sink.dismiss(partitions, only));
  }

  setPaused(name: string, isPaused: boolean): Promise<string | undefined> {
    return this.#change(name, async () => {
      await this.#table!.setPaused(name, isPaused).finally(() => this.#reconcile(name));
      return undefined;
    });
  }

  #change<Result>(name: string, change: (sink: RunningSink) => Promise<Result>): Promise<Result | string> {
    return this.#changes.run(name, async () => {
      const sink = this.#running.get(name);
      return sink?.isOwner ? change(sink).catch((error: Error) => error.message) : NOT_RUNNING;
    });
  }

  async test(name: string, mayRead: (topic: string) => boolean = () => false): ReturnType<SinkAdmin['test']> {
    const { options: sink, status } = this.#configured.get(name) ?? {};
    if (sink === undefined) return undefined;
    const [hub, services] = [this.#hub, this.#services];
    try {
      const writer = await services.createWriter(writerContext(hub, sink, services, this.#table));
      const result = await this.#closing
        .call(Math.min(sink.timeoutMs, TEST_TIMEOUT_MAX_MS), (signal) =>
          testTarget({ hub, sink, services, writer, mayRead }, signal),
        )
        .finally(() => writer.close());
      const failures = this.#running.get(name)?.deadLetterFailures() ?? [];
      const blocked = sink.deadLetterTopic && deadLetterProblem(hub, sink.deadLetterTopic, failures);
      if (blocked)
        return { ...result, ok: false, message: `${result.message} ${errorText(blocked, sink.target)}` };
      // Where no record could be tried, the running sink's own attempts are the evidence.
      if (result.records?.length || this.holds(name).length === 0) return result;
      return { ok: false, message: `${result.message} ${status!.view.error}` };
    } catch (error) {
      const message = errorText(error, sink.target);
      if (sink.target.kind === 'parquet') await this.#reportFailedTest(name, message);
      return { ok: false, message };
    }
  }

  async flush(name: string, continues: boolean): ReturnType<SinkAdmin['flush']> {
    // A reload may be restarting the sink. Other changes must not wait for the target.
    const sink = await this.#change(name, async (running) => running);
    return typeof sink === 'string' ? sink : sink.flush(continues);
  }

  async checkReset(name: string, positions: readonly SinkPosition[]): Promise<string | undefined> {
    return this.#running.get(name)?.checkReset(positions);
  }

  reset(name: string, positions: readonly SinkPosition[]): Promise<string | undefined> {
    return this.#changes.run(name, async () => {
      if (!this.#running.get(name)?.isOwner) return NOT_RUNNING;
      await this.#stop(name);
      try {
        await this.#table!.write(
          name,
          positions.map(({ partition, offset }) => [partition, this.#resetCursor(name, partition, offset)]),
        );
        return undefined;
      } catch (error) {
        return (error as Error).message;
      } finally {
        await this.#reconcile(name);
      }
    });
  }

  delete(name: string): ReturnType<SinkAdmin['delete']> {
    return this.#changes.run(name, async () => {
      if (this.#configured.has(name)) return 'declared';
      const table = this.#table;
      if (table?.epochOf(name) === undefined)
        return { problem: 'The cursors are loading, or have no leader.' };
      const { losses } = this.#hub;
      losses.dismiss({ kind: 'sink', name }, losses.of({ kind: 'sink', name }));
      return table.delete(name).then(
        (wasStored) => (wasStored ? 'deleted' : 'unknown'),
        (error: Error) => ({ problem: error.message }),
      );
    });
  }

  collect(metrics: MetricSink): void {
    for (const view of this.list()) {
      const sink = view.name;
      metrics.add('sink_up', Number(view.state === 'running'), { sink });
      metrics.add('sink_paused', Number(view.state === 'paused'), { sink });
      metrics.add('sink_lag', (view.lag ?? 0) - view.waiting, { sink });
      metrics.add('sink_waiting_records', view.waiting, { sink });
      const fileAtMs = view.files?.lastAtMs;
      if (fileAtMs) metrics.add('sink_last_file_timestamp_seconds', fileAtMs / 1000, { sink });
      metrics.add('sink_held_records', view.held, { sink });
      metrics.add('sink_given_up_records', view.givenUp, { sink });
      metrics.add('sink_failures_total', view.failures, { sink });
      const { counters } = this.#configured.get(sink)!.status;
      const results = {
        written: view.written,
        dead_lettered: counters.deadLettered,
        skipped: counters.skipped,
        lost: counters.lost,
        looped: view.looped,
        filtered: view.filtered,
      };
      for (const [result, count] of Object.entries(results))
        metrics.add('sink_records_total', count, { sink, result });
    }
  }

  async #reportFailedTest(name: string, message: string): Promise<void> {
    const { nodeId, multiNode } = this.#hub.cluster;
    const owner = this.ownerOf(name);
    if (owner === nodeId) this.#running.get(name)?.suspectTarget(message);
    else if (owner >= 0) await multiNode?.peers.request(owner, TEST_FAILED_METHOD, name, PEER_TIMEOUT_MS);
  }

  #resetCursor(name: string, partition: Partition, offset: number): Cursor {
    const { start, restore, lost = 0, deadLetters, fileAtMs } = this.#table!.cursorOf(name, partition) ?? {};
    return {
      offset,
      ...(start !== undefined && { start: Math.min(start, offset) }),
      ...(restore !== undefined && { restore }),
      ...(lost > 0 && { lost }),
      ...(deadLetters !== undefined && { deadLetters }),
      ...(fileAtMs !== undefined && { fileAtMs }),
      isReset: true,
    };
  }

  #waitingReason(name: string): string {
    if (this.#table === undefined) return this.#openProblem;
    const owner = this.#table.ownerOf(name);
    if (owner < 0) return 'The partition with the cursors has no leader.';
    return owner === this.#hub.cluster.nodeId
      ? 'The cursors are loading.'
      : `Node ${owner} owns the sink but has not started it. Declare the sink on every node.`;
  }

  async #reconcileAll(): Promise<void> {
    const names = new Set([...this.#configured.keys(), ...this.#running.keys()]);
    await Promise.all([...names].map((name) => this.#changes.run(name, () => this.#reconcile(name))));
  }

  async #reconcile(name: string): Promise<void> {
    const running = this.#running.get(name);
    if (running !== undefined) {
      const isCurrent = running.isOwner && running.pausedAtMs === this.#table!.pausedAtMs(name);
      if (isCurrent && isDeepStrictEqual(running.options, this.#wanted(name)?.options)) return;
      await this.#stop(name);
    }
    const wanted = this.#wanted(name);
    if (wanted === undefined) return;
    const sink = new RunningSink({
      ...wanted,
      hub: this.#hub,
      table: this.#table!,
      services: this.#services,
      isDeadLetterTopic: (topic) =>
        [...this.#configured.values()].some(({ options }) => options.deadLetterTopic === topic),
    });
    this.#running.set(name, sink);
    await sink.start();
  }

  /** Returns the sink if this node should run it now. */
  #wanted(name: string) {
    const isOwner = this.#table?.epochOf(name) !== undefined;
    return isOwner && !this.#closing.isCancelled ? this.#configured.get(name) : undefined;
  }

  async #stop(name: string): Promise<void> {
    await this.#running.get(name)!.stop();
    this.#running.delete(name);
  }
}

function lagOf({ partition, offset }: SinkPosition): number {
  return lagFrom(partition, offset, partition.lastStableOffset);
}
