// Marks a copy of an MQTT message whose producer may not publish to the topic in its `mqtt.topic` header. The header is
// then ignored on delivery, whatever `mqtt.copied_headers` and the mapping rules later become.
import type { RecordCursor, SourceAttributes } from '../port/index.ts';

/** The record's first source attribute, which is usually its only one: `_confined` with a null value. */
export const CONFINED_COPY: SourceAttributes = Buffer.from('\x92\xa9_confined\xc0', 'latin1');

export function isConfinedCopy({ bytes, attributesStart, attributesEnd }: RecordCursor): boolean {
  const { length } = CONFINED_COPY;
  if (attributesEnd - attributesStart < length) return false;
  // The first byte counts the attributes.
  for (let at = 1; at < length; at++) if (bytes[attributesStart + at] !== CONFINED_COPY[at]) return false;
  return true;
}
