import { expect, it, vi } from 'vitest';
import { BufferPool } from '../../../storage/base/buffer-pool.ts';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { GATHERED_WRITES_MAX } from '../../../storage/limits.ts';
import { GatheredWrites } from '../../../storage/write/segment-writes.ts';

const rangeOf = (text: string) => ({
  chunk: { bytes: Buffer.from(`-${text}-`) },
  start: 1,
  end: 1 + text.length,
});

it('holds a bounded number of copies while many logs write, and continues after failed writes', async () => {
  const pool = new BufferPool(1024 * 1024);
  const take = vi.spyOn(pool, 'take');
  const gathered = new GatheredWrites(pool);
  let resumeDisk = () => {};
  const disk = new Promise<void>((resolve) => {
    resumeDisk = resolve;
  });
  const written: string[] = [];
  const file = {
    async write(bytes: Buffer, at: number, length: number, position: number) {
      await disk;
      if (position < GATHERED_WRITES_MAX) throw new Error('EIO');
      written.push(bytes.toString('latin1', at, at + length));
    },
  };
  const texts = Array.from({ length: 10 * GATHERED_WRITES_MAX }, (_, index) => `${index}`);
  const writes = texts.map((text, position) => {
    const part = { ranges: [rangeOf('log '), rangeOf(text)], position, byteLength: 4 + text.length };
    return gathered.write(file as never, part as never);
  });
  await nextTurn();
  expect(take).toHaveBeenCalledTimes(GATHERED_WRITES_MAX);

  resumeDisk();
  const failures = (await Promise.allSettled(writes)).filter(({ status }) => status === 'rejected');
  expect(failures).toHaveLength(GATHERED_WRITES_MAX);
  expect(written).toEqual(texts.slice(GATHERED_WRITES_MAX).map((text) => `log ${text}`));
});
