// Decides which outbound message to send next, and when to give one up. It does no I/O.
//
// Many brokers refuse a message by disconnecting or by ignoring it, which looks like an outage. So after a connection
// that acknowledged nothing, its messages are resent one at a time. If the oldest keeps failing, a later message is sent
// as a probe. The oldest is skipped only after this sequence, which an outage cannot produce:
//
//   fails, fails, probe accepted, fails, fails, probe accepted, fails
//
// A flapping link or a shared quota fails at random, and produces that sequence for about one message in a hundred.
// After any sign of random failure, the sequence must therefore be four times as long.
// A message that does not fit between two cuts of the link would produce it too, so a cut starts no probe.
//
// A denial in PUBACK may come from a missing rule that affects every message. A denied message is therefore held while
// later ones are sent, and is skipped only after this sequence:
//
//   denied, another message accepted, denied
import type { Message } from './message.ts';

const FAILURES_BEFORE_PROBE = 2;
const CUTS_BEFORE_HELD = 3;
const CONFIRMATIONS_TO_SKIP = { steady: 2, erratic: 8 } as const;
/** After a sign of random failure, the broker counts as erratic until it has accepted this many messages. */
const ERRATIC_MESSAGE_COUNT = 1000;
/** Bounds the queue while it reads ahead for a probe. The local session's Receive Maximum usually applies first. */
const BYTES_MAX = 32 * 1024 * 1024;
const QOS_0_COUNT_MAX = 1024;
/** After this many suspects in a row have been accepted, each further one clears twice as many as the last. */
const ACCEPTED_SUSPECTS_MIN = 4;

/** The delivery history of a message. It is kept across connections, because the local session redelivers the message. */
interface History {
  readonly topic: string;
  readonly payloadBytes: number;
  /** Increases along the queue. Infinity until the local session has delivered the message on this connection. */
  readonly sequence: number;
  /** It or a later message has been sent, so it may have been overtaken. */
  wasSent: boolean;
  /** It was sent on an earlier connection. */
  wasInterrupted: boolean;
  /** `recheck`: the broker has accepted another message since it denied this one. */
  denial: 'held' | 'recheck' | undefined;
  denials: number;
  /** The sequence of the first message that was added after this one was last sent. */
  sentBefore: number;
  /** It was in flight at a failure, so it is sent alone. */
  isSuspect: boolean;
  /** The broker accepted it. It leaves the queue after all earlier messages. */
  isAccepted: boolean;
  isSkipped: boolean;
  /** Failures when sent alone as the oldest message. */
  failures: number;
  /** Those of the failures that were cuts. */
  cuts: number;
  /** The failures that directly followed an accepted probe, since the last failed probe. */
  confirmations: number;
  /** As the oldest message, the next step of its trial. */
  step: 'send' | 'probe' | 'confirm';
  probeFailures: number;
}

/**
 * `outage`: the broker reported its own state, which says nothing about the message.
 * `cut`: the connection ended while the message may still have been on its way.
 */
export type FailureKind = 'outage' | 'cut' | 'quota' | 'unknown';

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
  readonly #inFlight = new Map<Entry, 'pipelined' | 'alone' | 'probe' | 'held' | 'recheck'>();
  /** Entries of earlier connections that have not been delivered again yet, by local packet identifier. */
  readonly #histories = new Map<number, History>();
  /** The accepted entries and histories by topic, so that a resend need not search the queue. */
  readonly #accepted = new Map<string, Set<History>>();
  #nextSequence = 0;
  #bytes = 0;
  #qos0Count = 0;
  #erraticMessagesLeft = 0;
  #acceptedSuspects = 0;
  /** The broker has answered a message on this connection. */
  #hasAcknowledged = false;
  /** The entries with a denial. */
  readonly #denied = new Set<Entry>();
  #heldRetries = 0;
  /** An accepted QoS 2 message. It leaves the queue at once, because the broker reserves room for it until PUBREL. */
  #received: Entry | undefined;

  get isFull(): boolean {
    return this.#bytes >= BYTES_MAX && this.#entries.length > 1;
  }

  get isFullOfQos0(): boolean {
    return this.#qos0Count >= QOS_0_COUNT_MAX;
  }

  /** The oldest message that the broker has neither accepted nor denied. */
  get oldest(): Entry | undefined {
    return this.#entries.find(isOpen);
  }

  get hasDenied(): boolean {
    return this.#denied.size > 0;
  }

  /** The retries of held messages since the broker last accepted a message. */
  get heldRetries(): number {
    return this.#heldRetries;
  }

  /** 0 until a retry has been denied too, because the next message usually decides before that. */
  get heldCount(): number {
    return (this.#heldRetries === 0 ? 0 : this.#denied.size) + Number(this.cuts >= CUTS_BEFORE_HELD);
  }

  /** How often the upload of the oldest message has been cut. */
  get cuts(): number {
    return this.#all().find(isOpen)?.cuts ?? 0;
  }

  /** Whether messages of earlier connections are still in the queue. */
  get hasInterrupted(): boolean {
    const isInterrupted = ({ wasInterrupted }: History) => wasInterrupted;
    return this.#entries.some(isInterrupted) || [...this.#histories.values()].some(isInterrupted);
  }

  get oldestInFlight(): Entry | undefined {
    return this.#inFlight.keys().next().value;
  }

  /** Whether messages of earlier connections are still waiting to be resent singly. */
  get hasSuspects(): boolean {
    return this.#all().some((entry) => entry.isSuspect && isOpen(entry));
  }

  /** @param isDuplicate the local session has delivered this packet identifier before. */
  add(source: Message, message: Message, isDuplicate: boolean): void {
    const { topic, payload, packetId } = source;
    const known = this.#histories.get(packetId);
    // The session resends in order, before any new message.
    if (isDuplicate) this.#histories.delete(packetId);
    else if (source.qos > 0 && this.#histories.size > 0) this.#histories.clear();
    const isSame = isDuplicate && known?.topic === topic && known.payloadBytes === payload.length;
    const entry = {
      ...(isSame ? known : newHistory(source)),
      source,
      message,
      sequence: this.#nextSequence++,
    };
    if (entry.isAccepted) this.#indexAccepted(entry);
    this.#entries.push(entry);
    if (entry.denial !== undefined) this.#denied.add(entry);
    this.#bytes += payload.length;
    if (source.qos === 0) this.#qos0Count++;
  }

  /** Removes and returns the first message if it has been accepted or skipped. QoS 0 does not wait for held messages. */
  takeFinished(): Entry | undefined {
    const isBlocked = this.#qos0Count > 0 && this.#entries[0]?.denial !== undefined;
    let index = isBlocked ? this.#entries.findIndex(({ source }) => source.qos === 0) : 0;
    if (this.#received !== undefined) index = this.#entries.indexOf(this.#received);
    this.#received = undefined;
    const entry = this.#entries[index];
    if (entry === undefined || !(entry.isAccepted || entry.isSkipped)) return undefined;
    if (index === 0) this.#entries.shift();
    else this.#entries.splice(index, 1);
    this.#sendIndex = Math.max(0, this.#sendIndex - 1);
    this.#unindexAccepted(entry);
    this.#bytes -= entry.payloadBytes;
    if (entry.source.qos === 0) this.#qos0Count--;
    return entry;
  }

  /** Returns the message to send now, if any. Call {@link takeFinished} first. */
  next(window: number): Entry | undefined {
    if (this.#inFlight.size >= window) return undefined;
    if (this.#denied.size === 0) return this.#nextOpen();
    // A denied message travels without others, so that `#restoreOrder` finds no later one in flight.
    const role = this.#inFlight.values().next().value;
    if (role === 'held') return undefined;
    const rechecks = this.#entries.filter(({ denial }) => denial === 'recheck');
    if (rechecks.length === 0) {
      const open = this.#nextOpen();
      const earlier = open && this.#heldAhead(open);
      if (open !== undefined && earlier === undefined) return open;
      return role === undefined ? (earlier ?? this.#chooseHeld()) : undefined;
    }
    return (role ?? 'recheck') === 'recheck'
      ? rechecks.find((entry) => !this.#inFlight.has(entry))
      : undefined;
  }

  /** A QoS 2 message cannot be sent again to restore the order, so a held message of its topic is retried first. */
  #heldAhead({ topic, sequence, message }: Entry): Entry | undefined {
    if (message.qos < 2) return undefined;
    const first = this.#entries.find((entry) => entry.denial === 'held' && entry.topic === topic);
    return first !== undefined && first.sentBefore <= sequence ? first : undefined;
  }

  #nextOpen(): Entry | undefined {
    const { oldest } = this;
    if (oldest?.isSuspect) {
      if (this.#inFlight.size > 0) return undefined;
      return (oldest.step === 'probe' && this.#chooseProbe(oldest)) || oldest;
    }
    let entry = this.#entries[this.#sendIndex];
    while (entry !== undefined && (!isOpen(entry) || this.#inFlight.has(entry)))
      entry = this.#entries[++this.#sendIndex];
    return entry?.isSuspect ? undefined : entry;
  }

  onSent(entry: Entry): void {
    const { oldest } = this;
    const role = entry.denial ?? (!oldest?.isSuspect ? 'pipelined' : entry === oldest ? 'alone' : 'probe');
    this.#inFlight.set(entry, role);
    if (role === 'pipelined' && entry.wasSent) this.#restoreOrder(entry);
    entry.wasSent = true;
    entry.sentBefore = this.#nextSequence;
    if (role === 'probe')
      for (const earlier of this.#entries.slice(0, this.#entries.indexOf(entry))) earlier.wasSent = true;
  }

  onAccepted(entry: Entry): void {
    const role = this.#land(entry);
    if (entry.failures + entry.probeFailures > 0) this.#erraticMessagesLeft = ERRATIC_MESSAGE_COUNT;
    else if (this.#erraticMessagesLeft > 0) this.#erraticMessagesLeft--;
    entry.isAccepted = true;
    if (entry.message.qos === 2) this.#received = entry;
    this.#indexAccepted(entry);
    if (role === 'probe') this.oldest!.step = 'confirm';
    if (role !== 'pipelined') this.#restoreOrder(entry);
    if (role === 'alone') this.#clearSuspects();
    // A QoS 0 message counts as accepted once it is written, which says nothing about the broker.
    if (entry.message.qos === 0) return;
    this.#hasAcknowledged = true;
    this.#heldRetries = 0;
    for (const denied of this.#denied) denied.denial = 'recheck';
  }

  /** Records a refusal that the broker's configuration may cause. Returns true if the message is now skipped. */
  onDenied(entry: Entry): boolean {
    const role = this.#land(entry);
    this.#hasAcknowledged = true;
    if (role === 'probe') this.oldest!.step = 'send';
    if (role === 'held') this.#heldRetries++;
    if (entry.isAccepted) return false;
    entry.isSkipped = role === 'recheck';
    if (entry.isSkipped) return true;
    const isOvertaken = this.#after(entry).some(({ isAccepted, message }) => isAccepted && message.qos > 0);
    entry.denial = isOvertaken ? 'recheck' : 'held';
    entry.denials++;
    this.#denied.add(entry);
    return false;
  }

  /** Whether the end of the connection says nothing about this message in flight, so that it is simply sent again. */
  isBystander(entry: Entry): boolean {
    return this.#hasAcknowledged && !this.isAlone(entry);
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
    this.#acceptedSuspects = this.#sendIndex = 0;
    if (kind === 'quota') this.#erraticMessagesLeft = ERRATIC_MESSAGE_COUNT;
    if (role === 'probe') {
      entry.probeFailures++;
      Object.assign(this.oldest!, { step: 'send', confirmations: 0 });
    } else if (role === 'alone' && (kind === 'outage' || kind === 'cut')) {
      if (kind === 'cut') entry.cuts++;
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

  /** The messages that are waiting for PUBACK or PUBREC. */
  unacknowledged(): Entry[] {
    return [...this.#inFlight.keys()].filter(({ message }) => message.qos > 0);
  }

  isInFlight(entry: Entry): boolean {
    return this.#inFlight.has(entry);
  }

  isAlone(entry: Entry): boolean {
    const role = this.#inFlight.get(entry);
    return role === 'alone' || role === 'probe';
  }

  /** Empties the queue at the end of a connection. Returns the number of QoS 0 messages that are lost. */
  suspend(): number {
    const lost = this.#entries.filter((entry) => entry.source.qos === 0 && isOpen(entry));
    for (const { source, message: _, ...history } of this.#entries) {
      history.wasInterrupted = history.wasSent;
      // An accepted probe says nothing about the next connection.
      if (history.step === 'confirm') history.step = 'send';
      if (source.qos > 0)
        this.#histories.set(source.packetId, { ...history, sequence: Number.POSITIVE_INFINITY });
    }
    this.#accepted.clear();
    for (const history of this.#histories.values()) if (history.isAccepted) this.#indexAccepted(history);
    this.#entries = [];
    this.#inFlight.clear();
    this.#denied.clear();
    this.#hasAcknowledged = false;
    this.#sendIndex = this.#bytes = this.#qos0Count = 0;
    return lost.length;
  }

  #land(entry: Entry) {
    const role = this.#inFlight.get(entry);
    this.#inFlight.delete(entry);
    if (this.#denied.delete(entry)) entry.denial = undefined;
    return role;
  }

  #all(): History[] {
    return [...this.#entries, ...this.#histories.values()];
  }

  #after(entry: Entry): Entry[] {
    return this.#entries.slice(this.#entries.indexOf(entry) + 1);
  }

  /** Sending a whole window singly would take a minute on a link with a round trip of 600 ms. */
  #clearSuspects(): void {
    const doublings = ++this.#acceptedSuspects - ACCEPTED_SUSPECTS_MIN;
    if (doublings < 0) return;
    const suspects = this.#entries.filter((entry) => entry.isSuspect && isOpen(entry));
    for (const entry of suspects.slice(0, ACCEPTED_SUSPECTS_MIN * 2 ** doublings)) entry.isSuspect = false;
  }

  /** The topics take turns, because a new rule may allow only some of them. */
  #chooseHeld(): Entry | undefined {
    const firstByTopic = new Map<string, Entry>();
    for (const entry of this.#entries)
      if (entry.denial === 'held' && !firstByTopic.has(entry.topic)) firstByTopic.set(entry.topic, entry);
    return [...firstByTopic.values()].sort((left, right) => left.denials - right.denials)[0];
  }

  /** Brokers refuse by topic or size, so the best probe differs in both. An accepted message is repeated only if needed. */
  #chooseProbe(suspect: Entry): Entry | undefined {
    const cost = (entry: Entry) =>
      8 * entry.probeFailures +
      4 * Number(entry.topic === suspect.topic) +
      2 * Number(entry.payloadBytes >= suspect.payloadBytes) +
      Number(entry.isAccepted);
    let best: Entry | undefined;
    for (const entry of this.#after(suspect)) {
      if (entry.isSkipped || entry.denial !== undefined || entry.message.qos === 0) continue;
      if (best === undefined || cost(entry) < cost(best)) best = entry;
    }
    return best;
  }

  /** Later messages of the topic that have overtaken this one are sent again, so that the newest arrives last. */
  #restoreOrder(entry: Entry): void {
    for (const accepted of this.#accepted.get(entry.topic) ?? []) {
      if (accepted.sequence <= entry.sequence) continue;
      accepted.isAccepted = false;
      this.#unindexAccepted(accepted);
      this.#sendIndex = 0;
    }
  }

  #indexAccepted(history: History): void {
    this.#accepted.set(history.topic, (this.#accepted.get(history.topic) ?? new Set()).add(history));
  }

  #unindexAccepted(history: History): void {
    const ofTopic = this.#accepted.get(history.topic);
    if (ofTopic?.delete(history) && ofTopic.size === 0) this.#accepted.delete(history.topic);
  }
}

function isOpen({ isAccepted, isSkipped, denial }: History): boolean {
  return !isAccepted && !isSkipped && denial === undefined;
}

function newHistory({ topic, payload }: Message): Omit<History, 'sequence'> {
  return {
    topic,
    payloadBytes: payload.length,
    wasSent: false,
    wasInterrupted: false,
    denial: undefined,
    denials: 0,
    sentBefore: 0,
    isSuspect: false,
    isAccepted: false,
    isSkipped: false,
    failures: 0,
    cuts: 0,
    confirmations: 0,
    step: 'send',
    probeFailures: 0,
  };
}
