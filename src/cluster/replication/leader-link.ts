// The leader's end of the connection from one follower node. It serves the streams in turn, within a shared window.
import { timers } from '../../../storage/base/timers.ts';
import type { Clock, Logger, RecordRange } from '../../../storage/index.ts';
import type { PeerChannel } from '../peers/peer-network.ts';
import type { CatchUpRate } from './catch-up-rate.ts';
import { CatchUpWindow } from './catch-up-window.ts';
import type { ReplicationContext } from './context.ts';
import { FollowerProgress } from './follower-progress.ts';
import type { Leader } from './leader.ts';
import { LeaderStream, type StreamCarrier } from './leader-stream.ts';
import { MESSAGES_PER_FRAME_MAX, NOTICE_CHECK_MS, READ_BYTES, STREAMS_PER_LINK_MAX } from './limits.ts';
import { type Frame, followerMessagesOf, type LeaderMessage, type Open } from './messages.ts';

export class LeaderLink implements StreamCarrier {
  readonly brokerEpoch: number;
  readonly catchUpRate: CatchUpRate;
  readonly catchUpWindow = new CatchUpWindow();
  readonly log: Logger;
  readonly clock: Clock;
  windowBytes = 0;
  readonly #context: ReplicationContext;
  readonly #channel: PeerChannel<Frame>;
  readonly #leaderOf: (key: string) => Leader | undefined;
  readonly #streams = new Map<number, LeaderStream>();
  /** Requests that cannot be answered yet, usually because the follower saw an election first. */
  readonly #waitingByKey = new Map<string, Open>();
  readonly #waitingByStream = new Map<number, Open>();
  /** Streams with something to send, longest waiting first. */
  #ready = new Set<LeaderStream>();
  #deferred = new Set<LeaderStream>();
  #messages: LeaderMessage[] = [];
  #ranges: RecordRange[] = [];
  #frameBytes = 0;
  #isScheduled = false;
  #isClosed = false;

  constructor(
    context: ReplicationContext,
    channel: PeerChannel<Frame>,
    catchUpRate: CatchUpRate,
    leaderOf: (key: string) => Leader | undefined,
  ) {
    this.brokerEpoch = channel.peer.brokerEpoch;
    this.catchUpRate = catchUpRate;
    this.log = context.host.log;
    this.clock = context.host.clock;
    this.#context = context;
    this.#channel = channel;
    this.#leaderOf = leaderOf;
    channel.listen(
      (frame) => this.#receive(frame),
      () => this.close(),
    );
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const stream of this.#streams.values()) stream.close();
    this.#waitingByKey.clear();
    this.#waitingByStream.clear();
    this.#channel.close();
  }

  /** Answers the follower's request for a partition, if there is one and this node can. */
  answer(key: string): void {
    const open = this.#waitingByKey.get(key);
    const leader = open && this.#leaderOf(key);
    if (open === undefined || leader === undefined) return;
    const answer = leader.admit(this.#channel.peer.nodeId, open);
    if (answer === 'wait') return;
    this.#stopWaiting(open);
    if (answer instanceof FollowerProgress) {
      const stream = new LeaderStream(this, leader, answer, open);
      answer.stream = stream;
      this.#streams.set(stream.id, stream);
      this.schedule(stream);
    } else {
      this.send(answer);
    }
  }

  /** Retries the streams that the window or the rate limit has blocked. */
  resume(): void {
    if (this.#ready.size > 0) this.#schedulePump();
  }

  schedule(stream: LeaderStream): void {
    this.#ready.add(stream);
    this.#schedulePump();
  }

  deferNotice(stream: LeaderStream): void {
    if (this.#deferred.size === 0)
      this.clock.setTimer(NOTICE_CHECK_MS, () => {
        for (const deferred of this.#deferred) this.schedule(deferred);
        this.#deferred = new Set();
      });
    this.#deferred.add(stream);
  }

  send(message: LeaderMessage, range?: RecordRange): void {
    const byteLength = range === undefined ? 0 : range.end - range.start;
    if (this.#frameBytes + byteLength > READ_BYTES || this.#messages.length === MESSAGES_PER_FRAME_MAX)
      this.#sendFrame();
    this.#messages.push(message);
    if (range !== undefined) this.#ranges.push(range);
    this.#frameBytes += byteLength;
    this.#schedulePump();
  }

  onStreamClosed(stream: LeaderStream): void {
    this.#streams.delete(stream.id);
    if (!this.#isClosed) this.send({ type: 'close', stream: stream.id });
  }

  #receive(frame: Frame): void {
    if (this.#isClosed) return;
    for (const message of followerMessagesOf(frame)) {
      const stream = this.#streams.get(message.stream);
      if (message.type === 'ack') {
        stream?.onAck(message);
        continue;
      }
      stream?.close();
      this.#stopWaiting(this.#waitingByStream.get(message.stream));
      if (message.type === 'open') this.#onOpen(message);
    }
    this.resume();
  }

  #onOpen(open: Open): void {
    this.#stopWaiting(this.#waitingByKey.get(open.key));
    if (this.#streams.size + this.#waitingByKey.size >= STREAMS_PER_LINK_MAX)
      throw new Error(`a follower opened more than ${STREAMS_PER_LINK_MAX} replication streams`);
    this.#waitingByKey.set(open.key, open);
    this.#waitingByStream.set(open.stream, open);
    this.answer(open.key);
  }

  #stopWaiting(open: Open | undefined): void {
    if (open === undefined) return;
    this.#waitingByKey.delete(open.key);
    this.#waitingByStream.delete(open.stream);
  }

  #schedulePump(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    timers.setImmediate(() => this.#pump());
  }

  #pump(): void {
    for (const stream of this.#ready) {
      const state = stream.pump();
      if (state !== 'blocked') this.#ready.delete(stream);
      // The iteration returns to it after the others.
      if (state === 'more') this.#ready.add(stream);
    }
    if (this.#ready.size === 0) this.#ready = new Set();
    this.#isScheduled = false;
    this.#sendFrame();
  }

  #sendFrame(): void {
    if (this.#messages.length === 0) return;
    const messages = this.#messages;
    const ranges = this.#ranges;
    this.#context.counters.sentBytes += this.#frameBytes;
    this.#messages = [];
    this.#ranges = [];
    this.#frameBytes = 0;
    const payload = ranges.map(({ bytes, start, end }) => bytes.subarray(start, end));
    // The caches reuse a released buffer, so hold the ranges until the socket has taken their bytes.
    this.#channel.send(messages, payload, () => {
      for (const range of ranges) range.release?.();
    });
  }
}
