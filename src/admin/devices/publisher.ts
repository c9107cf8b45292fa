import type { RecordCursor } from '../../../protocols/port/index.ts';

const CLIENT_ID_ATTRIBUTE = Buffer.from('mqtt.client-id');

/** The client ID of a record that MQTT has written. Reads the attribute, because any producer can write such a header. */
export function publisherOf(cursor: RecordCursor): string | undefined {
  for (cursor.rewindAttributes(); cursor.nextAttribute();)
    if (CLIENT_ID_ATTRIBUTE.compare(cursor.bytes, cursor.nameStart, cursor.nameEnd) === 0)
      return cursor.bytes.toString('utf8', cursor.itemStart, cursor.itemEnd);
  return undefined;
}
