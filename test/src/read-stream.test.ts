import { expect, it } from 'vitest';
import { readStream } from '../../src/read-stream.ts';

async function* chunks(error?: Error) {
  yield Buffer.alloc(0);
  yield Buffer.from('ab');
  yield Buffer.from('c');
  if (error) throw error;
}

it('reads up to the limit, and never returns a part', async () => {
  expect(await readStream(chunks(), 3)).toEqual(Buffer.from('abc'));
  expect(await readStream(chunks(), 2)).toBeUndefined();
  expect(await readStream(undefined, 2)).toHaveLength(0);
});

it("keeps the content out of a stream's error", async () => {
  const error = await readStream(chunks(new Error('reset')), 3).catch((caught) => caught);
  expect([error.message, Object.keys(error)]).toEqual(['reset', []]);
});
