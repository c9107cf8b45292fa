// The guarded clock's rules, without I/O.
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  messageAgeMs,
  plausibleTimes,
  recordCutoffMs,
  systemTimeMs,
} from '../../../storage/base/wall-time.ts';
import { parseClockRecord } from '../../../storage/clock/clock-file.ts';
import { CORRECTIONS_MAX } from '../../../storage/clock/corrections.ts';
import { type ClockRecord, GuardedClock } from '../../../storage/clock/guarded-clock.ts';
import { TestClock } from '../../helpers/clocks.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const YEAR = 365 * DAY;

/** The system clock's monotonic time is the true time. */
class Machine {
  readonly system = new TestClock();
  clock = new GuardedClock(this.system, { timeMs: this.system.now(), corrections: [] });

  get trueMs(): number {
    return this.system.monotonic();
  }

  get state(): string {
    return this.clock.status().state;
  }

  run(durationMs: number): void {
    this.system.jump(durationMs);
    this.clock.check();
  }

  setError(errorMs: number | 'unset'): void {
    this.system.skewMs = errorMs === 'unset' ? 5000 - this.trueMs : errorMs;
  }

  /** Boots without a battery: the clock continues from the time of the shutdown. */
  bootWithSavedTime(downtimeMs: number, record = this.clock.record): void {
    this.system.bootedAtMs = this.trueMs + downtimeMs;
    this.restart(downtimeMs + 20_000, this.system.skewMs - downtimeMs, record);
  }

  restart(downtimeMs: number, errorMs: number | 'unset', record: ClockRecord = this.clock.record): void {
    this.system.jump(downtimeMs);
    this.setError(errorMs);
    this.clock = new GuardedClock(this.system, parseClockRecord(JSON.parse(JSON.stringify(record)))!);
  }
}

describe('a clock that is behind', () => {
  it('counts on from the stored time, and is never accepted while unset', () => {
    const machine = new Machine();
    const before = machine.clock.now();
    machine.restart(HOUR, 'unset');
    machine.run(5 * DAY);
    machine.clock.accept();
    expect(machine.clock.status()).toMatchObject({
      state: 'behind',
      timeMs: before + 5 * DAY,
      acceptsInMs: undefined,
    });
    expect(machine.clock.ageMs(before)).toBe(5 * DAY);
    expect(systemTimeMs(machine.clock)).toBe(5000 + 5 * DAY);
    expect(plausibleTimes(machine.clock).latestMs).toBe(Number.POSITIVE_INFINITY);
    expect(recordCutoffMs(machine.clock, HOUR)).toBe(0);
  });

  it('gives stamps from before and after the boot their true ages once it is set', () => {
    const machine = new Machine();
    const before = machine.clock.now();
    machine.run(MINUTE);
    machine.restart(10 * HOUR, 'unset');
    const meanwhile = machine.clock.now();
    machine.run(2 * MINUTE);
    machine.setError(0);
    expect(machine.clock.status()).toMatchObject({ state: 'trusted', timeMs: machine.trueMs });
    expect(machine.clock.ageMs(before)).toBe(10 * HOUR + 3 * MINUTE);
    expect(machine.clock.ageMs(meanwhile)).toBe(2 * MINUTE);
    expect(recordCutoffMs(machine.clock, HOUR)).toBeLessThanOrEqual(meanwhile);
    expect(recordCutoffMs(machine.clock, MINUTE)).toBe(meanwhile + MINUTE);
  });

  it('protects the stamps of a boot with an outdated but plausible time', () => {
    const machine = new Machine();
    machine.restart(30 * DAY, -30 * DAY);
    expect(machine.state).toBe('trusted');
    const stamp = machine.clock.now();
    machine.run(MINUTE);
    machine.setError(0);
    machine.clock.accept();
    expect(machine.clock.ageMs(stamp)).toBe(MINUTE);
  });

  it('is accepted after an hour, so that a stored time in 2099 does not freeze expiry', () => {
    const machine = new Machine();
    machine.setError(73 * YEAR);
    machine.clock.accept();
    const stamp = machine.clock.now();
    machine.restart(0, 0);
    machine.run(HOUR - 1);
    expect(machine.clock.status()).toMatchObject({ state: 'behind', acceptsInMs: 1 });
    machine.run(1);
    expect(machine.clock.status()).toMatchObject({ state: 'trusted', timeMs: machine.trueMs });
    const later = machine.clock.now();
    machine.run(DAY);
    expect([stamp, later].map((at) => machine.clock.ageMs(at))).toEqual([DAY, DAY]);

    // A stamp that a crash leaves ahead of the stored time is not one from 2099.
    const saved = machine.clock.record;
    machine.run(9 * MINUTE);
    const unsaved = machine.clock.now();
    machine.restart(0, 'unset', saved);
    expect(machine.clock.ageMs(unsaved)).toBeLessThanOrEqual(0);
  });
});

describe('a clock that is ahead', () => {
  it('counts a downtime of up to a day at once', () => {
    const machine = new Machine();
    const stamp = machine.clock.now();
    machine.restart(DAY, 0);
    expect([machine.state, machine.clock.ageMs(stamp)]).toEqual(['trusted', DAY]);
  });

  it('trusts the clock after a downtime of months and an hour of running, even in short runs', () => {
    const machine = new Machine();
    const stamp = machine.clock.now();
    machine.restart(200 * DAY, 0);
    machine.run(40 * MINUTE);
    expect(machine.clock.status()).toMatchObject({
      state: 'ahead',
      timeMs: machine.trueMs,
      acceptsInMs: 20 * MINUTE,
    });
    machine.restart(7 * DAY, 0);
    machine.run(0);
    expect(machine.clock.ageMs(stamp)).toBe(40 * MINUTE);
    machine.run(20 * MINUTE);
    expect(machine.clock.status()).toMatchObject({ state: 'ahead', unconfirmedMs: 7 * DAY });
    machine.run(40 * MINUTE);
    expect([machine.state, machine.clock.ageMs(stamp)]).toEqual(['trusted', 100 * MINUTE]);
  });

  it('counts skipped time only once it is accepted, even days and restarts later', () => {
    const machine = new Machine();
    const stamp = machine.clock.now();
    machine.restart(30 * DAY, 0);
    machine.run(2 * DAY);
    machine.restart(HOUR, 0);
    const { clock } = machine;
    expect([machine.state, clock.skippedMs, clock.ageMs(stamp)]).toEqual([
      'trusted',
      30 * DAY,
      2 * DAY + HOUR,
    ]);
    clock.accept();
    expect([clock.skippedMs, clock.ageMs(stamp)]).toEqual([0, 32 * DAY + HOUR]);
  });

  it('gives old stamps their true ages when the clock returns after the hub has trusted it', () => {
    const machine = new Machine();
    const stamp = machine.clock.now();
    machine.restart(HOUR, 0);
    machine.setError(30 * DAY);
    machine.run(0);
    machine.run(2 * HOUR);
    expect([machine.state, machine.clock.ageMs(stamp)]).toEqual(['trusted', 3 * HOUR]);
    machine.setError(0);
    machine.run(0);
    machine.run(HOUR);
    expect(machine.clock.status()).toMatchObject({ state: 'trusted', timeMs: machine.trueMs });
    expect([machine.clock.skippedMs, machine.clock.ageMs(stamp)]).toEqual([0, 4 * HOUR]);
  });

  it.each([1, 73])('trusts %i years after as many days, and counts only measured time', (years) => {
    const machine = new Machine();
    const stamp = machine.clock.now();
    machine.restart(years * YEAR, 0);
    machine.run(years * DAY - HOUR);
    expect(machine.clock.status()).toMatchObject({
      state: 'ahead',
      unconfirmedMs: years * YEAR,
      acceptsInMs: HOUR,
    });
    expect(machine.clock.ageMs(stamp)).toBe(years * DAY - HOUR);
    machine.run(HOUR);
    expect([machine.state, machine.clock.ageMs(stamp)]).toEqual(['trusted', years * DAY]);
  });

  it('moves its stamps back when it returns', () => {
    const machine = new Machine();
    const before = machine.clock.now();
    machine.run(MINUTE);
    machine.setError(73 * YEAR);
    const meanwhile = machine.clock.now();
    machine.run(DAY);
    machine.setError(0);
    expect(machine.state).toBe('trusted');
    expect([before, meanwhile].map((at) => machine.clock.ageMs(at))).toEqual([DAY + MINUTE, DAY]);
  });
});

it('keeps a bounded record through years of daily boots in 1970, and still ages old stamps', () => {
  const machine = new Machine();
  const stamps: [stampMs: number, trueMs: number][] = [];
  for (let day = 0; day < 1000; day++) {
    machine.restart(16 * HOUR, 'unset');
    stamps.push([machine.clock.now(), machine.trueMs]);
    machine.run(MINUTE);
    machine.setError(0);
    machine.run(8 * HOUR - MINUTE);
  }
  expect(machine.clock.record.corrections.length).toBe(CORRECTIONS_MAX);
  const lostMs = stamps.map(([stampMs, trueMs]) => machine.trueMs - trueMs - machine.clock.ageMs(stampMs));
  expect(Math.min(...lostMs)).toBeGreaterThanOrEqual(0);
  // A short retention time must not be extended by weeks.
  const shares = stamps.map(([, trueMs], index) => lostMs[index]! / (machine.trueMs - trueMs));
  expect(Math.max(...shares.slice(-7))).toBe(0);
  expect(Math.max(...shares)).toBeLessThan(0.15);
});

it('ages recent stamps on a machine that has been suspended hundreds of times', () => {
  const machine = new Machine();
  const workDays = (count: number) => {
    for (let day = 0; day < count; day++) {
      machine.run(8 * HOUR);
      machine.system.skewMs += 16 * HOUR;
      machine.run(0);
    }
  };
  workDays(200);
  machine.restart(0, machine.system.skewMs);
  workDays(100);
  machine.run(HOUR);
  const stamp = machine.clock.now();
  workDays(6);
  expect(machine.clock.ageMs(stamp)).toBe(6 * 8 * HOUR);
});

it('never overstates an age, and lets every stamp age once the clock is right', async () => {
  const error = fc.constantFrom<number | 'unset'>(
    0,
    0,
    'unset',
    -90 * DAY,
    -2 * HOUR,
    30 * DAY,
    20 * YEAR,
    73 * YEAR,
  );
  const downtime = fc.constantFrom(0, 10 * HOUR, 40 * DAY);
  const step = fc.record({ kind: fc.constantFrom('jump', 'restart', 'crash'), error, downtime });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 10 }), (steps) => {
      const machine = new Machine();
      const stamps: [stampMs: number, trueMs: number][] = [];
      // A clock that is slow by less than the downtime contradicts nothing.
      let undetectedMs = 0;
      const check = () => {
        if (machine.state !== 'behind') undetectedMs = Math.max(undetectedMs, -machine.system.skewMs);
        stamps.push([machine.clock.now(), machine.trueMs]);
        for (const [stampMs, trueMs] of stamps)
          expect(machine.clock.ageMs(stampMs)).toBeLessThanOrEqual(machine.trueMs - trueMs + undetectedMs);
      };
      let saved = machine.clock.record;
      check();
      // Ten steps stay below the hour after which a wrong clock may be accepted.
      for (const { kind, error, downtime } of steps) {
        if (kind === 'jump') machine.setError(error);
        else machine.restart(downtime, error, kind === 'crash' ? saved : undefined);
        saved = machine.clock.record;
        check();
        machine.run(5 * MINUTE);
        check();
      }
      machine.setError(0);
      machine.clock.accept();
      check();
      expect(machine.clock.status()).toMatchObject({ state: 'trusted', timeMs: machine.trueMs });
      machine.run(200 * DAY);
      for (const [stampMs] of stamps) expect(machine.clock.ageMs(stampMs)).toBeGreaterThan(0);
    }),
    { numRuns: 200 },
  );
});

describe('the age of a message', () => {
  it('follows the system clock long after a step back was accepted', () => {
    const machine = new Machine();
    machine.setError(-2 * HOUR);
    machine.run(0);
    machine.run(DAY);
    const stamp = machine.clock.now();
    machine.restart(3 * DAY, -2 * HOUR);
    expect(messageAgeMs(machine.clock, stamp)).toBe(3 * DAY);
  });

  it('is true after a boot in 1970 and a detour through 2099', () => {
    const machine = new Machine();
    const stamps = [machine.clock.now()];
    machine.run(MINUTE);
    machine.restart(3 * DAY, 'unset');
    for (const errorMs of [73 * YEAR, 0]) {
      stamps.push(machine.clock.now());
      machine.run(MINUTE);
      machine.setError(errorMs);
    }
    expect(stamps.map((stamp) => messageAgeMs(machine.clock, stamp))).toEqual([
      3 * DAY + 3 * MINUTE,
      2 * MINUTE,
      MINUTE,
    ]);
  });

  it.each([
    ['directly', [0]],
    ['through 2099', [73 * YEAR, 0]],
  ])("is true when a boot at the firmware's date is accepted, and corrected %s", (_, errorsMs) => {
    const machine = new Machine();
    const stamps = [machine.clock.now()];
    machine.run(HOUR);
    machine.restart(3 * DAY, -90 * DAY);
    for (const state of ['behind', 'trusted']) {
      expect(machine.state).toBe(state);
      stamps.push(machine.clock.now());
      machine.run(HOUR);
    }
    for (const errorMs of errorsMs) {
      machine.setError(errorMs);
      machine.run(0);
    }
    const ages = () => stamps.map((stamp) => messageAgeMs(machine.clock, stamp));
    expect(ages()).toEqual([3 * DAY + 3 * HOUR, 2 * HOUR, HOUR]);
    expect(recordCutoffMs(machine.clock, DAY)).toBeLessThanOrEqual(Math.min(...stamps.slice(1)));
    machine.setError(100 * DAY);
    expect(ages()).toEqual([103 * DAY + 3 * HOUR, 100 * DAY + 2 * HOUR, 100 * DAY + HOUR]);
  });

  it('is true for a stamp that a crash left unsaved, when a later boot is in 1970', () => {
    const machine = new Machine();
    const saved = machine.clock.record;
    machine.run(5 * MINUTE);
    const stamp = machine.clock.now();
    machine.restart(3 * DAY, 0, saved);
    machine.clock.resumeAfter([stamp, stamp + YEAR]);
    machine.restart(HOUR, 'unset');
    machine.setError(0);
    expect(messageAgeMs(machine.clock, stamp)).toBe(3 * DAY + HOUR);
  });

  it('keeps the corrections that release 0.4.0 stored', () => {
    const machine = new Machine();
    machine.restart(3 * DAY, 'unset');
    const stamp = machine.clock.now();
    machine.setError(0);
    machine.restart(MINUTE, 0, { ...machine.clock.record, messages: undefined });
    expect(messageAgeMs(machine.clock, stamp)).toBe(MINUTE);
  });
});

describe('the first step after a boot with the saved time', () => {
  it('keeps the ages of the messages since the boot, but not of earlier ones', () => {
    const machine = new Machine();
    const before = machine.clock.now();
    machine.run(1000);
    machine.bootWithSavedTime(14 * HOUR);
    const fresh = machine.clock.now();
    machine.run(14 * MINUTE);
    machine.setError(0);
    const ages = () => [before, fresh].map((stamp) => messageAgeMs(machine.clock, stamp));
    expect(ages()).toEqual([machine.trueMs - before, 14 * MINUTE]);
    machine.restart(MINUTE, 0);
    expect(ages()).toEqual([machine.trueMs - before, 15 * MINUTE]);
  });

  it.each([
    ['comes after 15 minutes', 15 * MINUTE, []],
    ['is the second', MINUTE, [2 * HOUR]],
  ])('ages messages by a step that %s, like the pause of a virtual machine', (_, waitMs, earlierSteps) => {
    const machine = new Machine();
    machine.bootWithSavedTime(0);
    const stamp = machine.clock.now();
    machine.run(waitMs);
    for (const stepMs of [...earlierSteps, 14 * HOUR]) {
      machine.system.skewMs += stepMs;
      machine.run(0);
    }
    expect(messageAgeMs(machine.clock, stamp)).toBe(14 * HOUR + waitMs);
  });

  it.each([30_000, 5 * MINUTE])(
    'does not revive a message that a crash left %i ms beyond the saved time',
    (aheadMs) => {
      const machine = new Machine();
      const saved = machine.clock.record;
      machine.run(aheadMs);
      const unsaved = machine.clock.now();
      machine.system.skewMs = -aheadMs;
      machine.bootWithSavedTime(14 * HOUR, saved);
      machine.clock.excludeFromBootStep([unsaved], true);
      machine.run(MINUTE);
      const fresh = machine.clock.now();
      machine.setError(0);
      expect(messageAgeMs(machine.clock, unsaved)).toBe(machine.trueMs - unsaved);
      expect(messageAgeMs(machine.clock, fresh)).toBe(0);
    },
  );
});

describe('in a cluster', () => {
  const hear = (machine: Machine, nodeIds: number[], isTrusted = true) => {
    for (const nodeId of nodeIds)
      machine.clock.onPeerReport(nodeId, { timeMs: machine.trueMs, isTrusted }, 3);
  };

  it.each(['unset', -2 * HOUR, 2 * HOUR, 73 * YEAR] as const)(
    "takes the majority's time for an error of %s",
    (error) => {
      const machine = new Machine();
      const stamp = machine.clock.now();
      hear(machine, [2, 3]);
      machine.setError(error);
      machine.clock.accept();
      expect(machine.clock.status()).toMatchObject({ state: 'skewed', timeMs: machine.trueMs });
      expect(machine.clock.report().isTrusted).toBe(false);
      machine.setError(0);
      expect([machine.state, machine.clock.ageMs(stamp)]).toEqual(['trusted', 0]);
    },
  );

  it.each(['unset', 73 * YEAR] as const)(
    "does not revive the other nodes' messages after a boot with an error of %s",
    (error) => {
      const machine = new Machine();
      const peerStamp = machine.trueMs + 5 * MINUTE;
      machine.restart(8 * HOUR, error);
      machine.run(1000);
      const ownStamp = machine.clock.now();
      hear(machine, [2, 3]);
      expect(messageAgeMs(machine.clock, peerStamp)).toBe(machine.trueMs - peerStamp);
      expect(messageAgeMs(machine.clock, ownStamp)).toBe(0);
    },
  );

  it('moves the messages of nodes that were behind too, and got the time first', () => {
    const machine = new Machine();
    const peerStamp = machine.trueMs + 5 * MINUTE;
    machine.restart(8 * HOUR, 'unset');
    machine.clock.onPeerReport(2, { timeMs: peerStamp, isTrusted: false, provisionalFromMs: peerStamp }, 3);
    hear(machine, [2, 3]);
    expect(messageAgeMs(machine.clock, peerStamp)).toBe(0);
  });

  it('accepts a long downtime at once if the majority has the same time', () => {
    const machine = new Machine();
    machine.restart(2 * YEAR, 0);
    hear(machine, [2, 3], false);
    hear(machine, [2]);
    expect(machine.state).toBe('ahead');
    hear(machine, [3]);
    expect(machine.state).toBe('trusted');
  });

  it('does not take the word of nodes that have skipped the same time', () => {
    const [machine, peer] = [new Machine(), new Machine()];
    const stamp = machine.clock.now();
    machine.restart(MINUTE, 0);
    peer.run(MINUTE);
    peer.setError(30 * DAY);
    peer.run(0);
    for (const node of [machine, peer]) node.run(HOUR);
    for (const nodeId of [2, 3]) machine.clock.onPeerReport(nodeId, peer.clock.report(), 3);
    expect(machine.clock.now()).toBe(peer.clock.now());
    expect(machine.clock.ageMs(stamp)).toBe(HOUR + MINUTE);
  });

  it('counts a downtime that the majority has measured', () => {
    const machine = new Machine();
    const stamp = machine.clock.now();
    machine.restart(30 * DAY, 0);
    const report = { timeMs: machine.trueMs, isTrusted: true, skippedUntilMs: stamp - DAY };
    for (const nodeId of [2, 3]) machine.clock.onPeerReport(nodeId, report, 3);
    expect([machine.state, machine.clock.ageMs(stamp)]).toEqual(['trusted', 30 * DAY]);
  });

  it.each([[[2]], [[2, 3]]])(
    'does not revive the messages of the nodes %j after a boot with the saved time',
    (nodeIds) => {
      const machine = new Machine();
      const peerStamp = machine.trueMs + 10_000;
      machine.bootWithSavedTime(14 * HOUR);
      hear(machine, nodeIds);
      machine.setError(0);
      expect(messageAgeMs(machine.clock, peerStamp)).toBe(machine.trueMs - peerStamp);
    },
  );

  it('reports a disagreement that no majority decides, and is not affected by an outvoted node', () => {
    const machine = new Machine();
    machine.clock.onPeerReport(2, { timeMs: machine.trueMs + HOUR, isTrusted: true }, 3);
    expect(machine.clock.status()).toMatchObject({ state: 'skewed', timeMs: machine.trueMs });
    hear(machine, [3]);
    expect(machine.state).toBe('trusted');
  });

  it('protects the stamps of a node that booted in 1970 with an older stored time', () => {
    const machine = new Machine();
    const peerStamp = machine.trueMs - DAY;
    machine.restart(30 * DAY, 'unset');
    machine.clock.onPeerReport(2, { timeMs: peerStamp, isTrusted: false, provisionalFromMs: peerStamp }, 3);
    machine.setError(0);
    machine.clock.accept();
    expect(machine.clock.ageMs(peerStamp)).toBe(DAY);
    expect(messageAgeMs(machine.clock, peerStamp)).toBe(DAY);
  });
});
