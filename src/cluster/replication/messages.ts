// The replication protocol. A follower node opens one connection per leader node, and on it one stream per partition and
// leader epoch. A frame holds a list of messages, followed by the batches of its `data` messages.

import type { Losses } from '../../../storage/replica/index.ts';
import type { OrderHints } from '../../hub/leader-proxy.ts';

export const REPLICATION_SERVICE = 'replication';

/** Asks for a stream. The leader answers once it leads in exactly this epoch. */
export interface Open {
  readonly type: 'open';
  /** Chosen by the follower, and never reused on a connection. */
  readonly stream: number;
  /** The key of the partition's record. */
  readonly key: string;
  readonly leaderEpoch: number;
  /** Epoch of the follower's last batch, or -1. */
  readonly lastEpoch: number;
  readonly logEndOffset: number;
  readonly highWatermark: number;
  readonly purgedOffset: number;
  readonly isCorrupt: boolean;
}

export interface Ack {
  readonly type: 'ack';
  readonly stream: number;
  /** The follower has stored all records below this offset. */
  readonly offset: number;
  /** The follower has received all records below this offset. */
  readonly receivedOffset: number;
  /** The follower's durable log start offset. */
  readonly logStartOffset: number;
  /** The last barrier that the follower received while it followed this epoch. */
  readonly barrier: number;
  /** Set if no MQTT delivery on the follower waits for the partition's high watermark. */
  readonly isPatient?: boolean;
}

export interface Close {
  readonly type: 'close';
  readonly stream: number;
}

/** The first one accepts the stream. It may have no batches. */
export interface Data {
  readonly type: 'data';
  readonly stream: number;
  /** The follower's expected log end offset. */
  readonly offset: number;
  readonly byteLength: number;
  readonly highWatermark: number;
  readonly logStartOffset: number;
  readonly markedEnd: number;
  readonly barrier: number;
  /** The leader's log end when it was elected. Only in a stream's first message. */
  readonly epochStartOffset?: number;
  /** The size of the leader's log on disk. Only while the follower lacks committed records. */
  readonly diskBytes?: number;
  /** Set if the follower must flush the batches before it acknowledges them, although the flush policy is relaxed. */
  readonly needsFlush?: true;
  /** The leader's arrival clock. Sent with batches. */
  readonly stamp?: number | undefined;
  /** Sent with a stream's first batches and after each change. */
  readonly order?: OrderHints;
  /** Those of the leader's log, if there are any. Sent at the start of a stream and after each change. */
  readonly losses?: Losses;
}

/** Ends the stream with the leader's greatest epoch up to the follower's last, or -1, and that epoch's end. */
export interface Diverged {
  readonly type: 'diverged';
  readonly stream: number;
  readonly leaderEpoch: number;
  readonly endOffset: number;
}

/** Ends the stream. The follower discards its log and continues at `logStartOffset`. */
export interface Reset {
  readonly type: 'reset';
  readonly stream: number;
  readonly logStartOffset: number;
  readonly purgedOffset: number;
  /** The leader's log end. */
  readonly logEndOffset: number;
}

export type FollowerMessage = Open | Ack | Close;
export type LeaderMessage = Data | Diverged | Reset | Close;
export type Frame = readonly (FollowerMessage | LeaderMessage)[];

const KEY_LENGTH_MAX = 512;

const isCount = (value: number): boolean => Number.isSafeInteger(value) && value >= 0;
const isEpoch = (value: number): boolean => value === -1 || isCount(value);

/** @throws Error if any message is malformed, before the caller has acted on one */
export function followerMessagesOf(frame: Frame): readonly FollowerMessage[] {
  if (!frame.every(isFollowerMessage)) throw new Error('malformed replication message from a follower');
  return frame;
}

/** @throws as {@link followerMessagesOf} */
export function leaderMessagesOf(frame: Frame, payloadBytes: number): readonly LeaderMessage[] {
  const dataBytes = frame.reduce(
    (sum, message) => sum + (message.type === 'data' ? message.byteLength : 0),
    0,
  );
  if (!frame.every(isLeaderMessage) || dataBytes !== payloadBytes)
    throw new Error('malformed replication message from a leader');
  return frame;
}

function isFollowerMessage(message: Frame[number]): message is FollowerMessage {
  if (!isCount(message.stream)) return false;
  if (message.type === 'ack')
    return [message.offset, message.receivedOffset, message.logStartOffset, message.barrier].every(isCount);
  if (message.type !== 'open') return message.type === 'close';
  return (
    typeof message.key === 'string' &&
    message.key.length <= KEY_LENGTH_MAX &&
    isEpoch(message.lastEpoch) &&
    [message.leaderEpoch, message.logEndOffset, message.highWatermark, message.purgedOffset].every(isCount)
  );
}

function isLeaderMessage(message: Frame[number]): message is LeaderMessage {
  if (!isCount(message.stream)) return false;
  if (message.type === 'diverged') return isEpoch(message.leaderEpoch) && isCount(message.endOffset);
  if (message.type === 'reset')
    return [message.logStartOffset, message.purgedOffset, message.logEndOffset].every(isCount);
  if (message.type !== 'data') return message.type === 'close';
  const {
    offset,
    byteLength,
    highWatermark,
    logStartOffset,
    markedEnd,
    barrier,
    epochStartOffset = 0,
    diskBytes = 0,
  } = message;
  return [
    offset,
    byteLength,
    highWatermark,
    logStartOffset,
    markedEnd,
    barrier,
    epochStartOffset,
    diskBytes,
  ].every(isCount);
}
