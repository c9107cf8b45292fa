// A replica on its own simulated disk, which can be damaged and repaired from others.
import { batchBaseOffsetAt, batchByteLengthAt, viewOf } from '../../../storage/format/frame.ts';
import type { LogConfig, LogStoreOptions, PartitionLog } from '../../../storage/index.ts';
import {
  type RepairSource,
  readIntactBatches,
  repairSegment,
  Throttle,
} from '../../../storage/replica/index.ts';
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

export const VALUES = Array.from({ length: 20 }, (_, index) => `value ${index}`.padEnd(10));

export class DamagedReplica {
  readonly disk = new FaultyFileSystem(['/data']);
  readonly index = new MemoryIndex();
  readonly #config: LogConfig;
  readonly #options: Partial<LogStoreOptions>;
  fixture!: StoreFixture;
  log!: PartitionLog;
  purgedCount = 0;

  constructor(config: Partial<LogConfig> = {}, options: Partial<LogStoreOptions> = {}) {
    this.#config = logConfig(config);
    this.#options = options;
  }

  async open(highWatermark = 0): Promise<this> {
    const files = { directory: '/data', fileSystem: this.disk.process(), index: this.index };
    const limits = { journalBytes: 0, indexIntervalBytes: 400, compactionMapBytes: 4096, checkIntervalMs: 0 };
    const rate = { compactionBytesPerSecond: Number.POSITIVE_INFINITY };
    this.fixture = await openStore({ ...files, ...limits, ...rate, ...this.#options });
    const options = { ...PARTITION, config: this.#config, replica: { highWatermark } };
    this.log = await this.fixture.store.openPartition(options);
    return this;
  }

  async reopen(): Promise<this> {
    await this.fixture.store.close();
    return this.open();
  }

  /** Commits one batch per value. `key=value` has a key, and `key=` is a tombstone. */
  async write(values: readonly string[]): Promise<this> {
    for (const text of values) {
      const [key, value] = text.split('=');
      const keyed = { ...record(text), key: Buffer.from(key!), ...(value === '' && { value: null }) };
      await append(this.log, [value === undefined ? record(text) : keyed]).flushed;
    }
    this.log.setHighWatermark(this.log.logEndOffset);
    return this;
  }

  /** Changes the bytes of the file that holds the batch at `offset`. By default, flips a bit in its last byte. */
  damage(offset: number, change?: (bytes: Buffer, position: number) => Buffer): void {
    const { path } = this.log.segments.findLast(({ baseOffset }) => baseOffset <= offset)!;
    const bytes = this.disk.bytesOf(path);
    const view = viewOf(bytes);
    let at = 0;
    while (batchBaseOffsetAt(view, at) !== offset) at += batchByteLengthAt(view, at);
    if (change === undefined) bytes[at + batchByteLengthAt(view, at) - 1]! ^= 1;
    this.disk.overwrite(path, change?.(bytes, at) ?? bytes);
  }

  /** Repairs the segment that holds `offset`. */
  repair(offset: number, ...peers: DamagedReplica[]) {
    const sources = peers.map(
      ({ fixture, log }): RepairSource => ({
        fetch: (wanted) => readIntactBatches(fixture.store.context, log, wanted),
        onPurged: () => this.purgedCount++,
      }),
    );
    const { log, fixture } = this;
    const segment = log.segments.findLast(({ baseOffset }) => baseOffset <= offset)!;
    const throttle = new Throttle(fixture.clock, Number.POSITIVE_INFINITY);
    return repairSegment({ store: fixture.store.context, log, segment, sources, throttle });
  }

  async values(): Promise<(string | null)[]> {
    return valuesOf(await readAll(this.log));
  }
}

/** Replicas with the same batches, none of which are cached. */
export function replicasOf(count: number, values = VALUES, config: Partial<LogConfig> = {}) {
  const create = async () => (await (await new DamagedReplica(config).open()).write(values)).reopen();
  return Promise.all(Array.from({ length: count }, create)) as Promise<
    [DamagedReplica, DamagedReplica, DamagedReplica]
  >;
}
