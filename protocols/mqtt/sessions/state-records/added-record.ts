// Records that a device's addition or removal has been applied to its client ID, so that neither is repeated.
//
//   value: version = 1; 1 for a removal, otherwise 0; the user's generation at the addition;
//          optionally the positions at which a deferred queue starts
import { type LogPosition, openRecord, readPositions, writePositions } from './log-positions.ts';
import { RecordWriter } from './record-bytes.ts';

const VERSION = 1;

/** A number is the generation of the added user. */
export type AppliedChange = number | 'removed';

export interface AppliedRecord {
  readonly change: AppliedChange;
  /** See fleet/commands/deferred-queues.ts. */
  readonly deferredStart?: readonly LogPosition[];
}

export function encodeApplied({ change, deferredStart }: AppliedRecord): Buffer {
  const writer = new RecordWriter();
  writer.byte(VERSION);
  writer.byte(Number(change === 'removed'));
  writer.integer(change === 'removed' ? 0 : change);
  if (deferredStart !== undefined) writePositions(writer, deferredStart);
  return writer.finish();
}

export function decodeApplied(value: Buffer): AppliedRecord {
  const { parser } = openRecord(value, VERSION);
  if (parser.byte() === 1) return { change: 'removed' };
  const change = parser.integer();
  return parser.remaining > 0 ? { change, deferredStart: readPositions(parser) } : { change };
}
