import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { splitBody } from '../../../src/dashboard/api/client.ts';
import { charactersSearched } from '../../helpers/searched-text.ts';

async function partsOf(chunks: readonly string[], separator: string): Promise<string[]> {
  const body = new ReadableStream({
    start(controller) {
      for (const chunk of chunks) controller.enqueue(Buffer.from(chunk));
      controller.close();
    },
  });
  const parts: string[] = [];
  for await (const completed of splitBody(new Response(body), separator)) parts.push(...completed);
  return parts;
}

it.each(['\n', '\n\n'])('splits at %j wherever the chunks end', async (separator) => {
  const chunk = fc.string({ unit: fc.constantFrom('a', '😀', '\n'), maxLength: 4 });
  await fc.assert(
    fc.asyncProperty(fc.array(chunk), async (chunks) => {
      expect(await partsOf(chunks, separator)).toEqual(chunks.join('').split(separator).slice(0, -1));
    }),
  );
});

it('does not search a long part again for each chunk', async () => {
  const chunks = Array.from({ length: 100 }, () => 'v'.repeat(1000));
  const part = chunks.join('');
  const searched = await charactersSearched('\n\n', async () => {
    expect(await partsOf([...chunks, '\n', '\n'], '\n\n')).toEqual([part]);
  });
  expect(searched).toBeLessThan(2 * part.length);
});
