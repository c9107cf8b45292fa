// Encodes infrequent packets with mqtt-packet: CONNACK, SUBACK, UNSUBACK, DISCONNECT and AUTH (sections 3.2, 3.9,
// 3.11, 3.14, 3.15).
import mqttPacket from 'mqtt-packet';
import { PACKET_TYPE } from './framing.ts';
import type { Version } from './publish.ts';

// By default mqtt-packet allocates a buffer for each of the 65,536 two-byte integers.
mqttPacket.writeToStream.cacheNumbers = false;

/** CONNACK properties (section 3.2.2.3). Absent ones take the protocol default. */
export interface ConnackProperties {
  readonly sessionExpiryInterval?: number;
  readonly receiveMaximum?: number;
  readonly topicAliasMaximum?: number;
  readonly retainAvailable?: boolean;
  readonly maximumPacketSize?: number;
  readonly assignedClientIdentifier?: string;
  readonly reasonString?: string;
  readonly sharedSubscriptionAvailable?: boolean;
  readonly serverKeepAlive?: number;
  readonly responseInformation?: string;
  readonly authenticationMethod?: string;
  readonly authenticationData?: Buffer;
  readonly userProperties?: Record<string, string>;
}

/** @param code an MQTT 5 reason code or an MQTT 3 return code. */
export function encodeConnack(
  version: Version,
  code: number,
  sessionPresent: boolean,
  properties: ConnackProperties = {},
): Buffer {
  if (version < 5) return Buffer.from([PACKET_TYPE.CONNACK << 4, 2, Number(sessionPresent), code]);
  return mqttPacket.generate(
    { cmd: 'connack', reasonCode: code, sessionPresent, properties },
    { protocolVersion: 5 },
  );
}

/** @param codes one per requested filter, in order [MQTT-3.8.4-6]. */
export function encodeSuback(
  version: Version,
  packetId: number,
  codes: readonly number[],
  reasonString?: string,
): Buffer {
  const properties = reasonString === undefined || version < 5 ? {} : { properties: { reasonString } };
  return mqttPacket.generate(
    { cmd: 'suback', messageId: packetId, granted: [...codes], ...properties },
    { protocolVersion: version },
  );
}

/** MQTT 3 omits the codes (3.1.1 section 3.11.3). */
export function encodeUnsuback(version: Version, packetId: number, codes: readonly number[]): Buffer {
  return mqttPacket.generate(
    { cmd: 'unsuback', messageId: packetId, granted: [...codes] },
    { protocolVersion: version },
  );
}

/** Encodes an MQTT 5 PUBACK or PUBREC with a reason string (sections 3.4.2.2.2 and 3.5.2.2.2). */
export function encodePublishRejection(
  cmd: 'puback' | 'pubrec',
  messageId: number,
  reasonCode: number,
  reasonString: string,
): Buffer {
  return mqttPacket.generate(
    { cmd, messageId, reasonCode, properties: { reasonString } },
    { protocolVersion: 5 },
  );
}

/** Servers send DISCONNECT only in MQTT 5 (section 3.14). */
export function encodeDisconnect(reasonCode: number, reasonString?: string): Buffer {
  const properties = reasonString === undefined ? {} : { reasonString };
  return mqttPacket.generate({ cmd: 'disconnect', reasonCode, properties }, { protocolVersion: 5 });
}

export function encodeAuth(
  reasonCode: number,
  authenticationMethod: string,
  authenticationData: Buffer,
): Buffer {
  const properties = { authenticationMethod, authenticationData };
  return mqttPacket.generate({ cmd: 'auth', reasonCode, properties }, { protocolVersion: 5 });
}

/** Section 3.13. */
export const PINGRESP = Buffer.from([0xd0, 0x00]);
