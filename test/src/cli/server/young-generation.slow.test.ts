import { pathToFileURL } from 'node:url';
import { expect, it } from 'vitest';
import { run } from '../../../helpers/child.ts';

/**
 * Returns the size of one semi-space after a load that makes it grow. Takes the minimum of the last samples, because
 * V8 exceeds the size briefly before a collection.
 */
async function semiSpaceMebibytes({
  memoryMiB = 2048,
  heapMiB = 0,
  flags = [] as string[],
  halfway = '',
} = {}) {
  const script = `
    import { setImmediate } from 'node:timers/promises';
    import { getHeapSpaceStatistics } from 'node:v8';
    import { limitYoungGeneration } from '${pathToFileURL('dist/src/cli/server/young-generation.js')}';
    limitYoungGeneration(${memoryMiB} * 2 ** 20);
    const survivors = [];
    while (survivors.length < ${heapMiB} * 32) survivors.push(await setImmediate(new Array(4096).fill(0)));
    const sizes = [];
    for (let turn = 0; turn < 5000; turn++) {
      if (turn === 2000) { ${halfway} }
      survivors.push(new Array(2000).fill(turn));
      const space = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space');
      sizes.push(space.space_used_size + space.space_available_size);
      await setImmediate();
    }
    process.stdout.write(String(Math.min(...sizes.slice(4000)) / 2 ** 20));`;
  return Math.round(Number(await run(process.execPath, [...flags, '--input-type=module', '--eval', script])));
}

it.each([
  [4, 0, 2048],
  [8, 110, 2048],
  [4, 110, 512],
])('stops a semi-space at %i MiB with a heap of %i MiB in %i MiB', async (size, heapMiB, memoryMiB) => {
  expect(await semiSpaceMebibytes({ heapMiB, memoryMiB })).toBe(size);
});

// A semi-space of 1 MiB cannot hold a large request body and its parsed copy, so each request would promote one.
it('lets a semi-space grow again at once after V8 has shrunk it', async () => {
  const halfway = "gc({ type: 'major', flavor: 'last-resort' })";
  expect(await semiSpaceMebibytes({ flags: ['--expose-gc'], halfway })).toBe(4);
});

it('leaves an explicit semi-space size in effect', async () => {
  expect(await semiSpaceMebibytes({ flags: ['--max-semi-space-size=8'] })).toBe(8);
});
