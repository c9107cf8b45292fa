import { pathToFileURL } from 'node:url';
import { expect, it } from 'vitest';
import { run } from '../../../helpers/child.ts';

/** Returns the peak size of the young generation in a process whose objects survive long enough to make it grow. */
async function peakMebibytes(...flags: string[]) {
  const script = `
    import { setImmediate } from 'node:timers/promises';
    import { getHeapSpaceStatistics } from 'node:v8';
    import { limitYoungGeneration } from '${pathToFileURL('dist/src/cli/server/young-generation.js')}';
    limitYoungGeneration();
    const survivors = [];
    let peak = 0;
    for (let turn = 0; turn < 2000; turn++) {
      survivors.push(new Array(4000).fill(turn));
      peak = Math.max(peak, getHeapSpaceStatistics().find((space) => space.space_name === 'new_space').space_size);
      await setImmediate();
    }
    process.stdout.write(String(peak / 2 ** 20));`;
  return Math.floor(Number(await run(process.execPath, [...flags, '--input-type=module', '--eval', script])));
}

it('stops the young generation from growing beyond 8 MiB', async () => {
  expect(await peakMebibytes()).toBe(8);
});

it('leaves an explicit semi-space size in effect', async () => {
  expect(await peakMebibytes('--max-semi-space-size=8')).toBe(16);
});
