// Finds the properties over which a client may close its connection. The hub would then resend the message for ever.
import { isUtf8 } from 'node:buffer';
import { hasNoncharacter, isMqttUtf8 } from '../../../mapping/utf8.ts';
import { PROPERTY } from '../packets/properties.ts';
import type { PublishParts } from '../packets/publish-writer.ts';

export interface PortableProperties {
  readonly bytes: Buffer;
  readonly omittedCount: number;
}

/** Returns undefined if every property of the message is portable. */
export function portableProperties(message: PublishParts): PortableProperties | undefined {
  const { properties, propertiesLength } = message;
  let kept: Uint8Array[] | undefined;
  let keptFrom = 0;
  for (let start = 0, end = 0; start < propertiesLength; start = end) {
    end = propertyEnd(properties, start);
    if (isPortable(message, start, end)) continue;
    kept ??= [];
    kept.push(properties.subarray(keptFrom, start));
    keptFrom = end;
  }
  if (kept === undefined) return undefined;
  return {
    bytes: Buffer.concat([...kept, properties.subarray(keptFrom, propertiesLength)]),
    omittedCount: kept.length,
  };
}

function propertyEnd(bytes: Uint8Array, start: number): number {
  const id = bytes[start];
  if (id === PROPERTY.PAYLOAD_FORMAT_INDICATOR) return start + 2;
  if (id === PROPERTY.MESSAGE_EXPIRY_INTERVAL) return start + 5;
  const end = stringEnd(bytes, start + 1);
  return id === PROPERTY.USER_PROPERTY ? stringEnd(bytes, end) : end;
}

const stringEnd = (bytes: Uint8Array, at: number): number => at + 2 + (bytes[at]! << 8) + bytes[at + 1]!;

function isPortable(message: PublishParts, start: number, end: number): boolean {
  const bytes = message.properties;
  switch (bytes[start]) {
    case PROPERTY.PAYLOAD_FORMAT_INDICATOR:
      // A receiver may validate the payload (section 3.3.2.3.2).
      return (
        bytes[start + 1] === 0 || isUtf8(message.payload.subarray(message.payloadStart, message.payloadEnd))
      );
    case PROPERTY.CONTENT_TYPE:
      return isPortableText(bytes, start + 3, end);
    case PROPERTY.RESPONSE_TOPIC:
      // [MQTT-4.7.3-1]
      return end > start + 3 && isPortableText(bytes, start + 3, end);
    case PROPERTY.USER_PROPERTY: {
      const nameEnd = stringEnd(bytes, start + 1);
      return isPortableText(bytes, start + 3, nameEnd) && isPortableText(bytes, nameEnd + 2, end);
    }
    default:
      return true;
  }
}

/** Mosquitto rejects control characters and noncharacters, as section 1.5.4 allows. Paho for Python rejects U+FEFF. */
function isPortableText(bytes: Uint8Array, start: number, end: number): boolean {
  for (let at = start; at < end - 2; at++)
    if (bytes[at] === 0xef && bytes[at + 1] === 0xbb && bytes[at + 2] === 0xbf) return false;
  return isMqttUtf8(bytes, start, end, 'refused') && !hasNoncharacter(bytes, start, end);
}
