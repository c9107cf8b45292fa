import { pathToFileURL } from 'node:url';
import { expect, it } from 'vitest';
import { run } from '../../../helpers/child.ts';

/**
 * Returns the size of one semi-space after a load that makes it grow. Takes the minimum of the last samples, because
 * V8 exceeds the size briefly before a collection.
 */
async function semiSpaceMebibytes({ memoryMiB = 2048, heapMiB = 0, flags = [] as string[] } = {}) {
  const script = `
    import { setImmediate } from 'node:timers/promises';
    import { getHeapSpaceStatistics } from 'node:v8';
    import { limitYoungGeneration } from '${pathToFileURL('dist/src/cli/server/young-generation.js')}';
    let onInterval;
    globalThis.setInterval = (callback) => ((onInterval = callback), { unref() {} });
    limitYoungGeneration(${memoryMiB} * 2 ** 20);
    const survivors = [];
    while (survivors.length < ${heapMiB} * 32) survivors.push(await setImmediate(new Array(4096).fill(0)));
    onInterval?.();
    const sizes = [];
    for (let turn = 0; turn < 4000; turn++) {
      survivors.push(new Array(2000).fill(turn));
      const space = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space');
      sizes.push(space.space_used_size + space.space_available_size);
      await setImmediate();
    }
    process.stdout.write(String(Math.min(...sizes.slice(2000)) / 2 ** 20));`;
  return Math.round(Number(await run(process.execPath, [...flags, '--input-type=module', '--eval', script])));
}

it.each([
  [4, 0, 2048],
  [8, 110, 2048],
  [4, 110, 512],
])('stops a semi-space at %i MiB with a heap of %i MiB in %i MiB', async (size, heapMiB, memoryMiB) => {
  expect(await semiSpaceMebibytes({ heapMiB, memoryMiB })).toBe(size);
});

it('leaves an explicit semi-space size in effect', async () => {
  expect(await semiSpaceMebibytes({ flags: ['--max-semi-space-size=8'] })).toBe(8);
});
