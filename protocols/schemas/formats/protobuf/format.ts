// Protobuf schemas, as .proto text or as a base64 FileDescriptorProto.

import { toBinary } from '@bufbuild/protobuf';
import { type DescriptorProto, FileDescriptorProtoSchema } from '@bufbuild/protobuf/wkt';
import { clip, flattenReferences, invalidSchema } from '../limits.ts';
import {
  type DecodedValue,
  type ParsedSchema,
  type ResolvedReference,
  SchemaError,
  type Violation,
} from '../parsed-schema.ts';
import { decodeErrorOf, failPayload, violationOf } from '../payload-error.ts';
import { type ComparedFile, protobufIncompatibilities } from './compatibility.ts';
import { join } from './descriptors.ts';
import { type LinkedFile, link } from './link.ts';
import { type MessageType, messageTypesOf } from './messages.ts';
import { printText } from './print-text.ts';
import { readProtobuf } from './read-value.ts';

export function parse(text: string, references: readonly ResolvedReference[] = []): ParsedSchema {
  const imports = flattenReferences(text, references);
  try {
    const given = link(text, imports);
    const printed = printText(given.file, given.registry, false);
    if (printed === text) return new ProtobufSchema(given, text);
    // The printed text is what gets stored, so it must parse, and it gives the meaning. Qualified names make it longer.
    const stored = link(printed, flattenReferences(printed, references));
    const canonical = printText(stored.file, stored.registry, false);
    // Parsing respells what a descriptor holds as free text, such as a default.
    if (canonical !== printed) link(canonical, flattenReferences(canonical, references));
    return new ProtobufSchema(stored, canonical);
  } catch (error) {
    if (error instanceof SchemaError) throw error;
    // Some of the library's assertions have no message.
    const reason = (error as Error).message || 'a declaration, such as a map entry, is malformed.';
    return invalidSchema(`The Protobuf schema is invalid: ${clip(reason)}`);
  }
}

/** A message at an index. A map entry has no type. */
interface Indexed {
  readonly type: MessageType | undefined;
  readonly nested: readonly Indexed[];
}

class ProtobufSchema implements ParsedSchema {
  readonly type = 'PROTOBUF';
  readonly canonical: string;
  readonly normalized: string;
  readonly serialized: string;
  readonly #file: ComparedFile;
  readonly #messages: readonly Indexed[];

  constructor({ file, registry }: LinkedFile, canonical: string) {
    if (
      file.messageType.length +
        file.enumType.length +
        file.service.length +
        file.extension.length +
        file.dependency.length ===
      0
    )
      invalidSchema('The Protobuf schema declares nothing.');
    this.canonical = canonical;
    this.normalized = printText(file, registry, true);
    this.serialized = Buffer.from(toBinary(FileDescriptorProtoSchema, file)).toString('base64');
    const types = messageTypesOf(registry);
    const declared: string[] = [];
    const index = (messages: readonly DescriptorProto[], scope: string): Indexed[] =>
      messages.map((message) => {
        const name = join(scope, message.name);
        if (types.has(name)) declared.push(name);
        return { type: types.get(name), nested: index(message.nestedType, name) };
      });
    this.#messages = index(file.messageType, file.package);
    this.#file = { package: file.package, types, declared };
  }

  incompatibilities(writer: ParsedSchema): string[] {
    if (!(writer instanceof ProtobufSchema)) return [`A Protobuf schema cannot read ${writer.type} data.`];
    return protobufIncompatibilities(this.#file, writer.#file);
  }

  validate(payload: Uint8Array, messageIndexes?: readonly number[]): Violation | undefined {
    try {
      readProtobuf(this.#select(messageIndexes), payload, false);
      return undefined;
    } catch (failure) {
      return violationOf(failure);
    }
  }

  decode(payload: Uint8Array, messageIndexes?: readonly number[]): DecodedValue {
    try {
      return readProtobuf(this.#select(messageIndexes), payload, true);
    } catch (failure) {
      throw decodeErrorOf(failure);
    }
  }

  #select(indexes: readonly number[] = []): MessageType {
    let selected = this.#messages[indexes[0] ?? 0];
    for (let level = 1; level < indexes.length; level++) selected = selected?.nested[indexes[level] ?? 0];
    return (
      selected?.type ??
      failPayload(`has the message indexes [${indexes.join(', ')}], which are not in the schema`)
    );
  }
}
