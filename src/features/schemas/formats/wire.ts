// Confluent's wire format: byte 0 and a big-endian i32 id, or byte 1 and a 16-byte GUID. Protobuf adds the index path of
// the message. These bytes either prefix the payload or fill a record header.

export const VALUE_SCHEMA_HEADER = '__value_schema_id';
export const KEY_SCHEMA_HEADER = '__key_schema_id';

export const MAGIC_ID = 0;
const MAGIC_GUID = 1;
export const ID_END = 5;
const GUID_END = 17;
const MESSAGE_INDEXES_MAX = 100;
const FIRST_MESSAGE: readonly number[] = [0];

/** A GUID is a lowercase UUID with hyphens. */
export type SchemaId =
  { readonly id: number; readonly guid?: undefined } | { readonly guid: string; readonly id?: undefined };

/** Reads the start of a payload or header. `end` is the offset after the id. Returns undefined if there is no id. */
export function readSchemaId(bytes: Uint8Array): (SchemaId & { readonly end: number }) | undefined {
  if (bytes[0] === MAGIC_ID && bytes.length >= ID_END) {
    let id = 0;
    for (let at = 1; at < ID_END; at++) id = (id << 8) | (bytes[at] ?? 0);
    return { id, end: ID_END };
  }
  if (bytes[0] !== MAGIC_GUID || bytes.length < GUID_END) return undefined;
  const hex = Buffer.from(bytes.buffer, bytes.byteOffset, GUID_END).toString('hex', 1);
  return { guid: hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-'), end: GUID_END };
}

/**
 * Reads the index path that follows the id of a Protobuf schema: a count and the indexes, as zigzag varints. A count of
 * zero means the first message. Returns undefined if the path is missing or malformed.
 */
export function readMessageIndexes(
  bytes: Uint8Array,
  start: number,
): { readonly indexes: readonly number[]; readonly end: number } | undefined {
  if (bytes[start] === 0) return { indexes: FIRST_MESSAGE, end: start + 1 };
  let end = start;
  const next = (): number | undefined => {
    let zigzag = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      const byte = bytes[end++];
      if (byte === undefined) break;
      zigzag |= (byte & 0x7f) << shift;
      if (byte < 0x80) return zigzag % 2 === 0 ? zigzag / 2 : undefined;
    }
    return undefined;
  };
  const count = next();
  if (count === undefined || count === 0 || count > MESSAGE_INDEXES_MAX) return undefined;
  const indexes: number[] = [];
  while (indexes.length < count) {
    const index = next();
    if (index === undefined) return undefined;
    indexes.push(index);
  }
  return { indexes, end };
}

/** Builds a header value or a payload prefix. Pass `messageIndexes` for Protobuf only. */
export function writeSchemaId(schema: SchemaId, messageIndexes?: readonly number[]): Buffer {
  const head = Buffer.alloc(schema.guid === undefined ? ID_END : GUID_END);
  if (schema.guid === undefined) head.writeInt32BE(schema.id, 1);
  else {
    head[0] = MAGIC_GUID;
    head.write(schema.guid.replaceAll('-', ''), 1, 'hex');
  }
  if (messageIndexes === undefined) return head;
  const isFirst = messageIndexes.length === 1 && messageIndexes[0] === 0;
  const path: number[] = [];
  for (const value of isFirst ? [0] : [messageIndexes.length, ...messageIndexes]) {
    let zigzag = value * 2;
    for (; zigzag >= 0x80; zigzag >>>= 7) path.push((zigzag & 0x7f) | 0x80);
    path.push(zigzag);
  }
  return Buffer.concat([head, Buffer.from(path)]);
}
