import { expect, it } from 'vitest';
import { exposeCollector, PROCESS_MEMORY } from '../../../../src/cli/server/process-memory.ts';

const MIB = 1024 * 1024;

exposeCollector();

it('does not count dropped buffers after a collection', () => {
  const cache = Array.from({ length: 100 }, () => Buffer.alloc(MIB, 1));
  PROCESS_MEMORY.collectGarbage();
  const { bufferBytes } = PROCESS_MEMORY.measure();
  cache.length = 0;
  PROCESS_MEMORY.collectGarbage();
  expect(bufferBytes - PROCESS_MEMORY.measure().bufferBytes).toBeGreaterThan(90 * MIB);
});

it.runIf(process.platform === 'linux')('returns the pages of dropped objects to the kernel', async () => {
  const objects = Array.from({ length: 2_000_000 }, (_, index) => ({ index, list: [index] }));
  PROCESS_MEMORY.measure();
  const fullBytes = PROCESS_MEMORY.measureAnonymous!();
  objects.length = 0;
  PROCESS_MEMORY.collectGarbage();
  // V8 may unmap the pages in the background.
  await expect
    .poll(() => fullBytes - PROCESS_MEMORY.measureAnonymous!(), { timeout: 5000 })
    .toBeGreaterThan(100 * MIB);
});
