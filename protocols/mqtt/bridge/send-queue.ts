// Decides which outbound message to send next, and when to give one up. It does no I/O.
//
// Many brokers refuse a message by disconnecting or by ignoring it, which looks like an outage. So the messages that
// were in flight at a failure are resent one at a time. If the oldest keeps failing, a later message is sent as a
// probe. The oldest is skipped only after this sequence, which an outage cannot produce:
//
//   fails, fails, probe accepted, fails, fails, probe accepted, fails
//
// A flapping link or a shared quota fails at random, and produces that sequence for about one message in a hundred.
// After any sign of random failure, the sequence must therefore be four times as long.
import type { Message } from './message.ts';

const FAILURES_BEFORE_PROBE = 2;
const CONFIRMATIONS_TO_SKIP = { steady: 2, erratic: 8 } as const;
/** After a sign of random failure, the broker counts as erratic until it has accepted this many messages. */
const ERRATIC_MESSAGE_COUNT = 1000;
/** Bounds the queue while it reads ahead for a probe. The local session's Receive Maximum usually applies first. */
const BYTES_MAX = 32 * 1024 * 1024;
const QOS_0_COUNT_MAX = 1024;

/** The delivery history of a message. It is kept across connections, because the local session redelivers the message. */
interface History {
  readonly topic: string;
  readonly payloadBytes: number;
  /** It was in flight at a failure, so it is sent alone. */
  isSuspect: boolean;
  /** The broker accepted it. It leaves the queue after all earlier messages. */
  isAccepted: boolean;
  isSkipped: boolean;
  /** Failures when sent alone as the oldest message. */
  failures: number;
  /** The failures that directly followed an accepted probe, since the last failed probe. */
  confirmations: number;
  /** As the oldest message, the next step of its trial. */
  step: 'send' | 'probe' | 'confirm';
  probeFailures: number;
}

/** `outage`: the broker reported its own state, which says nothing about the message. */
export type FailureKind = 'outage' | 'quota' | 'unknown';

export interface Entry extends History {
  /** As delivered by the local session. */
  readonly source: Message;
  /** As sent to the remote broker. */
  readonly message: Message;
}

export class SendQueue {
  /** In the order of the local session. */
  #entries: Entry[] = [];
  /** The entries before this index need not be considered for sending. */
  #sendIndex = 0;
  readonly #inFlight = new Map<Entry, 'pipelined' | 'alone' | 'probe'>();
  /** Entries of earlier connections that have not been delivered again yet, by local packet identifier. */
  readonly #histories = new Map<number, History>();
  #bytes = 0;
  #qos0Count = 0;
  #erraticMessagesLeft = 0;

  get isFull(): boolean {
    return this.#bytes >= BYTES_MAX && this.#entries.length > 1;
  }

  get isFullOfQos0(): boolean {
    return this.#qos0Count >= QOS_0_COUNT_MAX;
  }

  get oldest(): Entry | undefined {
    return this.#entries[0];
  }

  get oldestInFlight(): Entry | undefined {
    return this.#inFlight.keys().next().value;
  }

  /** Whether messages of earlier connections are still waiting to be resent singly. */
  get hasSuspects(): boolean {
    return [...this.#histories.values(), ...this.#entries].some(({ isSuspect }) => isSuspect);
  }

  /** @param isDuplicate the local session has delivered this packet identifier before. */
  add(source: Message, message: Message, isDuplicate: boolean): void {
    const { topic, payload, packetId } = source;
    const known = this.#histories.get(packetId);
    // The session resends in order, before any new message.
    if (isDuplicate) this.#histories.delete(packetId);
    else if (source.qos > 0 && this.#histories.size > 0) this.#histories.clear();
    const isSame = isDuplicate && known?.topic === topic && known.payloadBytes === payload.length;
    this.#entries.push({ ...(isSame ? known : newHistory(source)), source, message });
    this.#bytes += payload.length;
    if (source.qos === 0) this.#qos0Count++;
  }

  /** Removes and returns the oldest message if it has been accepted or skipped. */
  takeFinished(): Entry | undefined {
    const { oldest } = this;
    if (oldest === undefined || !(oldest.isAccepted || oldest.isSkipped)) return undefined;
    this.#entries.shift();
    this.#sendIndex = Math.max(0, this.#sendIndex - 1);
    this.#bytes -= oldest.payloadBytes;
    if (oldest.source.qos === 0) this.#qos0Count--;
    return oldest;
  }

  /** Returns the message to send now, if any. Call {@link takeFinished} first. */
  next(window: number): Entry | undefined {
    const { oldest } = this;
    if (oldest === undefined || this.#inFlight.size >= window) return undefined;
    if (oldest.isSuspect) {
      if (this.#inFlight.size > 0) return undefined;
      return (oldest.step === 'probe' && this.#chooseProbe(oldest)) || oldest;
    }
    let entry = this.#entries[this.#sendIndex];
    while (entry !== undefined && (entry.isAccepted || entry.isSkipped || this.#inFlight.has(entry)))
      entry = this.#entries[++this.#sendIndex];
    return entry?.isSuspect ? undefined : entry;
  }

  onSent(entry: Entry): void {
    const oldest = this.oldest!;
    this.#inFlight.set(entry, !oldest.isSuspect ? 'pipelined' : entry === oldest ? 'alone' : 'probe');
  }

  onAccepted(entry: Entry): void {
    const role = this.#land(entry);
    if (entry.failures + entry.probeFailures > 0) this.#erraticMessagesLeft = ERRATIC_MESSAGE_COUNT;
    else if (this.#erraticMessagesLeft > 0) this.#erraticMessagesLeft--;
    entry.isAccepted = true;
    if (role === 'probe') this.oldest!.step = 'confirm';
    else if (role === 'alone') this.#restoreOrder(entry);
  }

  /** The message is invalid for this broker, whatever its state. */
  skip(entry: Entry): void {
    if (this.#land(entry) === 'probe') this.oldest!.step = 'send';
    entry.isSkipped = !entry.isAccepted;
  }

  /** Records a failure that may pass. Returns true if the message is now skipped. */
  onFailed(entry: Entry, kind: FailureKind = 'unknown'): boolean {
    const role = this.#land(entry);
    entry.isSuspect = true;
    if (kind === 'quota') this.#erraticMessagesLeft = ERRATIC_MESSAGE_COUNT;
    if (role === 'probe') {
      entry.probeFailures++;
      Object.assign(this.oldest!, { step: 'send', confirmations: 0 });
    } else if (role === 'alone' && kind === 'outage') {
      Object.assign(entry, { step: 'send', confirmations: 0, failures: entry.failures + 1 });
    } else if (role === 'alone') {
      const isConfirmation = entry.step === 'confirm';
      entry.failures++;
      if (isConfirmation) entry.confirmations++;
      entry.step = !isConfirmation && entry.failures >= FAILURES_BEFORE_PROBE ? 'probe' : 'send';
      entry.isSkipped =
        entry.confirmations >= CONFIRMATIONS_TO_SKIP[this.#erraticMessagesLeft > 0 ? 'erratic' : 'steady'];
    }
    return entry.isSkipped;
  }

  /** The QoS 1 messages that are waiting for PUBACK. */
  unacknowledged(): Entry[] {
    return [...this.#inFlight.keys()].filter(({ message }) => message.qos > 0);
  }

  isInFlight(entry: Entry): boolean {
    return this.#inFlight.has(entry);
  }

  isAlone(entry: Entry): boolean {
    return (this.#inFlight.get(entry) ?? 'pipelined') !== 'pipelined';
  }

  /** Empties the queue at the end of a connection. */
  suspend(): void {
    for (const { source, message: _, ...history } of this.#entries) {
      // An accepted probe says nothing about the next connection.
      if (history.step === 'confirm') history.step = 'send';
      if (source.qos > 0) this.#histories.set(source.packetId, history);
    }
    this.#entries = [];
    this.#inFlight.clear();
    this.#sendIndex = this.#bytes = this.#qos0Count = 0;
  }

  #land(entry: Entry) {
    const role = this.#inFlight.get(entry);
    this.#inFlight.delete(entry);
    return role;
  }

  /** Brokers refuse by topic or size, so the best probe differs in both. An accepted message is repeated only if needed. */
  #chooseProbe(suspect: Entry): Entry | undefined {
    const cost = (entry: Entry) =>
      8 * entry.probeFailures +
      4 * Number(entry.topic === suspect.topic) +
      2 * Number(entry.payloadBytes >= suspect.payloadBytes) +
      Number(entry.isAccepted);
    let best: Entry | undefined;
    for (const entry of this.#entries) {
      if (entry === suspect || entry.isSkipped || entry.message.qos === 0) continue;
      if (best === undefined || cost(entry) < cost(best)) best = entry;
    }
    return best;
  }

  /** Later messages of the topic that have overtaken this one are sent again, so that the newest arrives last. */
  #restoreOrder({ topic }: Entry): void {
    for (const later of [...this.#entries.slice(1), ...this.#histories.values()])
      if (later.topic === topic) later.isAccepted = false;
    this.#sendIndex = 0;
  }
}

function newHistory({ topic, payload }: Message): History {
  return {
    topic,
    payloadBytes: payload.length,
    isSuspect: false,
    isAccepted: false,
    isSkipped: false,
    failures: 0,
    confirmations: 0,
    step: 'send',
    probeFailures: 0,
  };
}
