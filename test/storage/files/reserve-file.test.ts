import { expect, test } from 'vitest';
import { ReserveFile } from '../../../storage/files/reserve-file.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { FaultyFileSystem } from '../../helpers/faulty-file-system.ts';
import { untilTrue } from '../../helpers/wait.ts';
import { TestLog } from '../../src/hub/test-log.ts';

const MIB = 2 ** 20;

function start(capacityBytes: number, reserveBytes = 256 * MIB) {
  const files = Object.assign(new FaultyFileSystem(['/data']), { capacityBytes });
  const clock = new TestClock();
  const reserve = new ReserveFile({
    fileSystem: files.process(),
    directory: '/data',
    clock,
    log: new TestLog(),
    reserveBytes,
  });
  reserve.keep();
  const sizeAfter = async (delayMs: number): Promise<number> => {
    clock.jump(delayMs);
    await untilTrue(() => files.isIdle);
    return files.usedBytes / MIB;
  };
  return { files, clock, reserve, sizeAfter };
}

test('waits a minute on a disk with ample space, and then needs no timer', async () => {
  const { clock, sizeAfter } = start(10_000 * MIB);
  expect([await sizeAfter(0), await sizeAfter(50_000), await sizeAfter(10_000)]).toEqual([0, 0, 8]);
  expect(clock.timerCount).toBe(0);
});

test('writes nothing without a reserve', async () => {
  expect(await start(100 * MIB, 0).sizeAfter(0)).toBe(0);
});

test('is released only on a full disk, and grows back as space allows', async () => {
  const { files, reserve, sizeAfter } = start(100 * MIB);
  expect(await sizeAfter(0)).toBe(8);
  await reserve.releaseIfShort('all');
  expect(await sizeAfter(0)).toBe(8);
  files.capacityBytes = files.usedBytes;
  await reserve.releaseIfShort('half');
  expect(await sizeAfter(0)).toBe(4);
  await reserve.releaseIfShort('all');
  expect(await sizeAfter(0)).toBe(0);
  reserve.keep();
  expect([await sizeAfter(0), await sizeAfter(1000)]).toEqual([2, 2]);
  files.capacityBytes = 24 * MIB;
  expect(await sizeAfter(2000)).toBe(8);
});

test.each([
  ['nothing on a disk with space', 50, 0, [8, 8]],
  ['three quarters on a full disk, and reclaims them', 0, 0, [2, 7.75]],
  ["none of the next start's share to a program that keeps writing", 0, 6, [2, 2]],
])('a stop gives up %s', async (_title, freeMib, takenMib, sizes) => {
  const { files, reserve, sizeAfter } = start(100 * MIB);
  files.capacityBytes = ((await sizeAfter(0)) + freeMib) * MIB;
  await reserve.lendToStop();
  const sizeDuringStop = await sizeAfter(60_000);
  files.capacityBytes -= takenMib * MIB;
  await reserve.reclaim();
  expect([sizeDuringStop, await sizeAfter(0)]).toEqual(sizes);
});
