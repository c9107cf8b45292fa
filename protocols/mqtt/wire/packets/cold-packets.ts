// Encodes infrequent packets with mqtt-packet: refusals of a publish, DISCONNECT and AUTH (sections 3.14 and 3.15).
import mqttPacket from 'mqtt-packet';

// By default mqtt-packet allocates a buffer for each of the 65,536 two-byte integers.
mqttPacket.writeToStream.cacheNumbers = false;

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
