// A store with a guarded clock, on a file system whose modification times follow the wrong clock.
import { describe, expect, it } from 'vitest';
import { type Clock, type LogStore, loadGuardedClock, type PartitionLog } from '../../../storage/index.ts';
import type { LogConfig } from '../../../storage/log-config.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { FaultyFileSystem, seededRandom } from '../../helpers/faulty-file-system.ts';
import {
  append,
  logConfig,
  MemoryIndex,
  openStore,
  PARTITION,
  readAll,
  record,
  TestLogger,
  valuesOf,
} from '../../helpers/store-fixture.ts';
import { turns } from '../../helpers/turns.ts';

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
const IN_2099 = 73 * 365 * DAY;
const CLOCK_FILE = '/data/clock.json';

class Machine {
  readonly files = new FaultyFileSystem(['/']);
  readonly logger = new TestLogger();
  system = new TestClock();
  clock!: Clock;
  store!: LogStore;
  log!: PartitionLog;
  #index = new MemoryIndex();
  #epoch = 0;
  readonly #config: LogConfig;

  constructor(config: Partial<LogConfig> = {}) {
    this.#config = logConfig({ retentionMs: 7 * DAY, segmentBytes: 1, ...config });
    this.files.now = () => this.system.now();
  }

  async boot(errorMs: number | 'unset', downtimeMs = 0): Promise<this> {
    this.system = new TestClock(this.system.monotonic() + downtimeMs);
    this.system.skewMs = errorMs === 'unset' ? 5000 - this.system.monotonic() : errorMs;
    const options = { directory: '/data', fileSystem: this.files.process(), log: this.logger };
    this.clock = await loadGuardedClock({ ...options, clock: this.system });
    ({ store: this.store } = await openStore({
      ...options,
      clock: this.clock,
      index: this.#index,
      checkIntervalMs: 0,
      scrubIntervalMs: 0,
    }));
    this.log = await this.store.openPartition({
      ...PARTITION,
      leaderEpoch: ++this.#epoch,
      config: this.#config,
    });
    return this;
  }

  /** Also loses the index, so that only modification times are left. */
  cutPower(): void {
    this.files.crash('nothing', seededRandom(1));
    this.#index = new MemoryIndex();
  }

  async write(value: string, timestampMs = this.clock.now()): Promise<void> {
    await append(this.log, [record(value, timestampMs)]).flushed;
  }

  async valuesAfter(durationMs: number): Promise<(string | null)[]> {
    this.log.setHighWatermark(this.log.flushedOffset);
    this.system.jump(durationMs);
    await this.store.maintain();
    return valuesOf(await readAll(this.log, this.log.logStartOffset));
  }
}

describe.each(['stop', 'power cut'])('retention across a %s', (ending) => {
  const end = async (machine: Machine) => (ending === 'stop' ? machine.store.close() : machine.cutPower());

  it.each(['unset', -90 * DAY, IN_2099] as const)(
    'keeps records written with a clock error of %s for their full time',
    async (error) => {
      const machine = await new Machine().boot(0);
      await machine.write('before');
      await machine.store.close();
      await machine.boot(error, HOUR);
      await machine.write('stamped by the hub');
      await machine.write('stamped by a local client', machine.system.now());
      expect(await machine.valuesAfter(60_000)).toHaveLength(3);
      await end(machine);
      await machine.boot(0, HOUR);
      expect(await machine.valuesAfter(6 * DAY)).toHaveLength(3);
      expect(await machine.valuesAfter(2 * DAY)).toEqual([]);
    },
  );

  it.each(['unset', IN_2099] as const)(
    'keeps the records of a first boot with a clock error of %s',
    async (error) => {
      const machine = await new Machine().boot(error);
      await machine.write('first');
      await end(machine);
      await machine.boot(0, HOUR);
      expect(machine.clock.guard!.status().state).toBe('trusted');
      expect(await machine.valuesAfter(6 * DAY)).toEqual(['first']);
      expect(await machine.valuesAfter(2 * DAY)).toEqual([]);
    },
  );

  it('goes on deleting by itself after a downtime of months', async () => {
    const machine = await new Machine().boot(0);
    await machine.write('old');
    await machine.valuesAfter(2 * DAY);
    await machine.write('recent');
    await machine.store.close();
    await machine.boot(0);
    await end(machine);
    await machine.boot(0, 120 * DAY);
    await machine.write('new');
    expect(await machine.valuesAfter(5 * DAY - HOUR)).toEqual(['old', 'recent', 'new']);
    expect(await machine.valuesAfter(2 * HOUR)).toEqual(['recent', 'new']);
    expect(await machine.valuesAfter(2 * DAY)).toEqual([]);
  });
});

it.each([30 * DAY, IN_2099])(
  'keeps the records of a client with the right time while the hub is %i ms ahead, but not for ever',
  async (errorMs) => {
    const machine = await new Machine().boot(0);
    machine.system.skewMs = errorMs;
    await machine.valuesAfter(0);
    await machine.valuesAfter(40 * DAY);
    await machine.write('right', machine.system.monotonic());
    expect(await machine.valuesAfter(6 * DAY)).toEqual(['right']);
    expect(await machine.valuesAfter(2 * DAY)).toEqual([]);
  },
);

it('keeps tombstones for delete.retention.ms through a jump and its return', async () => {
  const config = { compacts: true, deletes: false, deleteRetentionMs: DAY, minCleanableDirtyRatio: 0 };
  const machine = await new Machine(config).boot(0);
  const remove = async (key: string) => {
    for (const [name, value] of [
      [key, null],
      ['live', Buffer.from('x')],
    ] as const)
      await append(machine.log, [{ timestampMs: machine.clock.now(), key: Buffer.from(name), value }])
        .flushed;
  };
  const tombstonesAfter = async (ms: number) =>
    (await machine.valuesAfter(ms)).filter((value) => value === null).length;
  await remove('before');
  expect(await tombstonesAfter(0)).toBe(1);
  machine.system.skewMs = IN_2099;
  await remove('meanwhile');
  expect(await tombstonesAfter(HOUR)).toBe(2);
  machine.system.skewMs = 0;
  await tombstonesAfter(20 * HOUR);
  await remove('after');
  expect(await tombstonesAfter(0)).toBe(3);
  expect(await tombstonesAfter(2 * HOUR)).toBe(3);
  expect(await tombstonesAfter(10 * HOUR)).toBeGreaterThan(0);
  expect(await tombstonesAfter(DAY)).toBe(0);
});

describe.each(['unset', IN_2099] as const)('compaction with a clock error of %s', (error) => {
  it.each([
    ['min.compaction.lag.ms', { minCompactionLagMs: DAY, minCleanableDirtyRatio: 0 }],
    // No log reaches this ratio, so only the lag starts a pass.
    ['max.compaction.lag.ms', { maxCompactionLagMs: DAY, minCleanableDirtyRatio: 2 }],
  ])('begins once %s has really passed', async (_, lag) => {
    for (const firstError of [0, error]) {
      const machine = await new Machine({ compacts: true, deletes: false, ...lag }).boot(firstError);
      for (const value of ['old', 'latest'])
        await append(machine.log, [{ ...record(value, machine.clock.now()), key: Buffer.from('key') }])
          .flushed;
      await machine.log.sealActiveSegment();
      await machine.store.close();
      await machine.boot(error, HOUR);
      expect(await machine.valuesAfter(HOUR)).toEqual(['old', 'latest']);
      machine.system.skewMs = 0;
      expect(await machine.valuesAfter(20 * HOUR)).toEqual(['old', 'latest']);
      expect(await machine.valuesAfter(5 * HOUR)).toEqual(['latest']);
    }
  });
});

it.each(['unset', IN_2099] as const)(
  'remembers producers through a clock error of %s, until they are idle',
  async (error) => {
    const machine = await new Machine().boot(error);
    const { producers } = machine.store.context;
    await append(machine.log, [record('a', machine.clock.now())], {
      producerId: 7,
      producerEpoch: 0,
      baseSequence: 0,
      recordCount: 1,
    }).flushed;
    machine.system.skewMs = 0;
    await machine.valuesAfter(HOUR);
    expect(producers.count).toBe(1);
    machine.cutPower();
    await machine.boot(0);
    await machine.valuesAfter(HOUR);
    expect(machine.store.context.producers.count).toBe(1);
    await machine.valuesAfter(producers.expirationMs);
    expect(machine.store.context.producers.count).toBe(0);
  },
);

describe('clock.json', () => {
  it('is written while records are appended, and never by an idle hub', async () => {
    const machine = await new Machine().boot(0);
    const storedAfter = async (ms: number) => {
      machine.system.advance(ms);
      await turns(50);
      return JSON.parse(machine.files.bytesOf(CLOCK_FILE).toString()).timeMs;
    };
    const startedAtMs = machine.clock.now();
    await machine.write('soon after the start');
    expect(await storedAfter(DAY)).toBe(startedAtMs);
    await machine.write('a day later');
    const savedAtMs = await storedAfter(10_000);
    expect(savedAtMs).toBe(machine.clock.now());
    expect(await storedAfter(DAY)).toBe(savedAtMs);
  });

  const CONTENTS = {
    empty: '',
    zeros: '\0'.repeat(200),
    junk: '\u00ff{]',
    'another type': '[1]',
    'out of range': '{"timeMs":1e300,"corrections":[]}',
  };
  it.each(Object.entries(CONTENTS))(
    'is rebuilt when it is %s, and a wrong clock is still noticed',
    async (_, content) => {
      for (const [error, state] of [
        [0, 'trusted'],
        ['unset', 'behind'],
        [IN_2099, 'ahead'],
      ] as const) {
        const machine = await new Machine().boot(0);
        await machine.write('before');
        await machine.store.close();
        machine.files.overwrite(CLOCK_FILE, Buffer.from(content));
        await machine.boot(error, HOUR);
        expect(machine.clock.guard!.status().state).toBe(state);
        expect(machine.logger.events.map(({ event }) => event)).toContain('clock.file-unreadable');
        expect(JSON.parse(machine.files.bytesOf(CLOCK_FILE).toString()).timeMs).toBe(machine.clock.now());
        await machine.write('after');
        machine.system.skewMs = 0;
        expect(await machine.valuesAfter(6 * DAY)).toEqual(['before', 'after']);
        expect(await machine.valuesAfter(2 * DAY)).toEqual([]);
      }
    },
  );

  it('does not stop the hub when the disk is full, and is written later', async () => {
    const machine = await new Machine().boot(0);
    machine.files.capacityBytes = machine.files.usedBytes;
    machine.system.skewMs = IN_2099;
    machine.system.advance(10_000);
    await expect.poll(() => machine.logger.events.map(({ event }) => event)).toContain('clock.not-saved');
    machine.files.capacityBytes = Number.POSITIVE_INFINITY;
    machine.system.advance(10_000);
    await expect.poll(() => machine.files.bytesOf(CLOCK_FILE).toString()).toContain('"isPending":true');
  });
});
