// Renders bytes as text, JSON, hex or MessagePack. Integers never pass through a double, so they stay exact.
import { Unpackr } from 'msgpackr/unpack-no-eval';
import type { EncodedValue } from '../api/types.ts';

export const VIEWS = { auto: 'Auto', text: 'Text', json: 'JSON', hex: 'Hex', msgpack: 'MessagePack' };
export type View = keyof typeof VIEWS;

const PREVIEW_CHARACTERS = 200;
/** Without a limit, deeply nested input would grow quadratically. */
const INDENT_MAX = 32;
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g;

export function parseView(text: string | undefined): View {
  return text !== undefined && Object.hasOwn(VIEWS, text) ? (text as View) : 'auto';
}

export function bytesOf({ value, valueEncoding }: EncodedValue): Uint8Array {
  if (valueEncoding !== 'base64') return new TextEncoder().encode(value ?? '');
  return Uint8Array.from(atob(value ?? ''), (character) => character.charCodeAt(0));
}

/**
 * Switches to base64 if editing would alter the text: an input drops line breaks, and a textarea drops carriage returns.
 */
export function editableValue(source: EncodedValue, control: 'input' | 'textarea'): EncodedValue {
  if (!(control === 'input' ? /[\r\n]/ : /\r/).test(source.value ?? '')) return source;
  const binary = Array.from(bytesOf(source), (byte) => String.fromCharCode(byte)).join('');
  return { value: btoa(binary), valueEncoding: 'base64' };
}

/** Returns undefined if the value is not valid in the view's format. */
export function renderValue(value: EncodedValue, view: View): string | undefined {
  switch (view) {
    case 'auto':
      if (value.valueEncoding === 'base64') return renderValue(value, 'hex');
      return renderValue(value, 'json') ?? textOf(value);
    case 'text':
      return textOf(value);
    case 'json':
      return indentJson(textOf(value));
    case 'hex':
      return hexDump(bytesOf(value));
    case 'msgpack':
      return indentJson(messagePackToJson(value) ?? '');
  }
}

/** A single line for a table cell. */
export function previewValue(value: EncodedValue, view: View = 'auto'): string {
  if (value.value === null) return 'null';
  const decoded = view === 'msgpack' ? messagePackToJson(value) : undefined;
  const isHex = view === 'hex' || (view !== 'text' && value.valueEncoding === 'base64');
  const text = decoded ?? (isHex ? hex(bytesOf(value).subarray(0, PREVIEW_CHARACTERS)) : textOf(value));
  return text.length > PREVIEW_CHARACTERS ? `${text.slice(0, PREVIEW_CHARACTERS)}…` : text;
}

/** Returns the number at a dotted path such as `sensors.0.temp`. An empty path selects the whole value. */
export function numberAt(value: EncodedValue, field: string, view: View): number | undefined {
  let member = parseJson(view === 'msgpack' ? (messagePackToJson(value) ?? '') : textOf(value));
  for (const name of field === '' ? [] : field.split('.'))
    member = (member as Record<string, unknown> | null)?.[name];
  return typeof member === 'number' && Number.isFinite(member) ? member : undefined;
}

function textOf(value: EncodedValue): string {
  return value.valueEncoding === 'base64' ? new TextDecoder().decode(bytesOf(value)) : (value.value ?? '');
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Changes only whitespace, which preserves digits, member order and duplicate names. */
function indentJson(text: string): string | undefined {
  if (parseJson(text) === undefined) return undefined;
  let depth = 0;
  const newline = (level: number) => `\n${'  '.repeat(Math.min(level, INDENT_MAX))}`;
  return text.replace(JSON_TOKEN, (token) => {
    if (token === '{' || token === '[') return token + newline(++depth);
    if (token === '}' || token === ']') return newline(--depth) + token;
    if (token === ',') return token + newline(depth);
    return token === ':' ? ': ' : token.trim();
  });
}

function messagePackToJson(value: EncodedValue): string | undefined {
  try {
    const decoder = new Unpackr({ mapsAsObjects: false, int64AsType: 'bigint', structuredClone: false });
    return toJson(decoder.unpack(bytesOf(value)));
  } catch {
    return undefined;
  }
}

function toJson(value: unknown): string {
  if (typeof value === 'bigint') return String(value);
  if (typeof value === 'number' && !Number.isFinite(value)) return `"${value}"`;
  if (value instanceof Uint8Array) return `"<${hex(value)}>"`;
  if (Array.isArray(value)) return `[${value.map(toJson).join(',')}]`;
  if (value === null || typeof value !== 'object' || value instanceof Date)
    return JSON.stringify(value ?? null);
  const entries = value instanceof Map ? [...value] : Object.entries(value);
  return `{${entries.map(([name, item]) => `${JSON.stringify(String(name))}:${toJson(item)}`).join(',')}}`;
}

function hex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join(' ');
}

function hexDump(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let offset = 0; offset < bytes.length; offset += 16) {
    const row = bytes.subarray(offset, offset + 16);
    const ascii = String.fromCharCode(...row).replace(/[^ -~]/g, '.');
    lines.push(`${offset.toString(16).padStart(8, '0')}  ${hex(row).padEnd(47)}  ${ascii}`);
  }
  return lines.join('\n');
}
