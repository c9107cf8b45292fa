// Handles JSON as source text, which preserves large numbers, member order and duplicate names.
import { countJsonValues } from '../../../storage/base/json-count.ts';

/** Puts JSON text on one line. Returns undefined if it is invalid or too complex to validate. */
export function jsonLine(text: string): string | undefined {
  if (typeof countJsonValues(text) !== 'number') return undefined;
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  return withoutLineBreaks(text);
}

/** @param text valid JSON, in which line breaks can occur only between tokens */
export function withoutLineBreaks(text: string): string {
  return /[\n\r]/.test(text) ? text.replace(/[\n\r]+/g, ' ') : text;
}

/** Returns the source text of each member of a valid JSON object. As in JSON.parse, the last duplicate wins. */
export function memberTexts(text: string): Map<string, string> {
  const members = new Map<string, string>();
  let index = text.indexOf('{') + 1;
  for (;;) {
    const nameStart = skipWhitespace(text, index);
    if (text[nameStart] !== '"') return members;
    const nameEnd = endOfString(text, nameStart);
    const valueStart = skipWhitespace(text, text.indexOf(':', nameEnd) + 1);
    const valueEnd = endOfValue(text, valueStart);
    members.set(JSON.parse(text.slice(nameStart, nameEnd)) as string, text.slice(valueStart, valueEnd));
    const next = skipWhitespace(text, valueEnd);
    if (text[next] !== ',') return members;
    index = next + 1;
  }
}

function skipWhitespace(text: string, from: number): number {
  let index = from;
  while (index < text.length && ' \t\n\r'.includes(text[index]!)) index++;
  return index;
}

/** @param start the index of the opening quote */
function endOfString(text: string, start: number): number {
  let index = start + 1;
  while (text[index] !== '"') index += text[index] === '\\' ? 2 : 1;
  return index + 1;
}

function endOfValue(text: string, start: number): number {
  const first = text[start];
  if (first === '"') return endOfString(text, start);
  if (first !== '{' && first !== '[') {
    const scalar = /[^,}\]\s]*/y;
    scalar.lastIndex = start;
    return start + scalar.exec(text)![0].length; // the pattern also matches an empty string
  }
  let depth = 0;
  for (let index = start; ;) {
    const character = text[index];
    if (character === '"') {
      index = endOfString(text, index);
      continue;
    }
    index++;
    if (character === '{' || character === '[') depth++;
    else if ((character === '}' || character === ']') && --depth === 0) return index;
  }
}
