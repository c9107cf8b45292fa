// One sink for one period of ownership and one configuration. It runs a copier per partition and stores their cursors.
// The copiers of a paused sink send nothing, but still account for its positions and undelivered records.

import type {
  ForwarderName,
  Hub,
  ParquetTarget,
  Partition,
  SinkDismissal,
  SinkFiles,
  SinkFlushState,
  SinkGivenUpRecord,
  SinkHold,
  SinkLosses,
  SinkOptions,
  SinkPosition,
  SinkRedrive,
  Span,
  SpanCount,
  Timer,
} from '../../../protocols/port/index.ts';
import { CoalescedWork } from '../../../storage/base/coalesced-work.ts';
import { sum } from '../../../storage/base/sum.ts';
import { delay, withDeadline } from '../../../storage/base/timeout.ts';
import { Attempts } from './attempts.ts';
import { Cancellation } from './cancellation.ts';
import type { CursorTable } from './cursor-table.ts';
import { watchCursors } from './cursor-watch.ts';
import type { DeadLetterBlocked } from './dead-letters.ts';
import { Destination } from './destination.ts';
import { errorText } from './error-text.ts';
import { FileWatch } from './file-watch.ts';
import { type CopierContext, PartitionCopier } from './partition-copier.ts';
import { type RecordServices, SinkReader } from './record-reader.ts';
import type { SinkStatus } from './sink-status.ts';
import { initializeCursors, isSource, sourcePartitions } from './sources.ts';
import type { ObjectStore, SinkWriter, WriterContext } from './writer.ts';

/** The services that sinks take from other parts of the program. */
export interface SinkServices extends RecordServices {
  createWriter(context: WriterContext): Promise<SinkWriter>;
  /** @param timeoutMs how long the store may make no progress */
  openStore(target: ParquetTarget, timeoutMs: number): Promise<ObjectStore>;
}

/** @param table undefined while the cursors are loading */
export function writerContext(
  hub: Hub,
  sink: SinkOptions,
  services: SinkServices,
  table: CursorTable | undefined,
): WriterContext {
  return {
    sink,
    clusterId: hub.cluster.clusterId,
    clock: hub.clock,
    log: hub.log,
    restore: hub.settings.restore,
    hasUsed: (location) => table?.hasUsed(sink.name, location) ?? false,
    openStore: (target) => services.openStore(target, sink.timeoutMs),
  };
}

interface RunningSinkParts {
  readonly hub: Hub;
  readonly options: SinkOptions;
  readonly status: SinkStatus;
  readonly table: CursorTable;
  readonly services: SinkServices;
  isDeadLetterTopic(topic: string): boolean;
}

/** After a crash, a target without its own cursor receives the records of this period again. */
const CURSOR_STORE_MS = 500;
/** Time for the writes in progress to finish when the sink stops. An aborted write is repeated by the next run. */
const STOP_GRACE_MS = 1000;
/** Below the time for which a node waits for a request that it has forwarded. */
const FLUSH_WAIT_MS = 10_000;
const GIVEN_UP_RECORDS_MAX = 200_000;
const NOT_OWNER = 'This node cannot confirm that it still owns the sink.';

const COUNT_MS_MAX = 1000;
const OUTCOME_WAIT_MS = 3000;
const OUTCOME_POLL_MS = 50;

export class RunningSink {
  readonly options: SinkOptions;
  readonly pausedAtMs: number | undefined;
  readonly #parts: RunningSinkParts;
  readonly #epoch: number | undefined;
  /** Ends waits and prevents new writes. */
  readonly #stopping: Cancellation;
  /** Aborts the writes in progress. */
  readonly #aborting: Cancellation;
  readonly #attempts: Attempts;
  readonly #copiers = new Map<
    Partition,
    { readonly copier: PartitionCopier; readonly done: Promise<void> }
  >();
  /** By topic ID, or a single one for all topics. */
  readonly #destinations = new Map<string, Destination>();
  /** The copiers whose cursor differs from the stored one. */
  readonly #moved = new Set<PartitionCopier>();
  readonly #storing = new CoalescedWork(() => this.#storeCursors());
  #storeTimer: Timer | undefined;
  #writer: SinkWriter | undefined;
  #fileWatch: FileWatch | undefined;
  #starting: Promise<void> | undefined;
  #flushing: { readonly done: Promise<string | undefined>; readonly rejectedBefore: number } | undefined;
  #stopListening: (() => void) | undefined;

  constructor(parts: RunningSinkParts) {
    const { hub, options, table } = parts;
    this.#parts = parts;
    this.options = options;
    this.pausedAtMs = table.pausedAtMs(options.name);
    this.#epoch = table.epochOf(options.name);
    this.#stopping = new Cancellation(hub.clock);
    this.#aborting = new Cancellation(hub.clock);
    this.#attempts = new Attempts(hub, options, this.#stopping);
  }

  get isOwner(): boolean {
    return this.#parts.table.epochOf(this.options.name) === this.#epoch;
  }

  /** Resolves after the first attempt to start, which does not contact the target. Never rejects. */
  start(): Promise<void> {
    const { status } = this.#parts;
    status.enter('starting');
    return new Promise((resolve) => {
      this.#starting = this.#startWithRetries(resolve).then(resolve);
    });
  }

  /** Never rejects. */
  async stop(): Promise<void> {
    const { hub, status } = this.#parts;
    this.#stopping.cancel();
    this.#stopListening?.();
    this.#storeTimer?.cancel();
    const copying = Promise.all([...this.#copiers.values()].map(({ done }) => done));
    if (this.isOwner) await withDeadline(hub.clock, STOP_GRACE_MS, copying);
    this.#aborting.cancel();
    await this.#starting;
    const onError = (error: unknown) =>
      hub.log.warn('sink-failed', { sink: this.options.name, reason: errorText(error, this.options.target) });
    await this.#storing.run().catch(onError);
    this.#moved.clear();
    await withDeadline(hub.clock, STOP_GRACE_MS, Promise.resolve(this.#writer?.close())).catch(onError);
    status.enter('waiting');
    if (this.#writer !== undefined) hub.log.info('sink-stopped', { sink: this.options.name });
  }

  /** Undefined until the sink has started. */
  positions(): SinkPosition[] | undefined {
    if (this.#writer === undefined) return undefined;
    return [...this.#copiers.values()].map(({ copier: { partition, cursor } }) => ({
      partition,
      offset: cursor.offset,
    }));
  }

  get waitingCount(): number {
    return sum([...this.#copiers.values()], ({ copier }) => copier.waitingCount);
  }

  /** Undefined unless the sink writes files, and has started. */
  get files(): SinkFiles | undefined {
    if (this.#writer?.files === undefined) return undefined;
    let [lastAtMs, waitMs] = [0, Number.POSITIVE_INFINITY];
    for (const { copier } of this.#copiers.values()) {
      lastAtMs = Math.max(lastAtMs, copier.fileAtMs ?? 0);
      waitMs = Math.min(waitMs, copier.fileWaitMs ?? waitMs);
    }
    const isPlanned = Number.isFinite(waitMs) && this.#parts.status.view.state === 'running';
    return {
      lastAtMs: lastAtMs || null,
      nextAtMs: isPlanned ? Math.round(this.#parts.hub.clock.now() + waitMs) : null,
      warning: this.#writer.files.warning() ?? null,
    };
  }

  /** See {@link FileWatch.suspect}. */
  suspectTarget(failure?: string): void {
    this.#fileWatch?.suspect(failure);
  }

  /** See `SinkAdmin.flush`. */
  async flush(continues: boolean): Promise<SinkFlushState | string> {
    const { hub, options, status } = this.#parts;
    if (this.pausedAtMs !== undefined)
      return `The sink is paused. Run \`polylog sinks resume ${options.name}\` first.`;
    if (this.#writer === undefined) return status.view.error ?? 'The sink has not started.';
    const rejectedCount = (): number => status.counters.skipped + status.counters.deadLettered;
    if (!continues || this.#flushing === undefined)
      this.#flushing = { rejectedBefore: rejectedCount(), done: this.#flush() };
    const { done, rejectedBefore } = this.#flushing;
    const outcome = await withDeadline(hub.clock, FLUSH_WAIT_MS, done);
    if (outcome !== undefined && outcome !== 'deadline') return outcome;
    return { isStored: outcome === undefined, rejected: rejectedCount() - rejectedBefore };
  }

  /** Resolves with the first failure, because each other partition may take as long to report the same one. */
  async #flush(): Promise<string | undefined> {
    const stale = await this.#parts.hub.cluster.multiNode?.dataPlane.refreshOffsets();
    const unknown = stale?.find((partition) => this.#copiers.has(partition));
    const { promise, resolve } = Promise.withResolvers<string | undefined>();
    const flushes = [...this.#copiers.values()].map(async ({ copier }) => {
      const problem = await copier.flush();
      if (problem !== undefined) resolve(problem);
    });
    void Promise.all(flushes).then(() =>
      resolve(unknown && `${unknown.topic}-${unknown.partition} has no available leader.`),
    );
    return promise;
  }

  /** See `SinkAdmin.checkReset`. */
  async checkReset(positions: readonly SinkPosition[]): Promise<string | undefined> {
    const files = this.#writer?.files;
    const { target } = this.options;
    if (files === undefined) return undefined;
    for (const { partition, offset } of positions) {
      const cursor = this.#copiers.get(partition)?.copier.cursor;
      if (cursor === undefined || offset >= cursor.offset) continue;
      const end = await this.#call((signal) => files.writtenEnd(partition, cursor, signal)).catch(
        (error: unknown) => errorText(error, target),
      );
      if (typeof end === 'string') return `The sink cannot check whether this would repeat rows: ${end}`;
      if (offset < end)
        return (
          `This would repeat rows, because the files have ${partition.topic}-${partition.partition} up to offset ${end - 1}. ` +
          'To write the records again, add a sink with another name and url.'
        );
    }
    return undefined;
  }

  holds(): SinkHold[] {
    return [...this.#copiers.values()].flatMap(({ copier }) => copier.hold ?? []);
  }

  deadLetterFailures(): DeadLetterBlocked[] {
    return [...this.#copiers.values()].flatMap(({ copier }) => copier.deadLetterFailure ?? []);
  }

  release(ends: readonly SinkPosition[]): void {
    for (const { partition, offset } of ends) this.#copiers.get(partition)?.copier.release(offset);
  }

  async count(spans: readonly Span[]): Promise<SpanCount[]> {
    const deadlineMs = this.#parts.hub.clock.monotonic() + COUNT_MS_MAX;
    const counts: SpanCount[] = [];
    for (const span of spans)
      counts.push(
        (await this.#copiers.get(span.partition)?.copier.count(span, deadlineMs)) ?? {
          records: 0,
          isEstimate: false,
        },
      );
    return counts;
  }

  undelivered(): SinkLosses & { readonly givenUp: number; readonly due: number } {
    const copiers = [...this.#copiers.values()].map(({ copier }) => copier);
    const due = sum(copiers, ({ undelivered }) => undelivered.dueCount);
    const givenUp = sum(copiers, ({ undelivered }) => undelivered.givenUpCount);
    const stored = this.#parts.hub.losses.of(this.#name);
    const deadLetters =
      sum(copiers, ({ undelivered }) => undelivered.deadLetterCount) + (stored.deadLetters ?? 0);
    const lost = sum(copiers, ({ lostCount }) => lostCount) + (stored.topicDeleted ?? 0);
    return { givenUp, due, deadLetters, lost };
  }

  givenUp(partition: Partition): SinkGivenUpRecord[] {
    const records = this.#copiers.get(partition)?.copier.undelivered.list() ?? [];
    return records.map(({ offset, cause }) => ({ offset, reason: cause }));
  }

  /** Resolves when the change is durable. Throws if it cannot be stored now. */
  async redrive(partitions: readonly Partition[], countMax: number): Promise<number> {
    let count = 0;
    for (const partition of partitions)
      count += this.#copiers.get(partition)?.copier.redrive(countMax - count).length ?? 0;
    await this.#storing.run();
    return count;
  }

  /** Like {@link redrive}. Returns those of the records that had been given up. */
  async redriveRecords(records: readonly SinkPosition[]): Promise<SinkPosition[]> {
    const due = [...Map.groupBy(records, ({ partition }) => partition)].flatMap(([partition, named]) => {
      const only = new Set(named.map(({ offset }) => offset));
      const offsets = this.#copiers.get(partition)?.copier.redrive(only.size, only) ?? [];
      return offsets.map((offset) => ({ partition, offset }));
    });
    await this.#storing.run();
    return due;
  }

  async awaitOutcomes(records: readonly SinkPosition[]): Promise<SinkRedrive> {
    const { clock } = this.#parts.hub;
    const countIn = (state: ReturnType<PartitionCopier['stateOf']>) =>
      records.filter(
        ({ partition, offset }) =>
          (this.#copiers.get(partition)?.copier.stateOf(offset) ?? 'waiting') === state,
      ).length;
    const endMs = clock.monotonic() + OUTCOME_WAIT_MS;
    while (countIn('waiting') > 0 && clock.monotonic() < endMs) await delay(clock, OUTCOME_POLL_MS);
    return { count: records.length, rejected: countIn('rejected'), waiting: countIn('waiting') };
  }

  /** Resolves and throws like {@link redrive}. */
  async dismiss(partitions: readonly Partition[], only?: SinkDismissal): Promise<number> {
    let { lost, deadLetters } = only ?? this.undelivered();
    let count = 0;
    for (const log of partitions) {
      const records = only?.records.filter(
        ({ topic, partition }) => partition === log.partition && topic === log.topic,
      );
      const forgotten = this.#copiers.get(log)?.copier.dismiss({ lost, deadLetters }, records);
      if (forgotten === undefined) continue;
      lost -= forgotten.lost;
      deadLetters -= forgotten.deadLetters;
      count += forgotten.lost + forgotten.deadLetters + forgotten.givenUp;
    }
    const { losses } = this.#parts.hub;
    const stored = losses.of(this.#name);
    const topicDeleted = Math.min(lost, stored.topicDeleted ?? 0);
    deadLetters = Math.min(deadLetters, stored.deadLetters ?? 0);
    losses.dismiss(this.#name, { topicDeleted, deadLetters });
    // The offsets that were given up for space are among the lost ones.
    if (this.undelivered().lost === 0) losses.dismiss(this.#name, { space: stored.space ?? 0 });
    if (only === undefined) losses.dismiss(this.#name, { unknown: stored.unknown ?? 0 });
    await Promise.all([this.#storing.run(), losses.store()]);
    return count + topicDeleted + deadLetters;
  }

  get #name(): ForwarderName {
    return { kind: 'sink', name: this.options.name };
  }

  async #startWithRetries(onFailure: () => void): Promise<void> {
    const { hub, options, table, status, services } = this.#parts;
    const counted = new Set<string>();
    for (let failures = 1; !this.#stopping.isCancelled; failures++) {
      try {
        await initializeCursors(hub, options, table, counted);
        const writer = await services.createWriter({
          ...writerContext(hub, options, services, table),
          pause: (delayMs) => this.#attempts.pause(delayMs),
        });
        if (this.#stopping.isCancelled) await writer.close();
        else this.#startCopying(writer);
        return;
      } catch (error) {
        status.fail(this, errorText(error, options.target));
        onFailure();
        await this.#attempts.backOff(failures);
      }
    }
  }

  #startCopying(writer: SinkWriter): void {
    const { hub, options, status, services } = this.#parts;
    this.#writer = writer;
    const context: CopierContext = {
      hub,
      options,
      status,
      writer,
      reader: new SinkReader(hub, options, services, writer),
      attempts: this.#attempts,
      stopping: this.#stopping,
      isPaused: this.pausedAtMs !== undefined,
      call: (work) => this.#call(work),
      confirmOwner: async () => {
        if (!(await this.#parts.table.confirm(options.name))) throw new Error(NOT_OWNER);
      },
      destinationOf: ({ topicId }) => this.#destinationOf(writer.separatesTopics ? topicId : ''),
      // A dead letter is never dead-lettered again, so sinks that copy each other's cannot form a loop.
      deadLetterTopicOf: ({ topic }) =>
        this.#parts.isDeadLetterTopic(topic) ? undefined : options.deadLetterTopic,
      isAtGivenUpLimit: () =>
        sum([...this.#copiers.values()], ({ copier }) => copier.undelivered.size) >= GIVEN_UP_RECORDS_MAX,
      onMoved: (copier) => this.#scheduleStore(copier),
      storeCursors: () => this.#storing.run(),
    };
    status.enter(context.isPaused ? 'paused' : 'running', this.pausedAtMs);
    const fields = { sink: options.name, url: options.target.displayUrl };
    if (context.isPaused) hub.log.info('sink-paused', fields);
    else hub.log.info('sink-started', fields);
    this.#stopListening = hub.topics.onChange(({ kind, topic }) => {
      if (isSource(options, topic)) {
        if (kind !== 'deleted') this.#copy(context, topic.partitions);
      } else if (kind === 'deleted') this.#forgetFormerSource(topic.partitions);
    });
    this.#copy(context, sourcePartitions(hub, options));
    if (writer.files !== undefined && !context.isPaused) {
      this.#fileWatch = new FileWatch(context, writer.files);
      void this.#fileWatch.run();
    }
    if (writer.cursors !== undefined && !context.isPaused)
      void watchCursors(context, writer.cursors, () =>
        [...this.#copiers.values()].map(({ copier }) => copier),
      );
  }

  /** Deletes the cursors of a deleted topic that the sink no longer selects, or the next start would list a loss. */
  #forgetFormerSource(partitions: readonly Partition[]): void {
    const { table, options } = this.#parts;
    const unused = partitions.filter((each) => table.cursorOf(options.name, each));
    if (unused.length === 0 || !this.isOwner) return;
    table
      .write(
        options.name,
        unused.map((partition) => [partition, null]),
      )
      .catch(() => {});
  }

  #copy(context: CopierContext, partitions: readonly Partition[]): void {
    for (const partition of partitions) {
      if (this.#copiers.has(partition)) continue;
      const cursor = this.#parts.table.cursorOf(this.options.name, partition) ?? { offset: 0, start: 0 };
      const copier = new PartitionCopier(
        context,
        partition,
        cursor,
        this.#parts.table.givenUpOf(this.options.name, partition),
      );
      const done = copier.run().then(() => {
        if (!partition.deleted) return;
        // Otherwise the cursor stays, and the next start finds the loss.
        if (this.isOwner && !this.#aborting.isCancelled)
          context.hub.losses.add(this.#name, copier.finalLosses);
        this.#copiers.delete(partition);
        this.#destinations.delete(partition.topicId);
        this.#attempts.forget(partition.topic);
        context.reader.forget(partition);
        this.#scheduleStore(copier);
      });
      this.#copiers.set(partition, { copier, done });
    }
  }

  async #call<Result>(work: (signal: AbortSignal) => Promise<Result>): Promise<Result> {
    if (!this.isOwner || !this.#parts.table.mayAct(this.options.name)) throw new Error(NOT_OWNER);
    return this.#aborting.call(this.#writer?.files ? undefined : this.options.timeoutMs, work);
  }

  #destinationOf(id: string): Destination {
    const destination = this.#destinations.get(id) ?? new Destination(this.options);
    this.#destinations.set(id, destination);
    return destination;
  }

  #scheduleStore(copier: PartitionCopier): void {
    const { hub, status } = this.#parts;
    if (this.#aborting.isCancelled) return;
    this.#moved.add(copier);
    if (this.#stopping.isCancelled) return;
    this.#storeTimer ??= hub.clock.setTimer(CURSOR_STORE_MS, () => {
      this.#storeTimer = undefined;
      this.#storing.run().then(
        () => status.recover(this),
        (error: unknown) => status.fail(this, errorText(error, this.options.target)),
      );
    });
  }

  async #storeCursors(): Promise<void> {
    const copiers = [...this.#moved];
    this.#moved.clear();
    if (copiers.length === 0) return;
    const pages = copiers.map(({ undelivered }) => undelivered.takeChanges());
    try {
      // After a change of owner, these cursors could overwrite newer ones.
      if (!this.isOwner) throw new Error('The cursors cannot be stored: the sink has changed its owner');
      await this.#parts.table.write(
        this.options.name,
        copiers.map(({ partition, cursor }, at) => [
          partition,
          partition.deleted ? null : cursor,
          pages[at]!,
        ]),
      );
    } catch (error) {
      for (const [at, copier] of copiers.entries()) {
        copier.undelivered.restoreChanges(pages[at]!);
        this.#scheduleStore(copier);
      }
      throw error;
    }
  }
}
