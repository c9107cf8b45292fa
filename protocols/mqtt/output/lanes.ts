// The lanes in which outputs wait for the scheduler. They take turns, so that the acknowledgements of a flood do not delay
// a message, and a fan-out does not delay the acknowledgements. An output waits in the highest lane of its packets.
import { PACKET_TYPE } from '../packets/framing.ts';

export const LANE = { ACKNOWLEDGEMENTS: 0, MESSAGES: 1, URGENT_REPLIES: 2 } as const;

export type Lane = (typeof LANE)[keyof typeof LANE];

/** The scheduler's owner of each lane. */
export const LANE_NAMES = ['lane of acknowledgements', 'lane of messages', 'lane of urgent replies'] as const;

/** The size of a PUBACK, PUBREC, PUBREL or PUBCOMP without a reason code. Every PUBLISH is larger. */
const ACKNOWLEDGEMENT_BYTES = 4;

export function laneOfSize(packetBytes: number): Lane {
  return packetBytes > ACKNOWLEDGEMENT_BYTES ? LANE.MESSAGES : LANE.ACKNOWLEDGEMENTS;
}

/** CONNACK, SUBACK, UNSUBACK, PINGRESP, DISCONNECT and AUTH. Clients close their connection if such a reply is late. */
export function isUrgent(packet: Buffer): boolean {
  const type = packet[0]! >> 4;
  return type === PACKET_TYPE.CONNACK || type >= PACKET_TYPE.SUBACK;
}
