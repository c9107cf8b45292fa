// Reduces a surface to the names that the manual shows, because only those are promised to users.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { withLabels } from './name-graph.ts';
import type { Surface } from './surface.ts';

/** The other sections are documented whole, by the generated references or the OpenAPI document. */
const PARTLY_DOCUMENTED = ['declared types', 'runtime members', 'commands and flags', 'log events'];

const WORD = /[\w-]+/g;

/** The words in the manual's code spans and code blocks. */
function codeWords(checkout: string): Set<string> {
  const manual = join(checkout, 'docs');
  const code = readdirSync(manual, { recursive: true, encoding: 'utf8' })
    .filter((page) => page.endsWith('.md') && !page.startsWith('internals'))
    .flatMap((page) => readFileSync(join(manual, page), 'utf8').match(/```[\s\S]*?```|`[^`\n]+`/g) ?? []);
  return new Set(code.join(' ').match(WORD));
}

export function documentedNames(surface: Surface, checkout: string): Surface {
  const words = codeWords(checkout);
  const isDocumented = (label: string) => {
    // A position, such as `(0)`, has no name. The root of the error codes is the snapshot's own name.
    const name = label
      .replace(/[(<[].*/, '')
      .match(WORD)
      ?.at(-1);
    return name === undefined || label === 'errors type Codes' || words.has(name);
  };
  return Object.fromEntries(
    Object.entries(surface).map(([section, graph]) => [
      section,
      PARTLY_DOCUMENTED.includes(section) ? withLabels(graph, isDocumented) : graph,
    ]),
  );
}
