// Carries the time of a record across a bridge. The source hub's session adds it under a reserved name, and the bridge
// renames it to the property with which a publisher chooses a timestamp.

import { TIMESTAMP_PROPERTY } from '../sessions/publish/timestamp.ts';
import { RECORD_TIME_PROPERTY } from '../wire/output/message-output.ts';
import { PROPERTY } from '../wire/packets/properties.ts';
import { type Message, type Property, textProperty } from './message.ts';

const encodedName = (name: string) => textProperty(PROPERTY.USER_PROPERTY, [name]).value;
const RECORD_TIME_NAME = encodedName(RECORD_TIME_PROPERTY);
const TIMESTAMP_NAME = encodedName(TIMESTAMP_PROPERTY);

function isNamed({ id, value }: Property, name: Buffer): boolean {
  return id === PROPERTY.USER_PROPERTY && name.compare(value, 0, Math.min(name.length, value.length)) === 0;
}

/** Moves the record's time from the properties to `recordTimeMs`. */
export function takeRecordTime(message: Message): Message {
  const time = message.properties.find((property) => isNamed(property, RECORD_TIME_NAME));
  if (time === undefined) return message;
  const properties = message.properties.filter((property) => property !== time);
  return {
    ...message,
    properties,
    recordTimeMs: Number(time.value.toString('latin1', RECORD_TIME_NAME.length + 2)),
  };
}

/** A time that the publisher or an earlier bridge stated takes precedence. */
export function withTimestamp(message: Message, timeMs: number): Message {
  const { properties } = message;
  if (properties.some((property) => isNamed(property, TIMESTAMP_NAME))) return message;
  const timestamp = textProperty(PROPERTY.USER_PROPERTY, [TIMESTAMP_PROPERTY, String(timeMs)]);
  return { ...message, properties: [...properties, timestamp] };
}
