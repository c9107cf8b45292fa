// Writes a publish as a record (see record-mapping.ts). The object is reused: set its fields, then call `fill` at once.
import type { RecordWriter } from '../../../port/index.ts';
import type { MessageProperties } from '../packets/message-properties.ts';
import { isReservedName } from './record-mapping.ts';

export class PublishRecordWriter {
  key: Buffer = EMPTY;
  timestampMs = 0;
  clientPauseMs = 0;
  isUnacknowledged = false;
  attributes: Uint8Array = EMPTY;
  /** The payload buffer stays unchanged until the record is stored. */
  isPayloadStable = false;
  /** The attribute buffer is patched between records, so the same object may have different contents. */
  attributesAreMutable = false;
  payload: Buffer = EMPTY;
  payloadStart = 0;
  payloadEnd = 0;
  /** The publish's MQTT 5 properties, as positions in `propertyBytes`. */
  properties: MessageProperties | undefined = undefined;
  propertyBytes: Buffer = EMPTY;

  /** Offset of the last record written. */
  offset = -1;

  /** Writes the record. An arrow function, so that passing it as a callback allocates no closure per publish. */
  readonly fill = (writer: RecordWriter): void => {
    this.offset = writer.nextOffset;
    writer.clientPauseMs = this.clientPauseMs;
    writer.isUnacknowledged = this.isUnacknowledged;
    const { properties, key, timestampMs, payload, payloadStart, payloadEnd, attributes } = this;
    const headerCount = properties === undefined ? 0 : this.#countHeaders(properties);
    if (this.isPayloadStable) writer.lastingSource = payload;
    if (headerCount === 0 && !this.attributesAreMutable) {
      if (writer.repeatRecord(timestampMs, key, payload, payloadStart, payloadEnd, attributes)) return;
    }
    writer.startRecord(timestampMs, key, 0, key.length, headerCount);
    if (properties !== undefined && headerCount > 0) this.#writeHeaders(writer, properties);
    writer.endRecord(payload, payloadStart, payloadEnd, attributes);
  };

  /** User properties become headers, in order and with duplicates, except those with reserved names. */
  #countHeaders(properties: MessageProperties): number {
    let count = properties.userPropertyCount;
    const { userProperties } = properties;
    for (let at = 0; at < userProperties.length; at += 4) {
      if (isReservedName(this.propertyBytes, userProperties[at]!, userProperties[at + 1]!)) count--;
    }
    return count;
  }

  #writeHeaders(writer: RecordWriter, { userProperties }: MessageProperties): void {
    const bytes = this.propertyBytes;
    for (let at = 0; at < userProperties.length; at += 4) {
      const nameStart = userProperties[at]!;
      const nameEnd = userProperties[at + 1]!;
      if (isReservedName(bytes, nameStart, nameEnd)) continue;
      writer.header(bytes, nameStart, nameEnd, userProperties[at + 2]!, userProperties[at + 3]!);
    }
  }
}

const EMPTY = Buffer.alloc(0);
