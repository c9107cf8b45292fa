// One connection's QoS 1 and 2 publishes during a temporary fault. MQTT has no "retry later": clients discard a message
// after any failing PUBACK, and a disconnect would publish the will and interrupt the device's commands. So the hub keeps
// the refused publish and all later ones, retries them in order, and meanwhile handles the connection's other packets.
// Only a partition whose disk keeps failing is passed. The answers keep their order even then.

import { assert } from '../../../../storage/base/assert.ts';
import type { FairShare } from '../../../../storage/base/fair-share.ts';
import { RetryTimer } from '../../../../storage/base/retry-timer.ts';
import type { AppendRejected, Hub, Partition, Published, Timer } from '../../../port/index.ts';
import type { MqttCounters } from '../../counters.ts';
import { busyError, closeDelayMs } from '../../errors.ts';
import type { Session } from '../live/session.ts';

/** A failed partition tests its disk every 3 s, so writes resume within 5 s of the end of a fault. */
const BACK_OFF = { minMs: 100, maxMs: 2000 };
/** Attempts before a failed partition is passed. They take 3.5 to 7 s, in which it reopens after a single I/O error. */
const ORDERED_DISK_FAULTS_MAX = 7;
/** Approximate memory of a waiting publish, apart from its packet and topic. */
const ENTRY_BYTES = 512;

/** A QoS 1 or 2 PUBLISH that has not been answered. */
export interface InboundPublish {
  readonly qos: 1 | 2;
  readonly packetId: number;
  /** The topic name, which the packet lacks if it uses an alias. */
  readonly topic: string;
  readonly receivedAtMs: number;
  readonly firstByte: number;
  /** The packet's body is `bytes[start, end)`. */
  bytes: Buffer;
  start: number;
  end: number;
  /** The partition of the latest append. */
  partition: Partition | undefined;
  /** Set once {@link WaitingPublishes} is responsible for the answer. A `discarded` publish gets none. */
  state: 'waiting' | 'writing' | 'discarded' | Answer | undefined;
  /** Set if the log has the message. A retry then calls this instead of appending it again. */
  confirm?: (() => Promise<Published | AppendRejected>) | undefined;
  nextInBatch: InboundPublish | undefined;
}

export interface Answer {
  readonly reasonCode: number;
  readonly message: string;
}

export interface WaitingContext {
  readonly hub: Hub;
  readonly counters: MqttCounters;
  /** The memory of the waiting publishes of all connections. */
  readonly waitingMemory: FairShare;
}

interface WaitingOptions {
  readonly context: WaitingContext;
  readonly session: Session;
  readonly bytesMax: number;
  /** Handles the packet again. A promise means that it must be called again afterwards. */
  retry(publish: InboundPublish): Promise<unknown> | undefined;
  isFlowFull(): boolean;
  answer(publish: InboundPublish, answer: Answer): void;
  fail(error: unknown): void;
  /** Called when every publish has been answered. */
  onDrained(): void;
}

export class WaitingPublishes {
  readonly #options: WaitingOptions;
  readonly #brokerEpoch: number | undefined;
  /** In arrival order, which is also the order of the answers [MQTT-4.6.0-2]. */
  readonly #publishes = new Set<InboundPublish>();
  /** Counts the publishes that have no result yet. */
  readonly #countByTopic = new Map<string, number>();
  /** The partitions that have completed a write since the last failure. Only their retries are pipelined. */
  readonly #working = new Set<Partition | undefined>();
  #bytes = 0;
  #writingCount = 0;
  #diskFaultCount = 0;
  /** The partitions whose disk has failed again in this round of retries. Publishes to others pass theirs. */
  readonly #passed = new Set<Partition | undefined>();
  readonly #retryTimer: RetryTimer;
  #closeTimer: Timer | undefined;
  #cause = '';
  #isBlocking = true;
  #hasFailed = false;
  /** Whether the next attempt belongs to a new round, which starts at the first publish. */
  #isRoundOver = false;
  /** Whether a publish has arrived that may pass, and so should not wait for the timer. */
  #hasArrival = false;
  #hasDiscarded = false;
  #isRetrying = false;
  #isClosed = false;

  constructor(options: WaitingOptions) {
    this.#options = options;
    this.#brokerEpoch = brokerEpochOf(options.context.hub);
    const { clock, random } = options.context.hub;
    this.#retryTimer = new RetryTimer(clock, { ...BACK_OFF, random });
  }

  /** Whether a new publish would overtake one that is not in the log. */
  get isBlocking(): boolean {
    return this.#isBlocking;
  }

  hasTopic(topic: string): boolean {
    return this.#countByTopic.has(topic);
  }

  /**
   * Takes over a publish. If it does not fit, it and all later ones stay unanswered, and the connection is closed after the
   * earlier ones are stored, so that the client sends them again.
   */
  add(publish: InboundPublish, state: 'waiting' | 'writing'): void {
    const { context, session, bytesMax } = this.#options;
    const bytes = sizeOf(publish);
    this.#hasDiscarded ||= this.#bytes >= bytesMax || !context.waitingMemory.tryTake(session.owner, bytes);
    if (this.#hasDiscarded) {
      publish.state = 'discarded';
      context.counters.publishesRefused++;
      return;
    }
    // The packet is a view of a read buffer that many connections share.
    const body = Buffer.allocUnsafeSlow(publish.end - publish.start);
    publish.bytes.copy(body, 0, publish.start, publish.end);
    publish.bytes = body;
    publish.start = 0;
    publish.end = publish.bytes.length;
    this.#publishes.add(publish);
    this.#bytes += bytes;
    context.counters.publishesWaiting++;
    this.#setState(publish, state);
    if (this.#passed.size === 0 || this.#hasArrival) return;
    this.#hasArrival = true;
    queueMicrotask(() => this.advance());
  }

  /**
   * Call as soon as a write has failed, even if earlier writes are pending.
   * @param failedPartition set if the cause is this partition's disk
   */
  noteFailure(cause: string, failedPartition: Partition | undefined): void {
    if (failedPartition === undefined) this.#diskFaultCount = 0;
    else if (!this.#hasFailed) this.#diskFaultCount++;
    if (this.#diskFaultCount > ORDERED_DISK_FAULTS_MAX) this.#passed.add(failedPartition);
    else this.#isRoundOver = true;
    this.#cause = cause;
    this.#isBlocking = true;
    this.#hasFailed = true;
  }

  /** Records the result of an attempt. Call {@link advance} afterwards. */
  settle(publish: InboundPublish, result: Answer | 'waiting' | 'discarded'): void {
    if (publish.state === 'discarded') return;
    assert(publish.state === 'writing', 'only a publish that is being written gets a result');
    if (result === 'discarded') {
      this.#discardFrom(publish);
      return;
    }
    this.#setState(publish, result);
    if (result === 'waiting') return;
    this.#working.add(publish.partition);
    for (const first of this.#publishes) {
      if (typeof first.state !== 'object') break;
      this.#remove(first);
      this.#options.answer(first, first.state);
    }
  }

  /** Takes the next step, once no write is pending. */
  advance(): void {
    if (this.#isClosed || this.#isRetrying || this.#writingCount > 0 || this.#closeTimer !== undefined)
      return;
    const { clock, random } = this.#options.context.hub;
    if (this.#publishes.size === 0) {
      const disconnect = () => this.#options.fail(busyError(this.#cause));
      if (!this.#hasDiscarded) this.#options.onDrained();
      else this.#closeTimer = clock.setTimer(this.#hasFailed ? closeDelayMs(random) : 0, disconnect);
    } else if (this.#isRoundOver) {
      if (this.#hasArrival) this.#startRound();
      else if (!this.#retryTimer.isPending) this.#retryTimer.schedule(() => this.#startRound());
    } else {
      this.#isRetrying = true;
      this.#retry().then(() => {
        this.#isRetrying = false;
        this.advance();
      }, this.#options.fail);
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#retryTimer.cancel();
    this.#closeTimer?.cancel();
    for (const publish of this.#publishes) this.#remove(publish);
  }

  #startRound(): void {
    this.#retryTimer.cancel();
    this.#passed.clear();
    this.#isRoundOver = false;
    this.#hasArrival = false;
    this.advance();
  }

  async #retry(): Promise<void> {
    if (this.#hasFailed) this.#working.clear();
    this.#hasFailed = false;
    const passedTopics = new Set<string>();
    for (const publish of this.#publishes) {
      if (publish.state !== 'waiting') continue;
      if (this.#passed.has(publish.partition)) passedTopics.add(publish.topic);
      if (passedTopics.has(publish.topic)) continue;
      this.#setState(publish, 'writing');
      for (let wait = this.#attempt(publish); wait !== undefined; wait = this.#attempt(publish)) await wait;
      if (this.#hasFailed || !this.#working.has(publish.partition) || this.#options.isFlowFull()) return;
    }
    if (passedTopics.size > 0) this.#isRoundOver = true;
    else this.#isBlocking = this.#hasDiscarded;
  }

  #attempt(publish: InboundPublish): Promise<unknown> | undefined {
    if (this.#isClosed || publish.state === 'discarded') return undefined;
    if (this.#hasFailed) return void this.#setState(publish, 'waiting');
    const brokerEpoch = brokerEpochOf(this.#options.context.hub);
    // The client may have moved to another node during an eviction, and a retry would follow its newer messages.
    if (brokerEpoch !== undefined && brokerEpoch !== this.#brokerEpoch) throw busyError(this.#cause);
    return this.#options.retry(publish);
  }

  #setState(publish: InboundPublish, state: InboundPublish['state']): void {
    this.#writingCount += Number(state === 'writing') - Number(publish.state === 'writing');
    const { topic } = publish;
    const count =
      (this.#countByTopic.get(topic) ?? 0) + Number(isOpen(state)) - Number(isOpen(publish.state));
    if (count === 0) this.#countByTopic.delete(topic);
    else this.#countByTopic.set(topic, count);
    publish.state = state;
    // A repetition of the packet must not wait as a second message.
    if (state === 'waiting' && publish.qos === 2)
      this.#options.session.received.set(publish.packetId, 'storing');
  }

  #discardFrom(first: InboundPublish): void {
    this.#hasDiscarded = true;
    for (const publish of this.#publishes) {
      if (publish !== first && first.state !== 'discarded') continue;
      this.#setState(publish, 'discarded');
      this.#remove(publish);
    }
  }

  #remove(publish: InboundPublish): void {
    const { context, session } = this.#options;
    this.#publishes.delete(publish);
    this.#bytes -= sizeOf(publish);
    context.waitingMemory.release(session.owner, sizeOf(publish));
    context.counters.publishesWaiting--;
  }
}

function isOpen(state: InboundPublish['state']): boolean {
  return state === 'waiting' || state === 'writing';
}

function sizeOf({ topic, start, end }: InboundPublish): number {
  return ENTRY_BYTES + 2 * topic.length + end - start;
}

function brokerEpochOf({ cluster }: Hub): number | undefined {
  return cluster.multiNode?.dataPlane.brokerEpoch;
}
