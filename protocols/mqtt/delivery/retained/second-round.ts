// Retained messages can start while older messages are still due, for example from a failed partition. The topics of
// those messages get their retained message in a second round, so that the client does not end on an old value.

import type { RetainedRequest } from '../../sessions/live/session.ts';
import type { StreamPoint } from '../dispatch/stream-point.ts';

/** With more topics, the second round repeats every match. */
const TOPIC_BYTES_MAX = 64 * 1024;
const ITEM_BYTES = 48;

export class SecondRound {
  /** The round is due when the session has passed this point, which is the latest of its requests. */
  point: StreamPoint;
  /** By filter. */
  readonly requests = new Map<string, RetainedRequest>();
  readonly #topics = new Set<string>();
  #topicBytes = 0;

  constructor(point: StreamPoint) {
    this.point = point;
  }

  get isEmpty(): boolean {
    return this.#topics.size === 0;
  }

  includes(topic: string): boolean {
    return this.#topicBytes > TOPIC_BYTES_MAX || this.#topics.has(topic);
  }

  add(topic: string): void {
    if (this.includes(topic)) return;
    this.#topics.add(topic);
    this.#topicBytes += ITEM_BYTES + topic.length;
  }
}
