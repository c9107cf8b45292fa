// An AppendRequest as an array, because MessagePack spends most of its time on field names. A leader accepts both forms,
// and a node sends the array once the feature level allows `peer-tuples`.
import type { AppendRequest } from './messages.ts';

type AppendTuple = [
  key: string,
  leaderEpoch: number,
  brokerEpoch: number,
  requestNumber: number,
  producerId: number,
  producerEpoch: number,
  baseSequence: number,
  logAppendTime: boolean,
  isPipelined: boolean,
  bytes: Buffer,
  recordCount: number,
  isMarked: boolean,
];
export type WireAppend = AppendRequest | AppendTuple;

export function toAppendTuple(request: AppendRequest): AppendTuple {
  return [
    request.key,
    request.leaderEpoch,
    request.brokerEpoch,
    request.requestNumber,
    request.producerId,
    request.producerEpoch,
    request.baseSequence,
    request.logAppendTime,
    request.isPipelined,
    request.bytes,
    request.recordCount,
    request.isMarked,
  ];
}

export function fromAppendTuple(request: WireAppend): AppendRequest {
  if (!Array.isArray(request)) return request;
  return {
    key: request[0],
    leaderEpoch: request[1],
    brokerEpoch: request[2],
    requestNumber: request[3],
    producerId: request[4],
    producerEpoch: request[5],
    baseSequence: request[6],
    logAppendTime: request[7],
    isPipelined: request[8],
    bytes: request[9],
    recordCount: request[10],
    isMarked: request[11],
  };
}
