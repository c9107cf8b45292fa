// Encodes a tail's offsets as an SSE event ID, such as `0:120,1:55`, so that a client can resume with Last-Event-ID.
import type { TopicView } from '../../../protocols/port/index.ts';
import { AdminError } from '../http/errors.ts';

/** Partition → the next offset. */
export type TailPosition = Map<number, number>;

export function formatEventId(position: TailPosition): string {
  let text = '';
  for (const [partition, offset] of position) text += `${text === '' ? '' : ','}${partition}:${offset}`;
  return text;
}

/** @throws AdminError if the ID is malformed or names an unknown partition */
export function parseEventId(text: string, topic: TopicView): TailPosition {
  const position: TailPosition = new Map();
  for (const part of text.split(',')) {
    const match = /^(\d{1,9}):(\d{1,16})$/.exec(part);
    const [partition, offset] = [Number(match?.[1]), Number(match?.[2])];
    if (!Number.isSafeInteger(offset) || topic.partitions[partition] === undefined) {
      throw new AdminError('invalid_request', `Last-Event-ID: invalid position "${part.slice(0, 40)}"`, {
        field: 'Last-Event-ID',
        hint: 'use comma-separated partition:offset pairs',
      });
    }
    position.set(partition, offset);
  }
  return position;
}
