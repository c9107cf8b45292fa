// The state that a node's series queries share. It holds no thread and no buckets until the first query.
import { RedirectBackfill } from '../../protocols/mapping/redirect-backfill.ts';
import type { Hub, MetricSink, Partition } from '../../protocols/port/index.ts';
import { Semaphore } from '../../storage/base/semaphore.ts';
import { startWorker } from '../../storage/base/start-worker.ts';
import { BlockCache } from './block-cache.ts';
import { ExtractBuilder } from './extracts/builder.ts';
import { ExtractStore } from './extracts/store.ts';
import { ScanThreads } from './scan-threads.ts';

const MEBIBYTE = 1024 ** 2;
const CACHE_BYTES_MAX = 128 * MEBIBYTE;
/** A scan's garbage is short-lived, so V8's default of 48 MiB would not make it faster. */
const YOUNG_GENERATION_MB = 6;
const THREADS_MAX = 4;
/** The part of the memory for requests that each thread requires. It allows two threads from about 512 MiB. */
const BUDGET_BYTES_PER_THREAD = 48 * MEBIBYTE;

export class SeriesEngine {
  readonly hub: Hub;
  readonly cache: BlockCache;
  readonly threads: ScanThreads;
  readonly extracts: ExtractStore;
  readonly builder: ExtractBuilder;
  readonly redirects: RedirectBackfill;
  readonly counters = { scannedBytes: 0, complete: 0, partial: 0, abandoned: 0 };
  readonly #configIds = new WeakMap<object, number>();
  #nextConfigId = 0;
  readonly #jobsByOwner = new Map<string, { readonly permits: Semaphore; count: number }>();

  constructor(hub: Hub, cores: number, diskBytesMax: number) {
    const { clock, memory } = hub;
    const { bytesMax } = memory.buffers;
    const threads = Math.max(1, Math.floor(Math.min(THREADS_MAX, cores, bytesMax / BUDGET_BYTES_PER_THREAD)));
    this.hub = hub;
    this.cache = new BlockCache(Math.min(CACHE_BYTES_MAX, bytesMax / 4), () => clock.monotonic());
    memory.pressure.caches.add(() => this.cache.clear());
    const start = () =>
      startWorker('src/series/series.worker', {
        resourceLimits: { maxYoungGenerationSizeMb: YOUNG_GENERATION_MB },
      });
    this.threads = new ScanThreads(threads, start, clock, () => memory.pressure.isTight);
    memory.pressure.caches.add(() => this.threads.stopIdle());
    this.extracts = new ExtractStore(hub, diskBytesMax);
    this.builder = new ExtractBuilder(hub, this.extracts, new ScanThreads(1, start, clock));
    this.redirects = new RedirectBackfill(hub);
  }

  /**
   * While this text stays the same, so do the committed records at or above the log start offset. Truncation and reopening
   * raise the leader epoch. Undefined for a compacted partition that another node leads and compacts unnoticed. Its
   * `cleanup.policy` can also have changed and changed back, so each config has an ID.
   */
  logVersionOf(partition: Partition): string | undefined {
    const config = this.hub.topics.get(partition.topic)?.config;
    if (config === undefined || (config.cleanupPolicy.includes('compact') && !partition.isLeader))
      return undefined;
    if (!this.#configIds.has(config)) this.#configIds.set(config, this.#nextConfigId++);
    const { topicId, leaderEpoch, compactionCount } = partition;
    const erasures = this.hub.erasures.versionOf(topicId);
    return `${topicId}/${partition.partition}/${leaderEpoch}/${compactionCount}/${erasures}/${this.#configIds.get(config)}`;
  }

  /**
   * Runs one job, from its read until its blocks are merged. A job holds an open file or a few MiB, so an owner has at
   * most two per thread, however many queries it sends.
   */
  async runJob<Result>(owner: string, job: () => Promise<Result>): Promise<Result> {
    const jobs = this.#jobsByOwner.getOrInsertComputed(owner, () => ({
      permits: new Semaphore(2 * this.threads.countMax),
      count: 0,
    }));
    jobs.count++;
    try {
      return await jobs.permits.run(job);
    } finally {
      if (--jobs.count === 0) this.#jobsByOwner.delete(owner);
    }
  }

  collect(sink: MetricSink): void {
    const { scannedBytes, ...queries } = this.counters;
    for (const [result, count] of Object.entries(queries))
      sink.add('series_queries_total', count, { result });
    sink.add('series_scanned_bytes_total', scannedBytes);
    sink.add('series_cache_bytes', this.cache.byteLength);
    sink.add('series_disk_cache_bytes', this.extracts.byteLength);
    sink.add('series_disk_cache_building', Number(this.builder.isBuilding));
  }

  async close(): Promise<void> {
    this.redirects.close();
    await Promise.all([this.threads.close(), this.builder.close(), this.extracts.close()]);
  }
}
