// Marks a copy of an MQTT message whose producer may not publish to the topic in its `mqtt.topic` header. The header is
// then ignored on delivery, whatever `mqtt.copied_headers` and the mapping rules later become.
import type { RecordCursor, SourceAttributes } from './port/index.ts';

/** The record's only source attribute: `_confined` with a null value. */
export const CONFINED_COPY: SourceAttributes = Buffer.from('\x92\xa9_confined\xc0', 'latin1');

export function isConfinedCopy({ bytes, attributesStart, attributesEnd }: RecordCursor): boolean {
  return (
    attributesEnd - attributesStart === CONFINED_COPY.length &&
    bytes.compare(CONFINED_COPY, 0, CONFINED_COPY.length, attributesStart, attributesEnd) === 0
  );
}
