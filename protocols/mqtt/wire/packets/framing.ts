// Packet framing (section 2.1). The declared length is checked against the limit before the body is buffered.

export const FRAME = {
  NEED_MORE: 0,
  COMPLETE: 1,
  /** Remaining Length exceeds four bytes or is not minimally encoded [MQTT-1.5.5-1]. */
  MALFORMED: 2,
  TOO_LARGE: 3,
} as const;

type FrameOutcome = (typeof FRAME)[keyof typeof FRAME];

/** Positions in the bytes given to {@link findFrame}; reused from packet to packet. */
export interface FrameBounds {
  bodyStart: number;
  bodyEnd: number;
}

/** Control packet types (table 2-1): the high four bits of the first byte. */
export const PACKET_TYPE = {
  CONNECT: 1,
  CONNACK: 2,
  PUBLISH: 3,
  PUBACK: 4,
  PUBREC: 5,
  PUBREL: 6,
  PUBCOMP: 7,
  SUBSCRIBE: 8,
  SUBACK: 9,
  UNSUBSCRIBE: 10,
  UNSUBACK: 11,
  PINGREQ: 12,
  PINGRESP: 13,
  DISCONNECT: 14,
  AUTH: 15,
} as const;

/**
 * Looks for one packet at `start`.
 * @param bytesMax largest packet allowed, fixed header included.
 * @returns `bounds` is set when COMPLETE; when NEED_MORE, `bodyEnd` is where the packet will end, 0 if unknown.
 */
export function findFrame(
  bytes: Uint8Array,
  start: number,
  end: number,
  bytesMax: number,
  bounds: FrameBounds,
): FrameOutcome {
  bounds.bodyEnd = 0;
  let at = start + 1;
  let length = 0;
  for (let shift = 0; ; shift += 7) {
    if (at >= end) return FRAME.NEED_MORE;
    const byte = bytes[at]!;
    at++;
    length |= (byte & 0x7f) << shift;
    if (byte < 0x80) {
      if (byte === 0 && shift > 0) return FRAME.MALFORMED;
      break;
    }
    if (shift === 21) return FRAME.MALFORMED;
  }
  if (at - start + length > bytesMax) return FRAME.TOO_LARGE;
  bounds.bodyStart = at;
  bounds.bodyEnd = at + length;
  return at + length <= end ? FRAME.COMPLETE : FRAME.NEED_MORE;
}

export function isQos0Publish(firstByte: number): boolean {
  return firstByte >> 4 === PACKET_TYPE.PUBLISH && (firstByte & 0b0110) === 0;
}

/** Whether one of the complete packets from `start` to `end` is a PUBLISH with QoS 0. */
export function containsQos0Publish(bytes: Uint8Array, start: number, end: number): boolean {
  const bounds = { bodyStart: 0, bodyEnd: 0 };
  for (let at = start; findFrame(bytes, at, end, end - at, bounds) === FRAME.COMPLETE; at = bounds.bodyEnd)
    if (isQos0Publish(bytes[at]!)) return true;
  return false;
}

/**
 * Validates the fixed header flags [MQTT-2.1.3-1]; those of PUBLISH are checked by its decoder. MQTT 3.1 (version 3)
 * allows DUP on other packets and ignores unused bits (3.1 section 2.1).
 */
export function hasValidFlags(firstByte: number, version: 3 | 4 | 5): boolean {
  if (version === 3) return true;
  const type = firstByte >> 4;
  const flags = firstByte & 0x0f;
  switch (type) {
    case PACKET_TYPE.PUBLISH:
      return true;
    case PACKET_TYPE.PUBREL:
    case PACKET_TYPE.SUBSCRIBE:
    case PACKET_TYPE.UNSUBSCRIBE:
      return flags === 0b0010;
    default:
      return flags === 0;
  }
}
