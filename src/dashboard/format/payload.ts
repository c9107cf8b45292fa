// Renders bytes as text, JSON, hex, MessagePack or CBOR. Integers never pass through a double, so they stay exact.
import { readingNumber } from '../../../protocols/records/reading-number.ts';
import type { Decoded } from '../../admin/decoding/decoding.ts';
import type { EncodedValue, LogRecord } from '../api/types.ts';
import { binaryToJson, detectBinary, gunzip, hex } from './binary.ts';

export const VIEWS = {
  auto: 'Auto',
  text: 'Text',
  json: 'JSON',
  hex: 'Hex',
  msgpack: 'MessagePack',
  cbor: 'CBOR',
};
export type View = keyof typeof VIEWS;

export const DECODED_FORMATS: Readonly<Record<NonNullable<Decoded['format']>, string>> = {
  avro: 'Avro',
  'json-schema': 'JSON Schema',
  protobuf: 'Protobuf',
  'sparkplug-b': 'Sparkplug B',
};

/** Limits on decompressed values: when one is opened, and for each one in a list or plot. */
export const EXPANDED_BYTES_MAX = 4 * 1024 * 1024;
const LISTED_EXPANDED_BYTES_MAX = 64 * 1024;
const PREVIEW_CHARACTERS = 200;
/** Without a limit, deeply nested input would grow quadratically. */
const INDENT_MAX = 32;
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g;
const PATH_NAME = /"(?:[^"\\]|\\.)*"(?=\.|$)|[^.]+/g;
// biome-ignore lint/suspicious/noControlCharactersInRegex: these characters are what it detects.
const CONTROL_CHARACTER = /[\0-\x08\x0b\x0c\x0e-\x1f\x7f]/;

/** Binary data can be valid UTF-8, but then almost always has a control character. */
export function isText({ value, valueEncoding }: EncodedValue): boolean {
  return valueEncoding !== 'base64' && !CONTROL_CHARACTER.test(value ?? '');
}

export function parseView(text: string | undefined): View {
  return text !== undefined && Object.hasOwn(VIEWS, text) ? (text as View) : 'auto';
}

export function keyOf({ key, keyEncoding, decodedKey }: LogRecord): EncodedValue {
  return { value: key, valueEncoding: keyEncoding, decodedValue: decodedKey };
}

export function bytesOf({ value, valueEncoding }: EncodedValue): Uint8Array {
  if (valueEncoding !== 'base64') return new TextEncoder().encode(value ?? '');
  return Uint8Array.from(atob(value ?? ''), (character) => character.charCodeAt(0));
}

/**
 * Switches to base64 for binary data, or if editing would alter the text: an input drops line breaks, and a textarea drops carriage returns.
 */
export function editableValue(source: EncodedValue, control: 'input' | 'textarea'): EncodedValue {
  if (isText(source) && !(control === 'input' ? /[\r\n]/ : /\r/).test(source.value ?? '')) return source;
  const binary = Array.from(bytesOf(source), (byte) => String.fromCharCode(byte)).join('');
  return { value: btoa(binary), valueEncoding: 'base64' };
}

interface Content {
  /** Undefined if the value is not valid in the view's format, or is binary in the Auto view. */
  text: string | undefined;
  /** After decompression. */
  bytes: Uint8Array;
  /** The formats that were decoded, outermost first. */
  formats: string[];
  /** Whether only the start of the value was decompressed. */
  exceedsLimit?: boolean;
  /** Whether `text` is the hub's decoding. */
  isFromHub?: boolean;
}

/** The Auto and JSON views prefer the hub's decoding. Every view but Hex decompresses gzip first. */
export function decodeValue(value: EncodedValue, view: View, bytesMax = EXPANDED_BYTES_MAX): Content {
  const stored = bytesOf(value);
  const { format, text } = value.decodedValue ?? {};
  if (format && text !== undefined && (view === 'auto' || view === 'json'))
    return { text, bytes: stored, formats: [DECODED_FORMATS[format]], isFromHub: true };
  const expanded = view === 'hex' ? undefined : gunzip(stored, bytesMax, value.valueBytes !== undefined);
  const content = { bytes: stored, ...expanded, formats: expanded ? ['gzip'] : [] };
  const { bytes, formats } = content;
  if (view === 'hex') return { ...content, text: undefined };
  if (view === 'msgpack' || view === 'cbor') return { ...content, text: binaryToJson(bytes, view) };
  if (view !== 'auto' || (expanded ? startsAsText(bytes) : isText(value)))
    return { ...content, text: new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes) };
  const detected = detectBinary(bytes);
  return {
    ...content,
    text: detected?.json,
    formats: detected ? [...formats, VIEWS[detected.format]] : formats,
  };
}

/** Returns undefined if the value is not valid in the view's format. */
export function renderValue(
  value: EncodedValue,
  view: View,
  { text, bytes } = decodeValue(value, view),
): string | undefined {
  if (text === undefined) return view === 'auto' || view === 'hex' ? hexDump(bytes) : undefined;
  if (view === 'text') return text;
  return indentJson(text) ?? (view === 'auto' ? text : undefined);
}

/** A single line for a table cell, and the formats that were decoded for it. */
export function previewOf(value: EncodedValue, view: View = 'auto'): { line: string; formats: string[] } {
  if (value.value === null) return { line: 'null', formats: [] };
  const { text, bytes, formats } = decodeValue(value, view, LISTED_EXPANDED_BYTES_MAX);
  const line =
    text ?? (view !== 'hex' && isText(value) ? value.value : hex(bytes.subarray(0, PREVIEW_CHARACTERS)));
  return { line: line.length > PREVIEW_CHARACTERS ? `${line.slice(0, PREVIEW_CHARACTERS)}…` : line, formats };
}

export function previewValue(value: EncodedValue, view: View = 'auto'): string {
  return previewOf(value, view).line;
}

/** Returns undefined unless the value is JSON or decodes to it. The Hex and Text views decode like Auto. */
export function jsonOf(value: EncodedValue, view: View): unknown {
  const format = view === 'msgpack' || view === 'cbor' ? view : 'auto';
  return parseJson(decodeValue(value, format, LISTED_EXPANDED_BYTES_MAX).text ?? '');
}

/** Joins names with dots, and quotes those that would be ambiguous. */
export function formatPath(names: readonly string[]): string {
  return names.map((name) => (/^$|^"|\./.test(name) ? JSON.stringify(name) : name)).join('.');
}

/** Returns the number at a path such as `sensors.0.temp` or `values."a.b"`. An empty path selects the whole value. */
export function numberAt(value: EncodedValue, field: string, view: View): number | undefined {
  let member = jsonOf(value, view);
  for (const token of field.match(PATH_NAME) ?? []) {
    const name = token.startsWith('"') ? String(parseJson(token) ?? token) : token;
    member = (member as Record<string, unknown> | null)?.[name];
  }
  return readingNumber(member);
}

/** Allows an incomplete character at the end, where a value may have been cut. */
function startsAsText(bytes: Uint8Array): boolean {
  try {
    return !CONTROL_CHARACTER.test(new TextDecoder('utf-8', { fatal: true }).decode(bytes, { stream: true }));
  } catch {
    return false;
  }
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Changes only whitespace, which preserves digits, member order and duplicate names. */
export function indentJson(text: string): string | undefined {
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

function hexDump(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let offset = 0; offset < bytes.length; offset += 16) {
    const row = bytes.subarray(offset, offset + 16);
    const ascii = String.fromCharCode(...row).replace(/[^ -~]/g, '.');
    lines.push(`${offset.toString(16).padStart(8, '0')}  ${hex(row).padEnd(47)}  ${ascii}`);
  }
  return lines.join('\n');
}
