// Records that a device's addition or removal has been applied to its client ID, so that neither is repeated.
//
//   value: version = 1; 1 for a removal, otherwise 0; the user's generation at the addition
import { openRecord } from './log-positions.ts';
import { RecordWriter } from './record-bytes.ts';

const VERSION = 1;

/** A number is the generation of the added user. */
export type AppliedChange = number | 'removed';

export function encodeApplied(change: AppliedChange): Buffer {
  const writer = new RecordWriter();
  writer.byte(VERSION);
  writer.byte(Number(change === 'removed'));
  writer.integer(change === 'removed' ? 0 : change);
  return writer.finish();
}

export function decodeApplied(value: Buffer): AppliedChange {
  const { parser } = openRecord(value, VERSION);
  return parser.byte() === 1 ? 'removed' : parser.integer();
}
