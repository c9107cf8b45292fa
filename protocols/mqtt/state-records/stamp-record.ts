// The stamp ceiling: a number above every order stamp that the node has issued (order/publish-order.ts).
import type { AppendRejected } from '../../port/index.ts';
import { openRecord } from './log-positions.ts';
import { RecordWriter } from './record-bytes.ts';

const VERSION = 1;

export interface StampCeilingRecord {
  /** Returns 0 if no ceiling is stored. */
  read(): number;
  /** Whether any session can have a queue that outlives the process. */
  isNeeded(): boolean;
  /** Never rejects. */
  write(ceiling: number): Promise<undefined | AppendRejected>;
}

export function encodeStampCeiling(ceiling: number): Buffer {
  const writer = new RecordWriter();
  writer.byte(VERSION);
  writer.integer(ceiling);
  return writer.finish();
}

export function decodeStampCeiling(value: Buffer): number {
  return openRecord(value, VERSION).parser.integer();
}
