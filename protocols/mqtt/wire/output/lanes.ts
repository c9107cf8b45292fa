// The lanes in which small writes wait for the scheduler. Each has a share of the time, so that a few messages pass the
// acknowledgements of a flood, and a few acknowledgements pass a fan-out to other clients.
import { sum } from '../../../../storage/base/sum.ts';
import { PACKET_TYPE } from '../packets/framing.ts';

export const LANE = { ACKNOWLEDGEMENTS: 0, MESSAGES: 1, URGENT_REPLIES: 2 } as const;

export type Lane = (typeof LANE)[keyof typeof LANE];

export const LANE_COUNT = Object.keys(LANE).length;

/** Lets a few packets pass a long queue in another lane. A larger value would slow that queue down. */
const SHARES_MIN = 0.2;

/** The owner under which the scheduler queues one lane. Its share is its part of all waiting outputs. */
export class LaneOwner {
  waitingCount = 0;
  readonly #all: readonly LaneOwner[];

  private constructor(all: readonly LaneOwner[]) {
    this.#all = all;
  }

  /** Returns the owners by lane. */
  static createAll(): readonly LaneOwner[] {
    const all: LaneOwner[] = [];
    while (all.length < LANE_COUNT) all.push(new LaneOwner(all));
    return all;
  }

  get shares(): number {
    const totalCount = sum(this.#all, ({ waitingCount }) => waitingCount);
    return Math.max(SHARES_MIN, this.waitingCount / Math.max(1, totalCount));
  }
}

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
