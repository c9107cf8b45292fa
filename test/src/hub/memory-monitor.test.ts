import { expect, it, onTestFinished } from 'vitest';
import { MEMORY_CHECK_MS, MemoryMonitor, type MemoryUse } from '../../../src/hub/memory-monitor.ts';
import { createMemoryBudget } from '../../../storage/base/memory-budget.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { TestLog } from './test-log.ts';

/** Runs the first check of a process with a limit of 1,000 bytes. */
async function check(
  initial: Partial<MemoryUse> & { cgroup?: object; anonymousBytes?: number },
  cachedBytes = 0,
) {
  const clock = new TestClock();
  const log = new TestLog();
  const memory = createMemoryBudget(clock);
  const use = { residentBytes: 100, heapBytes: 50, heapBytesMax: 500, bufferBytes: 0, ...initial };
  const state = { collections: 0, garbageBytes: 0, chargedBytes: 0 };
  memory.pressure.caches.add(() => {
    state.garbageBytes = cachedBytes;
  });
  const collectGarbage = () => {
    state.collections++;
    use.heapBytes -= state.garbageBytes;
  };
  const keepElsewhere = (bytes: number) => {
    state.chargedBytes += bytes;
  };
  const monitor = new MemoryMonitor({ clock, log, memory, keepElsewhere }, 1000, {
    measure: () => use,
    measureAnonymous: () => use.anonymousBytes ?? use.residentBytes,
    collectGarbage,
    measureCgroup: () => use.cgroup && { limitBytes: 2000, socketBytes: 0, ...use.cgroup },
  });
  await monitor.start();
  onTestFinished(() => monitor.close());
  clock.advance(MEMORY_CHECK_MS);
  return { clock, log, use, state, pressure: memory.pressure };
}

it.each([
  ['plenty of memory', {}, false],
  ['a nearly full heap', { heapBytes: 360 }, true],
  ['many buffers', { residentBytes: 910, bufferBytes: 600 }, true],
  ['mapped files', { residentBytes: 990, anonymousBytes: 800, bufferBytes: 600 }, false],
  ['worker threads', { residentBytes: 910, threadBytes: 600 }, true],
  ['a cgroup that others have filled', { cgroup: { usedBytes: 1980, outsideBytes: 1910 } }, true],
  ['freed pages in a cgroup', { cgroup: { usedBytes: 1980, outsideBytes: 100 } }, false],
  ['freed pages that are still resident', { residentBytes: 990 }, false],
])('detects a shortage correctly with %s', async (_name, use, isShort) => {
  expect((await check(use)).pressure.isShort).toBe(isShort);
});

it.each([
  ['small handshakes', 24],
  ['post-quantum key shares', 56],
])('keeps a TLS fleet with %s within 512 MiB, and readmits it after an outage', async (_name, nativeKiB) => {
  const MIB = 1024 ** 2;
  const clock = new TestClock();
  const memory = createMemoryBudget(clock, 512 * MIB);
  const { tls } = memory.pressure;
  // The allocator keeps the peak of native memory.
  let peakCount = 0;
  const measureNative = () => 50 * MIB + peakCount * nativeKiB * 1024;
  const measure = () => {
    const heapBytes = 40 * MIB + tls.connections * 16 * 1024;
    return {
      residentBytes: measureNative() + 1.3 * heapBytes,
      heapBytes,
      heapBytesMax: 2048 * MIB,
      bufferBytes: 0,
    };
  };
  const hub = { clock, log: new TestLog(), memory, keepElsewhere() {} };
  const monitor = new MemoryMonitor(hub, 512 * MIB, { measure, measureNative, collectGarbage() {} });
  await monitor.start();
  onTestFinished(() => monitor.close());
  const admitFleet = () => {
    while (!memory.pressure.isShort && tls.connections < 10_000) {
      tls.connections += 50;
      peakCount = Math.max(peakCount, tls.connections);
      clock.advance(MEMORY_CHECK_MS);
    }
    expect(measure().residentBytes).toBeGreaterThan(450 * MIB);
    expect(measure().residentBytes).toBeLessThan(480 * MIB);
    return tls.connections;
  };
  const admitted = admitFleet();
  expect(tls.capacity).toBeLessThan(admitted);
  tls.connections = 0;
  clock.advance(15_000);
  expect(admitFleet()).toBeGreaterThan(0.95 * admitted);
});

it.each([
  ['readmits a fleet into the memory that it has freed', 3000, 462, false],
  ['keeps serving a fleet that has returned', 4900, 448, false],
  ['refuses a returning fleet if the process grows nevertheless', 3000, 475, true],
])('%s', async (_name, connections, anonymousMiB, isShort) => {
  const MIB = 1024 ** 2;
  const clock = new TestClock();
  const memory = createMemoryBudget(clock, 512 * MIB);
  let anonymousBytes = 420 * MIB;
  const monitor = new MemoryMonitor({ clock, log: new TestLog(), memory, keepElsewhere() {} }, 512 * MIB, {
    measure: () => ({
      residentBytes: anonymousBytes + 54 * MIB,
      heapBytes: 150 * MIB,
      heapBytesMax: 2048 * MIB,
      bufferBytes: 42 * MIB,
    }),
    measureAnonymous: () => anonymousBytes,
    measureNative: () => 180 * MIB,
    collectGarbage() {},
  });
  await monitor.start();
  onTestFinished(() => monitor.close());
  memory.pressure.tls.connections = 4900;
  clock.advance(MEMORY_CHECK_MS);
  memory.pressure.tls.connections = connections;
  anonymousBytes = anonymousMiB * MIB;
  clock.advance(15_000);
  expect(memory.pressure).toMatchObject({ isTight: true, isShort });
});

it.each([
  ['small handshakes', 24, 5361],
  ['post-quantum key shares', 46, 4400],
])('a fleet with %s returns twice in full under a cgroup limit', async (_name, nativeKiB, expectedCount) => {
  const [KIB, MIB] = [1024, 1024 ** 2];
  const clock = new TestClock();
  const memory = createMemoryBudget(clock, 512 * MIB);
  const { tls } = memory.pressure;
  const defaultLimit = tls.capacity;
  let nativeBytes = 25 * MIB;
  let bytesEach = nativeKiB * KIB;
  const heapBytes = () => 85 * MIB + tls.connections * 12 * KIB;
  const measureAnonymous = () => nativeBytes + heapBytes() + 35 * MIB;
  const usedBytes = () => measureAnonymous() + tls.connections * 3 * KIB;
  const monitor = new MemoryMonitor({ clock, log: new TestLog(), memory, keepElsewhere() {} }, 512 * MIB, {
    measure: () => ({
      residentBytes: measureAnonymous() + 54 * MIB,
      heapBytes: 0.85 * heapBytes(),
      heapBytesMax: 2048 * MIB,
      bufferBytes: 35 * MIB,
    }),
    measureAnonymous,
    measureNative: () => nativeBytes,
    measureCgroup: () => ({
      limitBytes: 512 * MIB,
      usedBytes: usedBytes(),
      socketBytes: 0,
      outsideBytes: usedBytes() - measureAnonymous(),
    }),
    collectGarbage() {},
  });
  await monitor.start();
  onTestFinished(() => monitor.close());
  const admitFleet = () => {
    tls.connections = 0;
    for (let check = 0; check < 200; check++) {
      if (!memory.pressure.isShort)
        tls.connections = Math.min(tls.connections + 50, defaultLimit, tls.listenerLimit(tls.connections));
      nativeBytes = Math.max(nativeBytes, 25 * MIB + tls.connections * bytesEach);
      clock.advance(MEMORY_CHECK_MS);
    }
    return tls.connections;
  };
  const admitted = admitFleet();
  expect(Math.abs(admitted - expectedCount)).toBeLessThan(100);
  // A reconnection fragments the native memory.
  bytesEach += 8 * KIB;
  expect([admitFleet(), admitFleet(), memory.pressure.isShort]).toEqual([admitted, admitted, false]);
});

it('refuses nothing if shedding the caches is enough', async () => {
  const { pressure, state } = await check({ heapBytes: 360 }, 50);
  expect([pressure.isShort, state.collections, state.chargedBytes]).toEqual([false, 1, 0]);
});

it('ends a shortage only well below the threshold, and restores the tail cache', async () => {
  const { clock, log, use, pressure, state } = await check({ heapBytes: 360 });
  use.heapBytes = 345;
  clock.advance(5000);
  expect([pressure.isShort, state.chargedBytes]).toEqual([true, 1000]);
  use.heapBytes = 300;
  clock.advance(5000);
  expect([pressure.isShort, state.chargedBytes]).toEqual([false, 0]);
  expect([log.events('warn'), log.events('info')]).toEqual([['memory-short'], ['memory-back']]);
});

it('ends the pause after a collection only if the heap grows well above the threshold', async () => {
  const { clock, use, pressure, state } = await check({ heapBytes: 360 }, 20);
  use.heapBytes = 360;
  clock.advance(MEMORY_CHECK_MS);
  expect(state.collections).toBe(1);
  use.heapBytes = 390;
  clock.advance(MEMORY_CHECK_MS);
  expect([state.collections, pressure.isShort]).toEqual([2, true]);
});

it.each([
  ['plenty of memory', {}, false],
  ['native memory', { residentBytes: 860 }, true],
  ['mapped files', { residentBytes: 860, anonymousBytes: 700 }, false],
  ['a nearly full parent cgroup', { cgroup: { usedBytes: 1900, outsideBytes: 100 } }, true],
  ['a large parent cgroup that has room', { cgroup: { usedBytes: 1800, outsideBytes: 1700 } }, false],
])('detects tight memory correctly with %s', async (_name, use, isTight) => {
  const { pressure, state } = await check(use);
  expect([pressure.isTight, pressure.isShort, state.collections]).toEqual([isTight, false, Number(isTight)]);
});

it('warns once of tight memory, and collects again if the process grows', async () => {
  const { clock, log, use, pressure, state } = await check({ residentBytes: 860 });
  clock.advance(10_000);
  expect([state.collections, state.chargedBytes]).toEqual([1, 1000]);
  use.residentBytes = 890;
  clock.advance(10_000);
  use.residentBytes = 800;
  clock.advance(MEMORY_CHECK_MS);
  expect([state.collections, state.chargedBytes, pressure.isTight]).toEqual([2, 0, false]);
  expect(log.events('warn')).toEqual(['memory-tight']);
});

it.each([
  [840, false, 2],
  [860, true, 6],
])('reviews tight memory ever less often when it settles at %i', async (bytes, isTight, collections) => {
  const { clock, use, pressure, state } = await check({ residentBytes: 900 });
  use.residentBytes = bytes;
  clock.advance(600_000);
  expect([pressure.isTight, state.collections]).toEqual([isTight, collections]);
});

it.each([
  [470, 50, 500, 'The process uses 470 of 512 MiB'],
  [
    300,
    190,
    500,
    'The process uses 300 of 512 MiB, and its JavaScript heap uses 190 of 256 MiB (see --max-old-space-size)',
  ],
  [100, 50, 1000, 'The process uses 100 of 512 MiB, and its cgroup uses 1000 of 1024 MiB'],
])('states the use of each limit that is near (%i, %i, %i MiB)', async (resident, heap, cgroup, text) => {
  const MIB = 1024 ** 2;
  const clock = new TestClock();
  const memory = createMemoryBudget(clock);
  const monitor = new MemoryMonitor({ clock, log: new TestLog(), memory, keepElsewhere() {} }, 512 * MIB, {
    measure: () => ({
      residentBytes: resident * MIB,
      heapBytes: heap * MIB,
      heapBytesMax: 256 * MIB,
      bufferBytes: 0,
    }),
    measureCgroup: () => ({
      usedBytes: cgroup * MIB,
      limitBytes: 1024 * MIB,
      socketBytes: 0,
      outsideBytes: 0,
    }),
    collectGarbage() {},
  });
  await monitor.start();
  onTestFinished(() => monitor.close());
  clock.advance(MEMORY_CHECK_MS);
  expect(memory.pressure.describeUse!()).toBe(text);
});
