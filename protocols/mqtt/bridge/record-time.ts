// Carries the time of a record across a bridge. The source hub's session adds it under a reserved name, and the bridge
// renames it to the property with which a publisher chooses a timestamp. The message's wait lets the target correct that time.

import type { Hub } from '../../port/index.ts';
import { RECORD_TIME_PROPERTY, TIMESTAMP_PROPERTY, WAITED_PROPERTY } from '../wire/output/message-output.ts';
import { PROPERTY } from '../wire/packets/properties.ts';
import { hasOwnTime, type KeptTime } from '../wire/records/arrival-time.ts';
import type { MessageView } from '../wire/records/message-view.ts';
import { type Message, type Property, textProperty } from './message.ts';

const encodedName = (name: string) => textProperty(PROPERTY.USER_PROPERTY, [name]).value;
const RECORD_TIME_NAME = encodedName(RECORD_TIME_PROPERTY);
const WAITED_NAME = encodedName(WAITED_PROPERTY);
const TIMESTAMP_NAME = encodedName(TIMESTAMP_PROPERTY);

function isNamed({ id, value }: Property, name: Buffer): boolean {
  return id === PROPERTY.USER_PROPERTY && name.compare(value, 0, Math.min(name.length, value.length)) === 0;
}

function numberNamed({ properties }: Message, name: Buffer): number | undefined {
  const found = properties.find((property) => isNamed(property, name));
  return found && Number(found.value.toString('latin1', name.length + 2));
}

/** For the local session of an outbound bridge, which measures the wait when it sends. A record with its own time has none. */
export function unmeasuredTime(hub: Hub, message: MessageView): KeptTime {
  return { timeMs: message.timestampMs, waitedMs: hasOwnTime(hub, message) ? undefined : 0 };
}

/** Moves the record's time and wait from the properties to `recordTime`. */
export function takeRecordTime(message: Message): Message {
  const timeMs = numberNamed(message, RECORD_TIME_NAME);
  const waitedMs = numberNamed(message, WAITED_NAME);
  if (timeMs === undefined && waitedMs === undefined) return message;
  const properties = message.properties.filter(
    (property) => !isNamed(property, RECORD_TIME_NAME) && !isNamed(property, WAITED_NAME),
  );
  return { ...message, properties, recordTime: { timeMs, waitedMs } };
}

/** A time that the publisher or an earlier bridge stated takes precedence. */
export function withKeptTime(message: Message, { timeMs, waitedMs }: KeptTime): Message {
  if (message.properties.some((property) => isNamed(property, TIMESTAMP_NAME))) return message;
  const properties = [...message.properties];
  if (timeMs !== undefined)
    properties.push(textProperty(PROPERTY.USER_PROPERTY, [TIMESTAMP_PROPERTY, String(timeMs)]));
  if (waitedMs !== undefined)
    properties.push(textProperty(PROPERTY.USER_PROPERTY, [WAITED_PROPERTY, String(waitedMs)]));
  return { ...message, properties };
}
