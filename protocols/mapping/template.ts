// Topic and key templates with `{name}` variables. They are filled on publish and parsed for reverse mapping. Parsing
// never backtracks, so it takes linear time for any key.
import type { Captures } from './pattern.ts';
import { CAPTURE_NAME } from './pattern.ts';

type TemplatePart =
  { readonly kind: 'text'; readonly text: string } | { readonly kind: 'value'; readonly name: string };

export type Template = readonly TemplatePart[];

/** Returns the template, or an error message. */
export function parseTemplate(text: string): Template | string {
  const parts: TemplatePart[] = [];
  let at = 0;
  while (at < text.length) {
    const open = text.indexOf('{', at);
    const literal = open < 0 ? text.slice(at) : text.slice(at, open);
    if (literal.includes('}')) return 'unmatched }';
    if (literal !== '') parts.push({ kind: 'text', text: literal });
    if (open < 0) break;
    const close = text.indexOf('}', open);
    if (close < 0) return 'unmatched {';
    const name = text.slice(open + 1, close);
    if (!CAPTURE_NAME.test(name)) return `invalid variable name {${name}}`;
    parts.push({ kind: 'value', name });
    at = close + 1;
  }
  return parts;
}

export function templateVariables(template: Template): readonly string[] {
  return template.flatMap((part) => (part.kind === 'value' ? [part.name] : []));
}

/** @param value returns a variable's text, given its name and the literal that follows it. */
export function fillTemplate(template: Template, value: (name: string, next: string) => string): string {
  let filledText = '';
  for (let index = 0; index < template.length; index++) {
    const part = template[index]!;
    filledText += part.kind === 'text' ? part.text : value(part.name, textAt(template, index + 1));
  }
  return filledText;
}

/** Extracts the variables from a filled template. A value ends at the first occurrence of the next literal. */
export function readTemplate(template: Template, filledText: string): Captures | undefined {
  const captures = new Map<string, string>();
  let at = 0;
  for (let index = 0; index < template.length; index++) {
    const part = template[index]!;
    if (part.kind === 'text') {
      if (!filledText.startsWith(part.text, at)) return undefined;
      at += part.text.length;
      continue;
    }
    const end = valueEnd(template, index, filledText, at);
    if (end < at) return undefined;
    const value = filledText.slice(at, end);
    const previousValue = captures.get(part.name);
    if (previousValue !== undefined && previousValue !== value) return undefined;
    captures.set(part.name, value);
    at = end;
  }
  return at === filledText.length ? captures : undefined;
}

function valueEnd(template: Template, index: number, filledText: string, at: number): number {
  if (index === template.length - 1) return filledText.length;
  const next = textAt(template, index + 1);
  // Adjacent variables are ambiguous, so the first is empty.
  if (next === '') return at;
  return index === template.length - 2 ? filledText.length - next.length : filledText.indexOf(next, at);
}

function textAt(template: Template, index: number): string {
  const part = template[index];
  return part?.kind === 'text' ? part.text : '';
}
