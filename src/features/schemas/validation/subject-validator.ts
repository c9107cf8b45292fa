// Checks values against the versions that their subjects had at one revision of the registry.

import type {
  InvalidValue,
  SchemaReader,
  Schemas,
  SubjectVersion,
  ValidValue,
  ValueHeader,
} from '../../../../protocols/port/index.ts';
import { isSchemaHeader } from '../../../../protocols/records/schema-attribute.ts';
import { describeViolation, type Trial, type Violation } from '../formats/parsed-schema.ts';
import {
  ID_END,
  MAGIC_ID,
  readMessageIndexes,
  readSchemaId,
  VALUE_SCHEMA_HEADER,
  writeSchemaId,
} from '../formats/wire.ts';

/** A plain value is tried against this many versions, but only until they have used one validation's budget together. */
const PLAIN_VERSIONS_MAX = 8;
/** Limit on each part of a message that can quote the value. */
const QUOTED_LENGTH_MAX = 300;
/** The highest first byte of a wire prefix. No JSON text or Protobuf message starts with such a byte. */
const MAGIC_MAX = 1;
const LOADS_PER_WRITE_MAX = 3;
const LOADS_REMEMBERED_MAX = 32;
const NO_TIMES: readonly number[] = [];

export const ACCEPTED: ValidValue = { schemaId: undefined };

export interface Subjects {
  readonly names: readonly string[];
  /** Stands for the names in errors. */
  readonly label: string;
  /** The Protobuf message type that values must have. */
  readonly message?: string | undefined;
}

/** A Protobuf message type of a version, and the verdict on a plain value of that type. */
interface ExpectedMessage extends ValidValue {
  readonly indexes: readonly number[];
}

/** A version that is not deleted. */
export class LiveVersion {
  readonly refused = 'unloaded';
  readonly subject: string;
  readonly number: number;
  readonly schema: SubjectVersion['schema'];
  /** The verdict on plain JSON that matches this version. */
  readonly matched: ValidValue;
  readonly #schemas: Schemas;
  /** The arrival times of the latest values that made the reader load. */
  #loadedFor: readonly number[] = NO_TIMES;
  #message: ExpectedMessage | undefined;

  constructor(schemas: Schemas, { subject, version, schema }: SubjectVersion) {
    this.#schemas = schemas;
    this.subject = subject;
    this.number = version;
    this.schema = schema;
    this.matched = { schemaId: writeSchemaId({ id: schema.id }) };
  }

  /** Looked up for each value, because a reader that is kept here would escape the limit of the registry's cache. */
  get reader(): SchemaReader | undefined {
    return this.#schemas.reader(this.schema.id);
  }

  /** False if the cache keeps evicting the reader while this write needs it, so that loading would never end. */
  admitLoad(receivedAtMs: number): boolean {
    if (this.#loadedFor.filter((atMs) => atMs === receivedAtMs).length >= LOADS_PER_WRITE_MAX) return false;
    this.#loadedFor = [...this.#loadedFor, receivedAtMs].slice(-LOADS_REMEMBERED_MAX);
    return true;
  }

  /** The write has been refused. Its retry can have the same time, as a delayed record's has, and must start afresh. */
  forgetLoads(receivedAtMs: number): void {
    this.#loadedFor = this.#loadedFor.filter((atMs) => atMs !== receivedAtMs);
  }

  /** @param name the same in every call; undefined selects the schema's first message */
  findMessage(reader: SchemaReader, name: string | undefined): ExpectedMessage | undefined {
    if (this.#message !== undefined) return this.#message;
    const indexes = reader.findMessage?.(name);
    this.#message = indexes && { indexes, schemaId: writeSchemaId({ id: this.schema.id }, indexes) };
    return this.#message;
  }
}

/** A {@link LiveVersion} means that its reader must be loaded first. */
type Result = ValidValue | InvalidValue | LiveVersion;

export class SubjectValidator {
  readonly #subject: string;
  readonly #message: string | undefined;
  readonly #byId = new Map<number | string, LiveVersion>();
  /** Newest first. */
  readonly #plainVersions: readonly LiveVersion[];

  constructor(schemas: Schemas, { names, label, message }: Subjects) {
    this.#subject = label;
    this.#message = message;
    const versions = names
      .flatMap((name) => schemas.versions(name))
      .filter(({ isDeleted }) => !isDeleted)
      .map((version) => new LiveVersion(schemas, version));
    // Version numbers of different subjects are not comparable.
    if (names.length > 1) versions.sort((a, b) => a.schema.id - b.schema.id);
    for (const version of versions) {
      const { id, guid } = version.schema;
      this.#byId.set(id, version).set(guid, version);
    }
    this.#plainVersions = versions
      .filter(({ schema }) => schema.type !== 'AVRO')
      .slice(-PLAIN_VERSIONS_MAX)
      .reverse();
  }

  /** Whether the subjects have no version. */
  get isEmpty(): boolean {
    return this.#byId.size === 0;
  }

  /**
   * The fast path, for a value with a numeric ID in its prefix, or a plain value of the newest version. Returns the
   * verdict that {@link check} would, or undefined.
   */
  accept(
    bytes: Buffer,
    start: number,
    end: number,
    headers: readonly ValueHeader[] | undefined,
  ): ValidValue | undefined {
    if (headers?.some(namesSchema)) return undefined;
    if (end - start > ID_END && bytes[start] === MAGIC_ID) {
      const reader = this.#byId.get(bytes.readInt32BE(start + 1))?.reader;
      return reader?.accepts?.(bytes, start + ID_END, end) ? ACCEPTED : undefined;
    }
    const newest = this.#plainVersions[0];
    return newest?.reader?.accepts?.(bytes, start, end) ? newest.matched : undefined;
  }

  check(value: Buffer, headers: readonly ValueHeader[] | undefined): Result {
    if (this.isEmpty)
      return invalid(`Subject "${this.#subject}" has no schema; register one before writing to its topic.`);
    let named: Buffer | undefined;
    for (const { name, value: header } of headers ?? NO_HEADERS) {
      if (!isSchemaHeader(name, 0, name.length)) continue;
      // Deserializers disagree on whether the first or the last header counts.
      if (header === null || named?.equals(header) === false)
        return invalid(`The header ${VALUE_SCHEMA_HEADER} is null, or repeated with different values.`);
      named = header;
    }
    if (named !== undefined) return this.#checkFramed(value, named);
    return value.length > 0 && value[0]! <= MAGIC_MAX ? this.#checkFramed(value) : this.#checkPlain(value);
  }

  #checkPlain(value: Buffer): Result {
    const versions = this.#plainVersions;
    const trial: Trial | undefined = versions.length > 1 ? { value: undefined, workLeft: 1 } : undefined;
    let first: Violation | undefined;
    for (const version of versions) {
      const { reader } = version;
      if (reader === undefined) return version;
      const result =
        version.schema.type === 'JSON'
          ? (reader.validate(value, undefined, trial) ?? version.matched)
          : this.#checkPlainMessage(version, reader, value);
      if ('schemaId' in result) return result;
      first ??= result;
      if (trial !== undefined && trial.workLeft <= 0) break;
    }
    if (first !== undefined) return this.#mismatch(versions[0]!, first);
    return invalid(
      `The value has no schema ID, and subject "${this.#subject}" has no JSON Schema or Protobuf schema for plain values.`,
    );
  }

  #checkPlainMessage(version: LiveVersion, reader: SchemaReader, value: Buffer): ValidValue | Violation {
    const expected = version.findMessage(reader, this.#message);
    if (expected === undefined) return this.#wrongMessage();
    // Protobuf skips unknown fields, so short texts such as "hi" would otherwise match every type.
    if (!reader.startsWithField?.(value, expected.indexes))
      return { field: '', message: 'does not start with a field of the Protobuf message' };
    return reader.validate(value, expected.indexes) ?? expected;
  }

  #wrongMessage(): Violation {
    return {
      field: '',
      message: `is not a Protobuf message ${JSON.stringify(this.#message ?? '')} of this schema`,
    };
  }

  #checkFramed(value: Buffer, header?: Buffer): Result {
    const frame = header ?? value;
    const place = header === undefined ? "The value's prefix" : `The header ${VALUE_SCHEMA_HEADER}`;
    const named = readSchemaId(frame);
    if (named === undefined) return invalid(`${place} is not a schema ID.`);
    const id = named.id ?? named.guid;
    const version = this.#byId.get(id);
    if (version === undefined)
      return invalid(`${place} names schema ${id}, which is not a version of subject "${this.#subject}".`);
    const path = version.schema.type === 'PROTOBUF' ? readMessageIndexes(frame, named.end) : NO_PATH;
    if (path === undefined) return invalid(`${place} lacks valid Protobuf message indexes.`);
    const { reader } = version;
    if (reader === undefined) return version;
    const isOtherMessage =
      path.indexes !== undefined &&
      this.#message !== undefined &&
      path.indexes.join() !== version.findMessage(reader, this.#message)?.indexes.join();
    if (isOtherMessage) return this.#mismatch(version, this.#wrongMessage());
    const payload = header === undefined ? value.subarray(path.end ?? named.end) : value;
    if (header !== undefined && reader.accepts?.(value, 0, value.length)) return ACCEPTED;
    const violation = reader.validate(payload, path.indexes);
    return violation === undefined ? ACCEPTED : this.#mismatch(version, violation);
  }

  #mismatch({ subject, number }: LiveVersion, violation: Violation): InvalidValue {
    const field = printable(violation.field);
    const reason = describeViolation({ field, message: printable(violation.message) });
    const message = `The value does not match version ${number} of subject "${subject}": ${reason}`;
    return { refused: 'invalid', field, message };
  }
}

const NO_HEADERS: readonly ValueHeader[] = [];
const NO_PATH = { indexes: undefined, end: undefined };

function namesSchema({ name }: ValueHeader): boolean {
  return isSchemaHeader(name, 0, name.length);
}

function invalid(message: string): InvalidValue {
  return { refused: 'invalid', field: '', message };
}

/** A field name comes from the value, and ends up in terminals and in MQTT strings, which forbid some code points. */
function printable(text: string): string {
  const shortened = text.length > QUOTED_LENGTH_MAX ? `${text.slice(0, QUOTED_LENGTH_MAX)}…` : text;
  return shortened.replaceAll(/[\p{Cc}\p{Cs}\p{Noncharacter_Code_Point}]/gu, '\ufffd');
}
