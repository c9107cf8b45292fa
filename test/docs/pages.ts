import { readdirSync } from 'node:fs';
import { join } from 'node:path';

/** Every page of the manual, as a path from the repository root. */
export const MANUAL_PAGES: readonly string[] = readdirSync(join(import.meta.dirname, '../../docs'), {
  recursive: true,
  encoding: 'utf8',
})
  .filter((file) => file.endsWith('.md'))
  .map((file) => `docs/${file}`)
  .sort();
