// One schema per message for all of its versions. `message` gives a codec whose TypeScript types follow from
// the schema; each version is compiled on first use.

import { WireError } from './errors.ts';
import type { WireReader } from './reader.ts';
import type { Codec, Fields, StructInput, StructValue } from './schema.ts';
import { structCodec } from './struct.ts';
import type { WireWriter } from './writer.ts';

export interface MessageOptions {
  /** The versions that the schema describes. A handler may advertise fewer. */
  readonly versions: readonly [number, number];
  /** First flexible version (KIP-482): compact lengths, tagged fields, and a flexible header; absent = none. */
  readonly flexible?: number;
  /** The header is never flexible. Only ApiVersionsResponse sets this, so that any client can read it (KIP-511). */
  readonly plainHeader?: boolean;
}

export interface Message<F extends Fields> {
  readonly name: string;
  readonly versionMin: number;
  readonly versionMax: number;
  isFlexible(version: number): boolean;
  /** Whether the header that precedes the message has tagged fields. */
  hasFlexibleHeader(version: number): boolean;
  /** Fields that the version lacks hold their default. Bytes are views of the reader's buffer. Throws WireError. */
  read(reader: WireReader, version: number): StructValue<F>;
  /** Fields with a default are optional. A WireError may leave the message partly written. */
  write(writer: WireWriter, version: number, value: StructInput<F>): void;
}

export type MessageValue<M> = M extends Message<infer F> ? StructValue<F> : never;
export type MessageInput<M> = M extends Message<infer F> ? StructInput<F> : never;

export function message<const F extends Fields>(
  name: string,
  options: MessageOptions,
  fields: F,
): Message<F> {
  const [versionMin, versionMax] = options.versions;
  const flexibleFrom = options.flexible ?? Number.POSITIVE_INFINITY;
  const codecsByVersion: (Codec | undefined)[] = [];

  function codec(version: number): Codec {
    const cachedCodec = codecsByVersion[version];
    if (cachedCodec !== undefined) return cachedCodec;
    if (!Number.isInteger(version) || version < versionMin || version > versionMax) {
      throw new WireError('unsupported-version', `${name} does not support version ${version}`);
    }
    const newCodec = structCodec(fields, version, version >= flexibleFrom);
    codecsByVersion[version] = newCodec;
    return newCodec;
  }

  return {
    name,
    versionMin,
    versionMax,
    isFlexible: (version) => version >= flexibleFrom,
    hasFlexibleHeader: (version) => version >= flexibleFrom && options.plainHeader !== true,
    read: (reader, version) => codec(version).read(reader) as StructValue<F>,
    write: (writer, version, value) => codec(version).write(writer, value),
  };
}
