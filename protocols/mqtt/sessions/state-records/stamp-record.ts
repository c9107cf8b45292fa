// The stamp ceiling: a number above every `_order` stamp. The hub only reads it.
import { openRecord } from './log-positions.ts';

const VERSION = 1;

export function decodeStampCeiling(value: Buffer): number {
  return openRecord(value, VERSION).parser.integer();
}
