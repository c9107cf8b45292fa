// Formats the effective configuration for `polylog check --print`: TOML annotated with each value's source.
import { type EffectiveValue, effectiveValues } from './effective.ts';
import { formatSource, type RawConfig } from './sources.ts';

/** Tables inside a section are shown with dotted keys. */
export function printConfig(tree: RawConfig): string {
  const blocks = Map.groupBy(effectiveValues(tree), (value) => sectionPath(value).join('.'));
  return `${[...blocks.values()].map(printBlock).join('\n\n')}\n`;
}

/** Returns the section name, followed by the element index for an array of tables. */
function sectionPath({ path }: EffectiveValue) {
  return path.slice(0, typeof path[1] === 'number' ? 2 : 1);
}

function printBlock(values: readonly EffectiveValue[]): string {
  const section = sectionPath(values[0]!); // blocks are never empty
  const title = section.length === 2 ? `[[${section[0]}]]` : `[${section[0]}]`;
  const lines = values.map(({ path, value, source }) => {
    const key = path.slice(section.length).map(formatKey).join('.');
    const formatted = value === undefined ? '"(a secret)"' : JSON.stringify(value);
    return { text: `${key} = ${formatted}`, source: formatSource(source) };
  });
  const width = lines.reduce((widest, { text }) => Math.max(widest, Math.min(text.length, 48)), 0);
  return [title, ...lines.map(({ text, source }) => `${text.padEnd(width)}  # ${source}`)].join('\n');
}

function formatKey(key: string | number): string {
  return /^[A-Za-z0-9_-]+$/.test(String(key)) ? String(key) : JSON.stringify(key);
}
