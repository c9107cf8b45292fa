// Checks values against the versions that one subject had at one revision of the registry.

import type {
  InvalidValue,
  SchemaReader,
  Schemas,
  SubjectVersion,
  ValidValue,
  ValueHeader,
} from '../../port/index.ts';
import { isSchemaHeader } from '../../schema-attribute.ts';
import { describeViolation, type Trial, type Violation } from '../formats/parsed-schema.ts';
import {
  ID_END,
  MAGIC_ID,
  readMessageIndexes,
  readSchemaId,
  VALUE_SCHEMA_HEADER,
  writeSchemaId,
} from '../formats/wire.ts';

/** Plain JSON is tried against this many versions, but only until they have used one validation's budget together. */
const PLAIN_VERSIONS_MAX = 8;
/** Limit on each part of a message that can quote the value. */
const QUOTED_LENGTH_MAX = 300;
/** The highest first byte of a wire prefix. No JSON text starts with such a byte. */
const MAGIC_MAX = 1;

export const ACCEPTED: ValidValue = { schemaId: undefined };

/** A version that is not deleted. It holds its reader, so that eviction from the registry's cache cannot stall a writer. */
export class LiveVersion {
  readonly refused = 'unloaded';
  readonly number: number;
  readonly schema: SubjectVersion['schema'];
  /** The verdict on plain JSON that matches this version. */
  readonly matched: ValidValue;
  reader: SchemaReader | undefined;

  constructor({ version, schema }: SubjectVersion) {
    this.number = version;
    this.schema = schema;
    this.matched = { schemaId: writeSchemaId({ id: schema.id }) };
  }
}

/** A {@link LiveVersion} means that its reader must be loaded first. */
type Result = ValidValue | InvalidValue | LiveVersion;

export class SubjectValidator {
  readonly revision: number;
  readonly #subject: string;
  readonly #byId = new Map<number | string, LiveVersion>();
  /** Newest first. */
  readonly #plainVersions: readonly LiveVersion[];

  /** @param previous passes on its readers */
  constructor(schemas: Schemas, subject: string, previous: SubjectValidator | undefined) {
    this.revision = schemas.revision;
    this.#subject = subject;
    const versions = schemas
      .versions(subject)
      .filter(({ isDeleted }) => !isDeleted)
      .map((version) => new LiveVersion(version));
    for (const version of versions) {
      const { id, guid } = version.schema;
      if (previous !== undefined) version.reader = previous.#byId.get(guid)?.reader;
      this.#byId.set(id, version).set(guid, version);
    }
    this.#plainVersions = versions
      .filter(({ schema }) => schema.type === 'JSON')
      .slice(-PLAIN_VERSIONS_MAX)
      .reverse();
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
    if (this.#byId.size === 0)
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
      if (version.reader === undefined) return version;
      const violation = version.reader.validate(value, undefined, trial);
      if (violation === undefined) return version.matched;
      first ??= violation;
      if (trial !== undefined && trial.workLeft <= 0) break;
    }
    if (first !== undefined) return this.#mismatch(versions[0]!, first);
    return invalid(
      `The value has no schema ID, and subject "${this.#subject}" has no JSON Schema for plain values.`,
    );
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
    if (version.reader === undefined) return version;
    const payload = header === undefined ? value.subarray(path.end ?? named.end) : value;
    if (header !== undefined && version.reader.accepts?.(value, 0, value.length)) return ACCEPTED;
    const violation = version.reader.validate(payload, path.indexes);
    return violation === undefined ? ACCEPTED : this.#mismatch(version, violation);
  }

  #mismatch({ number }: LiveVersion, violation: Violation): InvalidValue {
    const field = printable(violation.field);
    const reason = describeViolation({ field, message: printable(violation.message) });
    const message = `The value does not match version ${number} of subject "${this.#subject}": ${reason}`;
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
