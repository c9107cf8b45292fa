// A log on a simulated disk whose store compresses small segments in small blocks.
import type { LogConfig, LogStoreOptions, PartitionLog } from '../../../storage/index.ts';
import type { PartitionOptions } from '../../../storage/store-partitions.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { FaultyFileSystem } from '../../helpers/faulty-file-system.ts';
import {
  append,
  logConfig,
  MemoryIndex,
  openStore,
  PARTITION,
  readAll,
  record,
  type StoreFixture,
  valuesOf,
} from '../../helpers/store-fixture.ts';

export const BLOCK_BYTES = 1024;
export const COMPRESSING = {
  compression: 'zstd',
  compressionBlockBytes: BLOCK_BYTES,
  compressionSegmentBytesMin: 1,
  compressionBytesPerSecond: Number.POSITIVE_INFINITY,
} as const satisfies Partial<LogStoreOptions>;

/** Each batch has 300 bytes. */
export const readings = (count: number, first = 0): string[] =>
  Array.from({ length: count }, (_, index) => `reading ${first + index}`.padEnd(185));

export class CompressingLog {
  readonly disk = new FaultyFileSystem(['/data']);
  readonly clock = new TestClock();
  readonly #config: LogConfig;
  readonly #options: Partial<LogStoreOptions>;
  readonly #partition: Partial<PartitionOptions>;
  #leaderEpoch = 0;
  index = new MemoryIndex();
  fixture!: StoreFixture;
  log!: PartitionLog;
  /** Called before each step of a file operation. */
  onOperation = (): void => {};

  constructor(
    config: Partial<LogConfig> = {},
    options: Partial<LogStoreOptions> = {},
    partition: Partial<PartitionOptions> = {},
  ) {
    this.#config = logConfig(config);
    this.#options = options;
    this.#partition = partition;
    this.disk.now = () => this.clock.now();
  }

  get store() {
    return this.fixture.store;
  }

  get features(): string[] {
    return JSON.parse(this.disk.bytesOf('/data/node.json').toString()).features;
  }

  get path(): string {
    return this.log.segments[0]!.path;
  }

  get forms(): string[] {
    return this.log.segments.map(({ diskBytes, byteSize }) => (diskBytes < byteSize ? 'zstd' : 'plain'));
  }

  get problems(): unknown[] {
    const leftovers = this.disk.paths().filter((path) => path.endsWith('.cleaned'));
    return [
      ...leftovers,
      ...this.fixture.log.events.filter(({ level }) => level === 'warn' || level === 'error'),
    ];
  }

  async open(options: Partial<LogStoreOptions> = {}): Promise<this> {
    const fileSystem = this.disk.process((step) => {
      this.onOperation();
      queueMicrotask(step);
    });
    const { index, clock } = this;
    const limits = {
      tailCacheBytes: 0,
      indexIntervalBytes: 512,
      compactionMapBytes: 4096,
      checkIntervalMs: 0,
    };
    const rate = { compactionBytesPerSecond: Number.POSITIVE_INFINITY };
    this.fixture = await openStore({
      directory: '/data',
      fileSystem,
      index,
      clock,
      ...limits,
      ...rate,
      ...COMPRESSING,
      ...this.#options,
      ...options,
    });
    const leaderEpoch = ++this.#leaderEpoch;
    const log = await this.store.openPartition({
      ...PARTITION,
      leaderEpoch,
      config: this.#config,
      ...this.#partition,
    });
    log.onCommitted = (offset) => log.setHighWatermark(offset);
    this.log = log;
    return this;
  }

  async reopen(options: Partial<LogStoreOptions> = {}): Promise<this> {
    await this.store.close();
    return this.open(options);
  }

  /** Writes a segment with one batch per value, and closes it. A record's timestamp is its offset. */
  async fill(values: readonly string[]): Promise<this> {
    for (const value of values) append(this.log, [record(value, this.log.logEndOffset)]);
    await this.log.sealActiveSegment();
    return this;
  }

  async compress(): Promise<this> {
    await this.store.maintain();
    return this;
  }

  async values(fromOffset?: number, maxBytes?: number): Promise<(string | null)[]> {
    return valuesOf(await readAll(this.log, fromOffset, maxBytes));
  }

  /** Changes the first segment's file. */
  change(edit: (bytes: Buffer) => Buffer): void {
    this.disk.overwrite(this.path, edit(this.disk.bytesOf(this.path)));
  }
}

export async function filledLog(
  values: readonly string[],
  ...settings: ConstructorParameters<typeof CompressingLog>
): Promise<CompressingLog> {
  return (await new CompressingLog(...settings).open()).fill(values);
}
