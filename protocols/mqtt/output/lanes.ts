// The lanes in which small writes wait for the scheduler. Each has a share of the time, so that a message passes the
// acknowledgements of a flood, and those pass a fan-out to other clients.
import { PACKET_TYPE } from '../packets/framing.ts';

export const LANE = { ACKNOWLEDGEMENTS: 0, MESSAGES: 1, URGENT_REPLIES: 2 } as const;

export type Lane = (typeof LANE)[keyof typeof LANE];

/**
 * The owner under which the scheduler queues each lane. Messages outweigh acknowledgements, which would otherwise delay a
 * broadcast to a busy fleet. With a larger ratio, a lasting fan-out would leave the publishers behind.
 */
export const LANE_OWNERS = [{ shares: 1 }, { shares: 2 }, { shares: 1 }] as const;

export function laneOf(firstByte: number): Lane {
  switch (firstByte >> 4) {
    case PACKET_TYPE.PUBLISH:
    // Many clients deliver a QoS 2 message only when its PUBREL arrives.
    case PACKET_TYPE.PUBREL:
      return LANE.MESSAGES;
    case PACKET_TYPE.PUBACK:
    case PACKET_TYPE.PUBREC:
    case PACKET_TYPE.PUBCOMP:
      return LANE.ACKNOWLEDGEMENTS;
    // Clients close their connection if a CONNACK, SUBACK or PINGRESP is late.
    default:
      return LANE.URGENT_REPLIES;
  }
}
