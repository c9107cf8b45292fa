import { expect, test } from 'vitest';
import type { WorkOwner } from '../../../storage/base/owner-lanes.ts';
import { NODE_LOOP } from '../../../storage/base/scheduler.ts';
import {
  BUDGET_MS,
  LONG_TURN_MS,
  type LongTurn,
  QUIET_BUDGET_MS,
  QUIET_MS,
  type WorkKind,
  WorkScheduler,
} from '../../../storage/base/work-scheduler.ts';

const ITEM_MS = 0.125;

/** An event loop that the test turns, with a clock that only work advances. */
class Loop {
  nowMs = 0;
  readonly #immediates: (() => void)[] = [];
  readonly #ticks: (() => void)[] = [];
  readonly scheduler = new WorkScheduler({
    now: () => this.nowMs,
    atTurnEnd: (callback) => this.#immediates.push(callback),
    afterTask: (callback) => this.#ticks.push(callback),
  });

  get isIdle(): boolean {
    return this.#immediates.length === 0;
  }

  /** Returns the duration of each turn. */
  turn(count = 1, poll: () => void = () => this.scheduler.noteSmallRequest(1000)): number[] {
    return Array.from({ length: count }, () => {
      const startMs = this.nowMs;
      this.#run(poll);
      for (const immediate of this.#immediates.splice(0)) this.#run(immediate);
      return this.nowMs - startMs;
    });
  }

  /** Turns in which small requests take `otherMs`. */
  flood(count: number, otherMs: number, alsoPoll = (): void => {}): number[] {
    return this.turn(count, () => {
      this.scheduler.noteSmallRequest(1000);
      alsoPoll();
      this.nowMs += otherMs;
    });
  }

  /** Starts work that never ends. */
  load(kind: WorkKind, owner?: WorkOwner, itemMs = ITEM_MS): { ms: number } {
    const used = { ms: 0 };
    const work = (): void => {
      for (; this.scheduler.mayRun(kind, owner); used.ms += itemMs) this.nowMs += itemMs;
      this.scheduler.defer(kind, owner, work);
    };
    this.scheduler.defer(kind, owner, work);
    return used;
  }

  #run(task: () => void): void {
    task();
    while (this.#ticks.length > 0) this.#ticks.shift()!();
  }
}

test('all kinds and owners together get one budget per turn, and none starves', () => {
  const loop = new Loop();
  const loads = loop.scheduler.totals.flatMap(({ kind }) => [loop.load(kind, 'a'), loop.load(kind, 'b')]);
  expect(new Set(loop.turn(50))).toEqual(new Set([BUDGET_MS]));
  expect(loads.filter(({ ms }) => ms === 0)).toEqual([]);
});

test('time is divided by kind, and then by owner whatever the number and size of its pieces', () => {
  const loop = new Loop();
  const greedy = Array.from({ length: 50 }, () => loop.load('produce', 'greedy', 5));
  const ordinary = loop.load('produce', 'ordinary');
  const indexes = loop.load('indexes');
  loop.turn(2000);
  expect(greedy.reduce((sum, { ms }) => sum + ms, 0) / ordinary.ms).toBeCloseTo(1, 1);
  expect(indexes.ms / loop.nowMs).toBeCloseTo(0.8, 1);
});

test('occasional work resumes in order and in its own turn beside bulk work', () => {
  const loop = new Loop();
  for (let user = 0; user < 100; user++) loop.load('produce', `user-${user}`);
  loop.turn(20);
  const order: number[] = [];
  expect(loop.scheduler.mayRun('produce', 'a')).toBe(false);
  for (const item of [1, 2, 3]) loop.scheduler.defer('requests', 'a', () => order.push(item));
  expect(['a', 'b'].map((owner) => loop.scheduler.hasWaiting('requests', owner))).toEqual([true, false]);
  loop.turn();
  expect(order).toEqual([1, 2, 3]);
});

test('work runs at once while nothing waits, and leaves the loop idle', () => {
  const loop = new Loop();
  const durations = loop.turn(2, () => {
    while (loop.scheduler.mayRun('queries', undefined)) loop.nowMs += ITEM_MS;
  });
  expect(durations).toEqual([QUIET_BUDGET_MS, QUIET_BUDGET_MS]);
  expect(loop.isIdle).toBe(true);
});

test('input that arrives in small chunks gets its share beside deferred work', () => {
  const loop = new Loop();
  const maintenance = loop.load('maintenance');
  loop.turn(1000, () => {
    while (loop.scheduler.mayRun('produce', undefined)) loop.nowMs += ITEM_MS;
  });
  expect(maintenance.ms / loop.nowMs).toBeCloseTo(2 / 3, 1);
});

test('work that passes its slice on is still charged for it', () => {
  const loop = new Loop();
  const relay = (): void => {
    while (loop.scheduler.mayRun('schemas', undefined)) loop.nowMs += ITEM_MS;
    loop.scheduler.defer('produce', 'greedy', relay);
  };
  loop.scheduler.defer('produce', 'greedy', relay);
  const ordinary = loop.load('produce', 'ordinary');
  loop.turn(100);
  expect(ordinary.ms / loop.nowMs).toBeCloseTo(0.5, 1);
});

test('the budget grows while only streams send, and shrinks with the next small request', () => {
  const loop = new Loop();
  loop.load('produce');
  loop.turn();
  expect(loop.turn(QUIET_MS, () => loop.scheduler.noteSmallRequest(1)).at(-1)).toBe(QUIET_BUDGET_MS);
  expect(loop.turn()).toEqual([BUDGET_MS]);
});

test.each([40, 100, 250])('bulk work gets half of the time beside %i ms of small requests', (otherMs) => {
  const loop = new Loop();
  const maintenance = loop.load('maintenance');
  loop.flood(500, otherMs);
  expect(maintenance.ms / loop.nowMs).toBeCloseTo(0.5, 1);
});

test('bulk work gets half of the time under an uneven flood', () => {
  const loop = new Loop();
  loop.load('maintenance', undefined, 1);
  const rounds = Array.from({ length: 100 }, () => loop.flood(1, 200)[0]! + loop.flood(1, 0)[0]!);
  expect(200 / rounds.at(-1)!).toBeCloseTo(0.5, 1);
});

test('the budget under a flood is bounded', () => {
  const loop = new Loop();
  loop.load('maintenance');
  expect(loop.flood(500, 5000).at(-1)).toBeCloseTo(5000 + LONG_TURN_MS, 0);
});

test.each(['produce', 'mqtt-input', 'sinks', 'backup'])(
  '%s keeps at least its share beside deliveries under a flood',
  (kind) => {
    const [calm, flooded] = [0, 200].map((otherMs) => {
      const loop = new Loop();
      const [load, output, fanOut] = [loop.load(kind), loop.load('mqtt-output'), loop.load('fan-out')];
      loop.flood(500, otherMs);
      return load.ms / (load.ms + output.ms + fanOut.ms);
    });
    expect(flooded).toBeGreaterThan(0.95 * calm);
  },
);

test.each([0, 200])('owners divide their kind by their shares beside %i ms of small requests', (otherMs) => {
  const loop = new Loop();
  const owners = [{ shares: 0.5 }, 'a', { shares: 2 }].map((owner) => loop.load('mqtt-output', owner));
  const fetch = loop.load('fetch');
  loop.flood(2000, otherMs);
  const totalMs = owners.reduce((sum, { ms }) => sum + ms, 0);
  expect(owners.map(({ ms }) => Math.round((7 * ms) / totalMs))).toEqual([1, 2, 4]);
  expect(totalMs / fetch.ms).toBeCloseTo(1, 1);
});

test('owners with long and with short slices get equal time under a flood', () => {
  const loop = new Loop();
  const long = loop.load('mqtt-output', 'long');
  let shortMs = 0;
  const short = () => {
    loop.nowMs += 2;
    shortMs += 2;
    loop.scheduler.defer('mqtt-output', 'short', short);
  };
  short();
  loop.flood(500, 400);
  expect(long.ms / shortMs).toBeCloseTo(1, 1);
});

test("a slice is charged by its owner's share at the start", () => {
  const loop = new Loop();
  const other = loop.load('mqtt-output', 'other');
  const owner = { shares: 1 };
  let otherMsAtResume: number | undefined;
  loop.scheduler.defer('mqtt-output', owner, () => {
    loop.nowMs += 10;
    owner.shares = 0.1;
    loop.scheduler.defer('mqtt-output', owner, () => (otherMsAtResume = other.ms));
  });
  loop.flood(100, 0);
  expect(otherMsAtResume).toBeLessThan(15);
});

test('a pause of the process within a slice costs its owner little', () => {
  const loop = new Loop();
  const other = loop.load('mqtt-output', 'other');
  let otherMsAtResume: number | undefined;
  loop.scheduler.defer('mqtt-output', 'paused', () => {
    loop.nowMs += 1000;
    loop.scheduler.defer('mqtt-output', 'paused', () => (otherMsAtResume = other.ms));
  });
  loop.flood(100, 0);
  expect(otherMsAtResume).toBeLessThan(25);
});

test.each([0, 400])(
  'logins keep their share beside deliveries and fetches, with %i ms of small requests',
  (otherMs) => {
    const loop = new Loop();
    const loads = ['connections', 'mqtt-output', 'fan-out', 'fetch'].map((kind) => loop.load(kind));
    loop.flood(1000, otherMs);
    expect(loads[0].ms / loads.reduce((sum, { ms }) => sum + ms, 0)).toBeCloseTo(0.2, 1);
  },
);

// Each step of a message takes a turn, so its latency grows with their length.
test.each([1, 2, 3])('%i long pauses in a row do not lengthen the following turns', (count) => {
  const loop = new Loop();
  loop.load('maintenance');
  loop.flood(count, 200);
  expect(new Set(loop.turn(10))).toEqual(new Set([BUDGET_MS]));
});

test('a flood leaves no kind with a long debt', () => {
  const loop = new Loop();
  const request = () => loop.scheduler.defer('requests', undefined, () => {});
  loop.flood(200, 200, request);
  loop.scheduler.defer('produce', undefined, () => (loop.nowMs += 1000));
  loop.scheduler.defer('backup', undefined, () => {});
  loop.flood(200, 0, request);
  loop.load('indexes');
  const produce = loop.load('produce');
  loop.turn(50);
  expect(produce.ms).toBeGreaterThan(0);
});

test('an oversized piece is followed by turns without bulk work', () => {
  const loop = new Loop();
  loop.load('queries', 'a', 100);
  expect(loop.turn(6)).toEqual([100, 0, 0, 0, 0, 100]);
});

test('a queue of new connections shares the time with bulk work', () => {
  const loop = new Loop();
  const produce = loop.load('produce');
  loop.turn(1000, () => {
    loop.scheduler.noteSmallRequest(1000);
    loop.scheduler.noteAccepted();
    loop.nowMs += ITEM_MS;
  });
  expect(produce.ms / loop.nowMs).toBeCloseTo(0.5, 1);
});

test('a long turn is reported with the kind that took most of it', () => {
  const loop = new Loop();
  const turns: LongTurn[] = [];
  loop.scheduler.longTurnListeners.add((turn) => turns.push(turn));
  for (const [backupMs, otherMs] of [
    [LONG_TURN_MS, 1],
    [1, 1],
    [1, LONG_TURN_MS],
  ] as const) {
    loop.scheduler.defer('backup', undefined, () => {
      loop.nowMs += backupMs;
    });
    loop.turn(1, () => {
      loop.nowMs += otherMs;
    });
  }
  expect(turns).toEqual(
    ['backup', 'other'].map((kind) => ({ durationMs: LONG_TURN_MS + 1, kind, kindMs: LONG_TURN_MS })),
  );
});

test("on Node's event loop, a piece includes its microtasks and their ticks", async () => {
  let nowMs = 0;
  const scheduler = new WorkScheduler({ ...NODE_LOOP, now: () => nowMs });
  scheduler.defer('fetch', undefined, async () => {
    for (let step = 0; step < 5; step++) nowMs += await Promise.resolve(1);
    process.nextTick(() => nowMs++);
  });
  await new Promise<void>((resolve) => scheduler.defer('backup', undefined, resolve));
  expect(scheduler.totals.filter(({ totalMs }) => totalMs > 0)).toMatchObject([
    { kind: 'fetch', totalMs: 6 },
  ]);
});
