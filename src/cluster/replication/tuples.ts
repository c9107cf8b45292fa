// The two frequent replication messages as arrays, because MessagePack spends most of its time on field names. A node
// accepts both forms, and sends arrays once the feature level allows `peer-tuples`.
import type { Frame } from './messages.ts';

const ACK = 0;
const DATA = 1;

type Message = Frame[number];
type AckTuple = [type: typeof ACK, stream: number, offset: number, logStartOffset: number, barrier: number];
type DataTuple = [
  type: typeof DATA,
  stream: number,
  offset: number,
  logStartOffset: number,
  barrier: number,
  byteLength: number,
  highWatermark: number,
  markedEnd: number,
];
type WireMessage = Message | AckTuple | DataTuple;
export type WireFrame = readonly WireMessage[];

/** Returns the message itself if it has no array form. */
export function toTuple(message: Message): WireMessage {
  if (message.type === 'ack')
    return [ACK, message.stream, message.offset, message.logStartOffset, message.barrier];
  if (message.type !== 'data' || message.epochStartOffset !== undefined || message.diskBytes !== undefined)
    return message;
  const { stream, offset, logStartOffset, barrier, byteLength, highWatermark, markedEnd } = message;
  return [DATA, stream, offset, logStartOffset, barrier, byteLength, highWatermark, markedEnd];
}

/** Does not validate the fields. @throws Error if the array has an unknown type */
export function fromTuple(message: WireMessage): Message {
  if (!Array.isArray(message)) return message;
  const { 1: stream, 2: offset, 3: logStartOffset, 4: barrier } = message;
  if (message[0] === ACK) return { type: 'ack', stream, offset, logStartOffset, barrier };
  if (message[0] !== DATA) throw new Error('malformed replication message: unknown type');
  const { 5: byteLength, 6: highWatermark, 7: markedEnd } = message;
  return { type: 'data', stream, offset, byteLength, highWatermark, logStartOffset, markedEnd, barrier };
}
