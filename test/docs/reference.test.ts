import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { GENERATED_PAGES, renderPage } from './reference.ts';

it.each(GENERATED_PAGES)('%s matches the output of `npm run docs`', async (file) => {
  expect(readFileSync(file, 'utf8')).toBe(await renderPage(file));
});
