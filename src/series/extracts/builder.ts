// Builds the extracts of the segments that queries have scanned, one at a time, in a thread of its own.
import type { Hub, Partition, Timer } from '../../../protocols/port/index.ts';
import { readRanges } from '../../../protocols/records/read-ranges.ts';
import { type Offsets, subtract } from '../block.ts';
import { EXTRACT_CONTENT_BYTES, type ExtractJob, type ExtractReply } from '../scan-job.ts';
import type { ScanThreads } from '../scan-threads.ts';
import type { ExtractStore } from './store.ts';

/** A smaller segment is scanned as quickly as an extract is read, and may yet be merged. */
const SEGMENT_BYTES_MIN = 256 * 1024;
/** A segment with a larger batch gets no extract. */
const BATCH_BYTES_MAX = 16 * 1024 * 1024;
/** The pause after a failure, a full budget or tight memory. */
const RETRY_MS = 60_000;
/** The thread outlasts only the pause between two queries of a page. */
const IDLE_MS = 1000;

type Outcome = 'done' | 'unsuitable' | 'no-room';

export class ExtractBuilder {
  readonly #hub: Hub;
  readonly #store: ExtractStore;
  readonly #thread: ScanThreads<ExtractJob, ExtractReply>;
  /** The lowest offset that a query has scanned. */
  readonly #wanted = new Map<Partition, number>();
  /** The keys of the segments that get no extract. */
  readonly #unsuitable = new WeakMap<Partition, Set<string>>();
  readonly #retryAtMs = new WeakMap<Partition, number>();
  #idleTimer: Timer | undefined;
  #isBuilding = false;
  #isClosed = false;

  constructor(hub: Hub, store: ExtractStore, thread: ScanThreads<ExtractJob, ExtractReply>) {
    this.#hub = hub;
    this.#store = store;
    this.#thread = thread;
  }

  get isBuilding(): boolean {
    return this.#isBuilding;
  }

  request(log: Partition, fromOffset: number): void {
    const isPaused = this.#hub.clock.monotonic() < (this.#retryAtMs.get(log) ?? Number.NEGATIVE_INFINITY);
    if (this.#store.bytesMax === 0 || isPaused) return;
    this.#wanted.set(log, Math.min(fromOffset, this.#wanted.get(log) ?? fromOffset));
    if (!this.#isBuilding) void this.#run();
  }

  close(): Promise<void> {
    this.#isClosed = true;
    this.#idleTimer?.cancel();
    return this.#thread.close();
  }

  /** Partitions take turns, segment by segment. */
  async #run(): Promise<void> {
    this.#isBuilding = true;
    this.#idleTimer?.cancel();
    for (const [log, fromOffset] of this.#wanted) {
      if (this.#isClosed) break;
      this.#wanted.delete(log);
      const outcome = await this.#buildNewest(log, fromOffset).catch((error: unknown) => {
        if (!log.deleted) this.#store.report(error);
        return 'failed' as const;
      });
      if (outcome === 'failed' || outcome === 'no-room')
        this.#retryAtMs.set(log, this.#hub.clock.monotonic() + RETRY_MS);
      else if (outcome !== undefined) this.request(log, fromOffset);
    }
    if (!this.#isClosed) this.#idleTimer = this.#hub.clock.setTimer(IDLE_MS, () => this.#thread.stopIdle());
    this.#isBuilding = false;
  }

  /** Returns undefined if no extract is missing. */
  async #buildNewest(log: Partition, fromOffset: number): Promise<Outcome | undefined> {
    const store = this.#store;
    const segments = store.validate(log, await log.segments());
    const unsuitable = new Set([...(this.#unsuitable.get(log) ?? [])].filter((key) => segments.has(key)));
    this.#unsuitable.set(log, unsuitable);
    const gaps = subtract({ start: log.logStartOffset, end: log.lastStableOffset }, store.of(log));
    for (const [segmentKey, { baseOffset, endOffset, byteSize }] of [...segments].reverse()) {
      if (endOffset <= fromOffset || log.deleted) break;
      if (byteSize < SEGMENT_BYTES_MIN || endOffset > log.lastStableOffset || unsuitable.has(segmentKey))
        continue;
      const gap = gaps.find(({ start, end }) => start < endOffset && end > baseOffset);
      if (gap === undefined) continue;
      const offsets = { start: Math.max(gap.start, baseOffset), end: Math.min(gap.end, endOffset) };
      const outcome = await this.#build(log, segmentKey, offsets);
      if (outcome === 'unsuitable') unsuitable.add(segmentKey);
      return outcome;
    }
    return undefined;
  }

  /** Builds one extract from a prefix of the offsets. If the segment changes meanwhile, its key has become invalid. */
  async #build(log: Partition, segmentKey: string, { start, end }: Offsets): Promise<Outcome> {
    const partition = { topicId: log.topicId, partition: log.partition };
    const extract = { segmentKey, start, end };
    const { memory } = this.#hub;
    const { routing } = this.#hub.mapping;
    const erasures = this.#hub.erasures.versionOf(log.topicId);
    const isCurrent = () => this.#hub.erasures.versionOf(log.topicId) === erasures;
    const common = {
      routing,
      kafkaTopic: log.topic,
      partition,
      extract,
      isCompacted: this.#store.isCompacted(log) || erasures !== undefined,
      contentBytes: memory.scale(EXTRACT_CONTENT_BYTES),
    };
    if (memory.pressure.isTight || !(await this.#store.makeRoom())) return 'no-room';
    let offset = start;
    for await (const range of readRanges(log, start, end)) {
      if (log.logStartOffset > start) break;
      if (memory.pressure.isTight) return 'no-room';
      if (range.end - range.start > BATCH_BYTES_MAX) return 'unsuitable';
      const { nextOffset, aborted } = range;
      const batches = {
        bytes: new Uint8Array(range.bytes.subarray(range.start, range.end)),
        nextOffset,
        aborted,
      };
      const reply = await this.#thread.run('', { ...common, offset, source: { batches } }, () => true);
      offset = Math.min(nextOffset, end);
      if (reply === 'open') continue;
      if (reply === 'has-gaps' || reply === undefined) return 'unsuitable';
      return (await this.#store.add(log, { ...partition, ...extract, end: offset }, reply, isCurrent))
        ? 'done'
        : 'no-room';
    }
    return 'done';
  }
}
