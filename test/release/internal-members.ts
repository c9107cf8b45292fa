// Members marked `@internal` exist at run time, but are not part of the surface. The build omits their declarations.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const MARKED_MEMBER = /@internal[\s\S]*?\*\/\s*(?:(?:readonly|static|override|async|get|set)\s+)*(\w+)/g;

/** The edge labels of the marked members in a checkout's source. */
export function internalLabels(checkout: string): Set<string> {
  const sources = ['src', 'protocols', 'storage'].flatMap((folder) =>
    readdirSync(join(checkout, folder), { recursive: true, encoding: 'utf8' })
      .filter((file) => file.endsWith('.ts'))
      .map((file) => readFileSync(join(checkout, folder, file), 'utf8')),
  );
  return new Set(sources.flatMap((text) => [...text.matchAll(MARKED_MEMBER)].map(([, name]) => `.${name}`)));
}
