// AUTH from a client (section 3.15).
//
//   reason code (absent = 0x00) | properties (absent = none)
import { malformed, protocolError } from '../../errors.ts';
import { PacketReader } from './packet-reader.ts';
import { PROPERTY, PROPERTY_SCOPE, PropertyCursor } from './properties.ts';

/** Reason codes of AUTH (table 3-11). */
export const AUTH_REASON = { SUCCESS: 0x00, CONTINUE: 0x18, RE_AUTHENTICATE: 0x19 } as const;

export interface AuthPacket {
  readonly reasonCode: number;
  readonly method: string | undefined;
  readonly data: Buffer | undefined;
}

export function readAuth(bytes: Buffer, start: number, end: number): AuthPacket {
  const reader = new PacketReader(bytes, start, end);
  if (reader.remaining === 0) return { reasonCode: AUTH_REASON.SUCCESS, method: undefined, data: undefined };
  const reasonCode = reader.byte('Reason Code');
  let method: string | undefined;
  let data: Buffer | undefined;
  if (reader.remaining > 0) {
    const propertiesEnd = reader.propertiesEnd();
    const cursor = new PropertyCursor();
    cursor.open(bytes, reader.at, propertiesEnd, PROPERTY_SCOPE.AUTH);
    while (cursor.next()) {
      const { id, valueStart, valueEnd } = cursor;
      if (id === PROPERTY.AUTHENTICATION_METHOD) method = bytes.toString('utf8', valueStart, valueEnd);
      else if (id === PROPERTY.AUTHENTICATION_DATA) data = Buffer.from(bytes.subarray(valueStart, valueEnd));
    }
    reader.at = propertiesEnd;
  }
  if (reader.remaining > 0) throw malformed('AUTH has trailing bytes');
  // [MQTT-3.15.2-1]. Only servers send 0x00.
  if (reasonCode !== AUTH_REASON.CONTINUE && reasonCode !== AUTH_REASON.RE_AUTHENTICATE) {
    throw protocolError(`Invalid AUTH reason code 0x${reasonCode.toString(16)}`);
  }
  if (method === undefined) throw protocolError('AUTH has no Authentication Method (section 3.15.2.2.2)');
  return { reasonCode, method, data };
}
