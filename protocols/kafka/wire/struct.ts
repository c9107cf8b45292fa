// Reads and writes the fields of one struct in one version: a list of codecs in wire order, then, in
// flexible versions, the tagged fields in the order of their tags (KIP-482).

import { unrepresentable } from './errors.ts';
import type { WireReader } from './reader.ts';
import { type Codec, type Field, type Fields, inVersions } from './schema.ts';
import type { WireWriter } from './writer.ts';

interface CompiledField {
  readonly name: string;
  readonly field: Field<unknown, unknown>;
  readonly codec: Codec;
}

type Values = Record<string, unknown>;

export function structCodec(fields: Fields, version: number, flexible: boolean): Codec {
  const untagged: CompiledField[] = [];
  const tagged: CompiledField[] = [];
  /** Fields that the version lacks and that may not be dropped silently. */
  const unsupportedFields: { readonly name: string; readonly field: Field<unknown, unknown> }[] = [];
  for (const [name, field] of Object.entries(fields)) {
    if (!inVersions(field.versions, version)) {
      if (!field.ignorable) unsupportedFields.push({ name, field });
      continue;
    }
    (field.tag === undefined ? untagged : tagged).push({
      name,
      field,
      codec: field.codec(version, flexible),
    });
  }
  tagged.sort((left, right) => left.field.tag! - right.field.tag!);
  const readUntagged = compileRead(fields, untagged);
  const writeUntagged = compileWrite(untagged);

  return {
    read(reader) {
      const values = readUntagged(reader);
      if (flexible) readTagged(reader, tagged, values);
      return values;
    },
    write(writer, value) {
      if (typeof value !== 'object' || value === null) throw unrepresentable(`${value} is not a struct`);
      const values = value as Readonly<Values>;
      for (let index = 0; index < unsupportedFields.length; index++)
        requireDefault(unsupportedFields[index]!, values, version);
      writeUntagged(writer, values);
      if (flexible) writeTagged(writer, tagged, values);
    },
    byteLengthMin: untagged.reduce((sum, member) => sum + member.codec.byteLengthMin, flexible ? 1 : 0),
    memoryBytes: untagged.reduce(
      (sum, member) => sum + member.codec.memoryBytes,
      24 + 8 * Object.keys(fields).length,
    ),
  };
}

/**
 * Generates a function that reads the untagged fields and defaults the rest. One object literal per struct keeps it
 * monomorphic; a generic builder is ten times slower (300 ns per struct). The source contains only schema field names,
 * never client input.
 */
function compileRead(fields: Fields, untagged: readonly CompiledField[]): (reader: WireReader) => Values {
  const reads = new Map(untagged.map(({ name, codec }) => [name, codec.read]));
  const entries = Object.entries(fields);
  const values = entries.map(([name, { defaultValue }]) => reads.get(name) ?? defaultValue);
  const properties = entries.map(([name], index) =>
    reads.has(name) ? `${JSON.stringify(name)}: v${index}(reader)` : `${JSON.stringify(name)}: v${index}`,
  );
  const parameters = entries.map((_entry, index) => `v${index}`);
  const factory = new Function(...parameters, `return (reader) => ({ ${properties.join(', ')} });`);
  return factory(...values) as (reader: WireReader) => Values;
}

/** Generates a function that writes the untagged fields, using defaults for missing ones. */
function compileWrite(
  untagged: readonly CompiledField[],
): (writer: WireWriter, values: Readonly<Values>) => void {
  const statements = untagged.map(({ name }, index) => {
    const value = `values[${JSON.stringify(name)}]`;
    return `const v${index} = ${value}; w${index}(writer, v${index} === undefined ? d${index} : v${index});`;
  });
  const parameters = untagged.flatMap((_member, index) => [`w${index}`, `d${index}`]);
  const factory = new Function(...parameters, `return (writer, values) => { ${statements.join(' ')} };`);
  return factory(...untagged.flatMap(({ field, codec }) => [codec.write, field.defaultValue])) as (
    writer: WireWriter,
    values: Readonly<Values>,
  ) => void;
}

function readTagged(reader: WireReader, tagged: readonly CompiledField[], values: Values): void {
  for (let count = reader.unsignedVarint(); count > 0; count--) {
    const tag = reader.unsignedVarint();
    const byteLength = reader.unsignedVarint();
    const member = tagged.find((candidate) => candidate.field.tag === tag);
    if (member === undefined) {
      reader.skip(byteLength);
      continue;
    }
    const outerEnd = reader.enter(byteLength);
    reader.charge(member.codec.memoryBytes);
    values[member.name] = member.codec.read(reader);
    reader.leave(outerEnd);
  }
}

function writeTagged(writer: WireWriter, tagged: readonly CompiledField[], values: Readonly<Values>): void {
  let count = 0;
  for (const member of tagged) if (isPresent(member, values)) count++;
  writer.unsignedVarint(count);
  if (count === 0) return;
  for (const member of tagged) {
    if (!isPresent(member, values)) continue;
    const { name, field, codec } = member;
    writer.unsignedVarint(field.tag!);
    const bodyStart = writer.length;
    codec.write(writer, values[name]);
    writer.prefixSize(bodyStart);
  }
}

function isPresent({ name, field }: CompiledField, values: Readonly<Values>): boolean {
  return values[name] !== undefined && !field.isDefault(values[name]);
}

function requireDefault(
  { name, field }: { readonly name: string; readonly field: Field<unknown, unknown> },
  values: Readonly<Values>,
  version: number,
): void {
  const value = values[name];
  if (value === undefined || field.isDefault(value)) return;
  throw unrepresentable(`cannot write a non-default ${name} at version ${version}`);
}
