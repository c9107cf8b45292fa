// Reads the parts of a record that a column's `from` can name, for the writers that make rows.
import { SCHEMA_ATTRIBUTE } from '../../../../protocols/records/schema-attribute.ts';
import { RecordRejected, type SinkHeader, type SinkRecord } from '../writer.ts';
import { headersJson } from './postgres-values.ts';

const TOPIC_ATTRIBUTE = 'mqtt.topic';

export type ReadBytes = (record: SinkRecord) => Buffer | null;

export const readValue: ReadBytes = ({ value, decoded }) => decoded?.value ?? value;
export const readKey: ReadBytes = ({ key, decoded }) => decoded?.key ?? key;

export function timeOf({ timestampMs }: SinkRecord): number | null {
  return timestampMs >= 0 && Number.isSafeInteger(timestampMs) ? timestampMs : null;
}

/** As JSON. The MQTT topic has a column of its own. */
export function headersOf({ headers, attributes }: SinkRecord): string {
  const others = attributes.filter(({ name }) => name !== TOPIC_ATTRIBUTE);
  return headersJson(others.length === 0 ? headers : [...headers, ...others]);
}

/** True only if {@link headersOf} gives the same for both. The reader shares a header that repeats. */
export function haveSameHeaders(a: SinkRecord, b: SinkRecord): boolean {
  return areSame(a.headers, b.headers) && areSame(a.attributes, b.attributes, TOPIC_ATTRIBUTE);
}

function areSame(left: readonly SinkHeader[], right: readonly SinkHeader[], omitted?: string): boolean {
  if (left.length !== right.length) return false;
  for (let at = 0; at < left.length; at++)
    if (left[at] !== right[at] && !(left[at]!.name === omitted && right[at]!.name === omitted)) return false;
  return true;
}

export function headerOf({ headers, attributes }: SinkRecord, name: string): Buffer | null {
  return [...headers, ...attributes].findLast((header) => header.name === name)?.value ?? null;
}

/** @param level counted from 1 */
export function levelOf({ mqttTopic }: SinkRecord, level: number): string | null {
  if (mqttTopic === undefined) return null;
  let start = 0;
  for (let count = 1; count < level; count++) {
    start = mqttTopic.indexOf('/', start) + 1;
    if (start === 0) return null;
  }
  const end = mqttTopic.indexOf('/', start);
  return mqttTopic.slice(start, end < 0 ? undefined : end);
}

/**
 * Rejects a record whose part lacks the form that a column needs.
 * @param isDecodable whether `decode` applies to the bytes
 */
export function wrongForm(
  record: SinkRecord,
  part: string,
  bytes: Buffer,
  form: string,
  isDecodable: boolean,
): RecordRejected {
  if (isDecodable && record.decoded === undefined && hasSchemaId(record, part, bytes))
    return rejection(record, `${part} has a schema ID and is not ${form}; set decode = true`);
  return rejection(record, `${part} is not ${form}`);
}

/** The ID is in a header, or in a prefix of Confluent's wire format: byte 0 and a positive i32, or byte 1 and a GUID. */
function hasSchemaId({ headers, attributes }: SinkRecord, part: string, bytes: Buffer): boolean {
  const header = part === 'value' ? SCHEMA_ATTRIBUTE : '__key_schema_id';
  if ([...headers, ...attributes].some(({ name, value }) => name === header && value !== null)) return true;
  return bytes[0] === 0
    ? bytes.length >= 5 && bytes.readInt32BE(1) > 0
    : bytes[0] === 1 && bytes.length >= 17;
}

export function rejection({ offset }: SinkRecord, problem: string): RecordRejected {
  return new RecordRejected(`The ${problem}.`, offset, `the ${problem}`);
}

/** Like PostgreSQL's `#>`, in which a negative index counts from the end of an array. */
export function fieldOf(json: unknown, path: readonly string[]): unknown {
  let found = json;
  for (const step of path) {
    if (Array.isArray(found)) found = /^-?\d+$/.test(step) ? found.at(Number(step)) : undefined;
    else if (typeof found === 'object' && found !== null && Object.hasOwn(found, step))
      found = Reflect.get(found, step);
    else return undefined;
  }
  return found;
}
