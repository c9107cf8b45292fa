// A leader's knowledge of one follower, within one leader epoch.
import { TICK_MS } from './limits.ts';

/** The leader's end of a stream. */
export interface FollowerStream {
  /** The follower's broker epoch when it connected. */
  readonly brokerEpoch: number;
  readonly sentOffset: number;
  /** Schedules sending whatever is new. */
  wake(): void;
  close(): void;
}

export class FollowerProgress {
  readonly nodeId: number;
  stream: FollowerStream | undefined = undefined;
  /** Acknowledged on the latest stream; -1 before its first acknowledgement. */
  offset = -1;
  logStartOffset = 0;
  barrier = 0;
  /** Set when a member of the ISR or ELR turns out to lack committed records, until it has been removed. */
  isIncomplete = false;
  /** Set while the follower cuts off records above its high watermark, until its next request. */
  isTruncating = false;
  /** How much longer the high watermark waits for this follower although it is not in the ISR. */
  joinWaitMs = 0;
  /** Set once the lag exceeds its limit, until the follower has made it up. */
  isStalled = false;
  /** How long the follower has been disconnected or short of an earlier log end. */
  #lagMs = 0;
  #lagTargetOffset = 0;

  constructor(nodeId: number) {
    this.nodeId = nodeId;
  }

  hasReached(offset: number): boolean {
    return this.stream !== undefined && this.offset >= offset;
  }

  acknowledge(offset: number): void {
    this.offset = Math.max(this.offset, offset);
    if (this.offset < this.#lagTargetOffset) return;
    this.#lagMs = 0;
    this.isStalled = false;
  }

  tick(logEndOffset: number, lagMaxMs: number): void {
    this.joinWaitMs = Math.max(0, this.joinWaitMs - TICK_MS);
    if (this.hasReached(this.#lagTargetOffset)) this.#lagTargetOffset = logEndOffset;
    else this.#lagMs += TICK_MS;
    this.isStalled = this.#lagMs >= lagMaxMs;
  }
}
