// Changes values in a valid TOML document, and keeps its comments and layout. Keys match in any letter case.
import type { Path } from './schema-tree.ts';
import { pathKey } from './sources.ts';
import { parseToml } from './toml-document.ts';

/** The value as it is written, with its quotes and variables. */
export function literalAt(text: string, path: Path): string | undefined {
  const span = parseToml(text).spans.get(pathKey(path));
  return span && text.slice(span.start, span.end);
}

/** Replaces or adds a value. Any array element in `path` must exist. */
export function setLiteral(text: string, path: Path, literal: string): string {
  const { spans } = parseToml(text);
  const existing = spans.get(pathKey(path));
  if (existing !== undefined) return text.slice(0, existing.start) + literal + text.slice(existing.end);
  for (let depth = path.length - 1; depth > 0; depth--) {
    const table = spans.get(pathKey(path.slice(0, depth)));
    if (table === undefined) continue;
    const pair = `${path.slice(depth).join('.')} = ${literal}`;
    if (text[table.start] === '{') return prependItem(text, table.start, pair);
    const lineEnd = table.end + text.slice(table.end).search(/\r?\n|$/);
    return `${text.slice(0, lineEnd)}\n${pair}${text.slice(lineEnd)}`;
  }
  return `${path.join('.')} = ${literal}\n${text}`;
}

/** Adds an element to a top-level array of tables. This can change the indexes of its other elements. */
export function addTable(text: string, section: string, pairs: readonly string[]): string {
  const inline = parseToml(text).spans.get(pathKey([section]));
  if (inline !== undefined) return prependItem(text, inline.start, `{ ${pairs.join(', ')} }`);
  return `${text.trimEnd()}\n\n[[${section}]]\n${pairs.join('\n')}\n`;
}

function prependItem(text: string, bracket: number, item: string): string {
  const rest = text.slice(bracket + 1);
  return `${text.slice(0, bracket + 1)} ${item}${/^\s*[}\]]/.test(rest) ? '' : ','}${rest}`;
}
