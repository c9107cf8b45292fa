import { diffLines } from 'diff';
import { useMemo } from 'preact/hooks';
import { useApi } from '../api/hooks.ts';
import { Empty, Loaded } from '../ui/states.tsx';
import { TextBlock } from '../ui/text-block.tsx';
import { type Schema, schemaText } from './registry.ts';

/** The comparison takes quadratic time in the number of changed lines. */
const CHANGED_LINES_MAX = 2000;
const CONTEXT_LINES = 5;

export function Differences({ baseUrl, schema }: { baseUrl: string; schema: Schema }) {
  return (
    <Loaded resource={useApi<Schema>(baseUrl, 0)}>{(base) => <Changes base={base} schema={schema} />}</Loaded>
  );
}

function Changes({ base, schema }: { base: Schema; schema: Schema }) {
  const changes = useMemo(
    () => diffLines(comparedText(base), comparedText(schema), { maxEditLength: CHANGED_LINES_MAX }),
    [base, schema],
  );
  if (changes === undefined) return <Empty title="Too many differences to show" />;
  if (!changes.some(({ added, removed }) => added || removed)) return <Empty title="No differences" />;
  return (
    <TextBlock class="differences">
      {changes.map(({ added, removed, value }, index) => {
        const lines = value.split('\n').slice(0, -1);
        if (added) return <ins key={index}>{marked('+', lines)}</ins>;
        if (removed) return <del key={index}>{marked('-', lines)}</del>;
        const hidden = lines.length - 2 * CONTEXT_LINES;
        if (hidden > 1) lines.splice(CONTEXT_LINES, hidden, `⋯ ${hidden} unchanged lines`);
        return <span key={index}>{marked(' ', lines)}</span>;
      })}
    </TextBlock>
  );
}

/** Includes the references, because two versions can differ in nothing else. */
function comparedText(schema: Schema): string {
  const references = (schema.references ?? []).map(
    ({ name, subject, version }) => `Reference ${name}: ${subject}, version ${version}\n`,
  );
  return `${references.join('')}${schemaText(schema).trimEnd()}\n`;
}

function marked(mark: string, lines: readonly string[]): string {
  return lines.map((line) => `${mark} ${line}\n`).join('');
}
