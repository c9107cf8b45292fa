// Reads the parameters and bodies of Confluent's API. Unknown ones are ignored, because clients keep adding them.

import { truncate } from '../../../../protocols/access/audit.ts';
import type { RegistryRequest, SchemaReference } from '../../../../protocols/port/index.ts';
import { SCHEMA_TYPES } from '../formats/schema-format.ts';
import { invalidSchema, RegistryError } from './errors.ts';
import { ID_MAX, REFERENCES_MAX, SCHEMA_BYTES_MAX, SUBJECT_LENGTH_MAX } from './limits.ts';
import type { Imported } from './plans.ts';
import type { SchemaContent } from './records.ts';

export type Fields = Readonly<Record<string, unknown>>;

const DEFAULT_CONTEXT = ':.:';
const GUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i;

export function flag({ query }: RegistryRequest, name: string): boolean {
  return query.get(name)?.toLowerCase() === 'true';
}

/** Applies `offset` and `limit`. A negative limit means none. */
export function page<Item>({ query }: RegistryRequest, items: readonly Item[], limitMax = Infinity): Item[] {
  const [offset = 0, limit = -1] = ['offset', 'limit'].map((name) => {
    const text = query.get(name);
    if (text === null) return undefined;
    if (/^-?\d{1,10}$/.test(text)) return Number(text);
    throw new RegistryError('bad-request', `Invalid ${name} ${quote(text)}. Use an integer.`);
  });
  return items.slice(Math.max(0, offset)).slice(0, limit < 0 ? limitMax : Math.min(limit, limitMax));
}

/** Every subject is in the default context, and `:*:` stands for all contexts. */
export function subjectPrefix({ query }: RegistryRequest): string {
  return (query.get('subjectPrefix') ?? '').replace(/^:[.*]:/, '');
}

export function readSubject(text: string): string {
  const subject = text.startsWith(DEFAULT_CONTEXT) ? text.slice(DEFAULT_CONTEXT.length) : text;
  const invalid = (rule: string) =>
    new RegistryError('invalid-subject', `Invalid subject ${quote(text)}. ${rule}`);
  if (subject.startsWith(':.')) throw invalid('Contexts are not supported.');
  if (subject === '' || Buffer.byteLength(subject) > SUBJECT_LENGTH_MAX || /[\p{Cc}\p{Cs}]/u.test(subject))
    throw invalid(`Use 1 to ${SUBJECT_LENGTH_MAX} bytes without control characters.`);
  return subject;
}

export function readVersion(text: string): number | 'latest' {
  if (text === 'latest' || text === '-1') return 'latest';
  if (/^\d+$/.test(text) && isPositive(Number(text))) return Number(text);
  throw new RegistryError(
    'invalid-version',
    `Invalid version ${quote(text)}. Use 1 to ${ID_MAX}, or "latest".`,
  );
}

export function readFields({ body }: RegistryRequest): Fields {
  if (isObject(body)) return body;
  throw new RegistryError('bad-request', 'The body must be a JSON object.');
}

export function readChoice<Choice extends string>(
  value: unknown,
  choices: readonly Choice[],
  name: string,
  code: RegistryError['code'],
): Choice {
  const choice = choices.find((candidate) => typeof value === 'string' && candidate === value.toUpperCase());
  if (choice !== undefined) return choice;
  throw new RegistryError(code, `Invalid ${name} ${quote(value)}. Use ${choices.join(', ')}.`);
}

/** @param latestOf resolves a reference to version -1 */
export function readContent(fields: Fields, latestOf: (subject: string) => number): SchemaContent {
  const text = fields['schema'];
  if (typeof text !== 'string' || text.trim() === '')
    throw invalidSchema('"schema" must be a string with its text.');
  // Whitespace and base64 make the submitted text longer than the stored one.
  if (text.length > 2 * SCHEMA_BYTES_MAX)
    throw new RegistryError('too-large', `The schema is larger than ${SCHEMA_BYTES_MAX} bytes.`);
  const references = fields['references'] ?? [];
  if (!Array.isArray(references) || references.length > REFERENCES_MAX)
    throw invalidSchema(`"references" must be a list of at most ${REFERENCES_MAX}.`);
  return {
    type: readChoice(fields['schemaType'] || 'AVRO', SCHEMA_TYPES, 'schemaType', 'invalid-schema'),
    text,
    references: references.map((reference) => readReference(reference, latestOf)),
    metadata: readOpaque(fields, 'metadata'),
    ruleSet: readOpaque(fields, 'ruleSet'),
  };
}

/** Clients send 0 or -1 for an ID or version that they leave to the registry. */
export function readImported(fields: Fields): Imported | undefined {
  const [id, version] = ['id', 'version'].map((name) => {
    const value = fields[name] ?? 0;
    if (value === 0 || value === -1) return undefined;
    if (isPositive(value)) return value;
    throw invalidSchema(`"${name}" must be an integer from 1 to ${ID_MAX}.`);
  });
  if (id === undefined) return undefined;
  const guid = fields['guid'] || undefined;
  if (guid !== undefined && (typeof guid !== 'string' || !GUID.test(guid)))
    throw invalidSchema('"guid" must be a UUID.');
  return { id, version, guid: guid?.toLowerCase() };
}

export function readPositive(fields: Fields, name: string): number {
  const value = fields[name];
  if (isPositive(value)) return value;
  throw new RegistryError('bad-request', `"${name}" must be an integer from 1 to ${ID_MAX}.`);
}

function readReference(value: unknown, latestOf: (subject: string) => number): SchemaReference {
  const { name, subject, version } = isObject(value) ? value : ({} as Fields);
  if (typeof name !== 'string' || typeof subject !== 'string' || !(version === -1 || isPositive(version)))
    throw invalidSchema('A reference needs a "name", a "subject" and a "version".');
  const target = readSubject(subject);
  return { name, subject: target, version: version === -1 ? latestOf(target) : version };
}

/** An object without content counts as absent. */
function readOpaque(fields: Fields, name: string): object | undefined {
  const value = fields[name] ?? {};
  if (!isObject(value)) throw invalidSchema(`"${name}" must be an object.`);
  const isEmpty = (member: unknown) => typeof member === 'object' && Object.keys(member ?? {}).length === 0;
  return Object.values(value).every(isEmpty) ? undefined : value;
}

function isObject(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function isPositive(value: unknown): value is number {
  return typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= ID_MAX;
}

export function quote(value: unknown): string {
  return truncate(JSON.stringify(value) ?? 'null', 100);
}
