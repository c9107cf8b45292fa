// Judges what subscribers received, from the senders' own history. It imports nothing, and knows no offsets, partitions
// or stamps. All times come from one monotonic clock in the test process.

export interface Sent {
  /** Unique. */
  readonly payload: string;
  readonly topic: string;
  readonly qos: 0 | 1 | 2;
  readonly retain: boolean;
  /** The MQTT connection. Undefined for a Kafka record. */
  readonly connection?: string | undefined;
  readonly expires?: boolean;
  /** It has certainly expired by then, so no later connection may get it. */
  expiredAtMs?: number;
  /** An open transaction may hold it back. */
  readonly mayBeHeld?: boolean;
  readonly sentAtMs: number;
  /** Infinite at QoS 0. */
  acknowledgedAtMs: number;
  /** The first attempt may have been lost, or stored as well. */
  wasResent?: boolean;
  isAborted?: boolean;
}

export interface Receipt {
  readonly topic: string;
  readonly payload: string;
  readonly dup: boolean;
  readonly atMs: number;
  /** When the client began to open the connection. */
  readonly connectedAtMs?: number;
}

export interface Period {
  readonly fromMs: number;
  toMs: number;
}

export interface Outage extends Period {
  /** A crash can repeat QoS 1 messages. */
  readonly isCrash: boolean;
  /** Other nodes kept running, so their partitions could overtake the unavailable ones. */
  readonly isPartial: boolean;
}

export class History {
  readonly sent: Sent[] = [];
  readonly outages: Outage[] = [];
  /** A hub's metrics showed that it had stopped waiting for a partition. */
  readonly stalls: Period[] = [];
  /** The messages that were sent before this time have no order among themselves. */
  orderedFromMs = 0;

  /** The messages that every subscriber with these filters must get, but that are not among `received`. */
  missing(filters: readonly string[], received: readonly Receipt[]): string[] {
    const payloads = new Set(received.map(({ payload }) => payload));
    return this.#matching(filters)
      .filter(({ qos, expires, payload }) => qos > 0 && !expires && !payloads.has(payload))
      .map((message) => `missing: ${nameOf(message)}`);
  }

  violations(filters: readonly string[], received: readonly Receipt[]): string[] {
    const expected = new Map(this.#matching(filters).map((message) => [message.payload, message]));
    const firstAtMs = new Map<Sent, number>();
    const violations = this.missing(filters, received);
    for (const receipt of received) {
      const message = expected.get(receipt.payload);
      if (message?.topic !== receipt.topic) violations.push(`unexpected: ${nameOf(receipt)}`);
      else if ((receipt.connectedAtMs ?? 0) > (message.expiredAtMs ?? Number.POSITIVE_INFINITY))
        violations.push(`expired: ${nameOf(message)}`);
      else if (firstAtMs.has(message)) {
        if (!this.#mayRepeat(message, receipt)) violations.push(`repeated: ${nameOf(message)}`);
      } else {
        for (const [other, atMs] of firstAtMs) {
          if (!this.#precedes(message, other) || this.#mayOvertake(other, message, atMs)) continue;
          violations.push(
            `reversed: ${nameOf(other)} came before ${nameOf(message)}, at ${Math.round(atMs)} ms`,
          );
          break;
        }
        firstAtMs.set(message, receipt.atMs);
      }
    }
    return violations;
  }

  /** Checks retained messages or last values: each must be one of `candidates` that no other has to follow. */
  outdated(candidates: readonly Sent[], values: readonly Receipt[]): string[] {
    return values.flatMap((value) => {
      const rivals = candidates.filter(({ topic }) => topic === value.topic);
      const message = rivals.find(({ payload }) => payload === value.payload);
      if (message === undefined) return `unexpected: ${nameOf(value)}`;
      const later = rivals.find((other) => this.#precedes(message, other));
      return later === undefined ? [] : `outdated: ${nameOf(message)} instead of ${later.payload}`;
    });
  }

  /** The times of the faults, and of the messages that `violations` name. */
  explain(violations: readonly string[]): string {
    const words = new Set(violations.flatMap((text) => text.split(' ')));
    const { outages, stalls, sent } = this;
    return [{ outages }, { stalls }, ...sent.filter(({ payload }) => words.has(payload))]
      .map((entry) => JSON.stringify(entry))
      .join('\n');
  }

  #precedes(first: Sent, second: Sent): boolean {
    if (first.mayBeHeld || second.sentAtMs < this.orderedFromMs) return false;
    if (first.connection === undefined || first.connection !== second.connection)
      return first.acknowledgedAtMs < second.sentAtMs;
    return (first.wasResent ? first.acknowledgedAtMs : first.sentAtMs) < second.sentAtMs;
  }

  #mayRepeat({ qos, wasResent, sentAtMs }: Sent, { dup, atMs }: Receipt): boolean {
    const spansCrash = this.outages.some(
      ({ isCrash, fromMs, toMs }) => isCrash && sentAtMs < toMs && fromMs < atMs,
    );
    return qos === 1 && (dup || wasResent === true || spansCrash);
  }

  /** An unavailable partition can delay the delivery of `first`, or its append if `second` did not wait for that. */
  #mayOvertake(second: Sent, first: Sent, receivedAtMs: number): boolean {
    if (this.#isPartlyUnavailable(receivedAtMs, receivedAtMs)) return true;
    // A connection's acknowledgements keep their order, so the next one also covers QoS 0.
    const storedAtMs = Math.min(
      ...this.sent
        .filter(
          (each) =>
            each === first ||
            (each.connection && each.connection === first.connection && each.sentAtMs > first.sentAtMs),
        )
        .map(({ acknowledgedAtMs }) => acknowledgedAtMs),
    );
    return (
      first.topic !== second.topic &&
      second.sentAtMs < storedAtMs &&
      this.#isPartlyUnavailable(second.sentAtMs, storedAtMs)
    );
  }

  #isPartlyUnavailable(startMs: number, endMs: number): boolean {
    const periods = [...this.outages.filter(({ isPartial }) => isPartial), ...this.stalls];
    return periods.some(({ fromMs, toMs }) => fromMs <= endMs && startMs <= toMs);
  }

  #matching(filters: readonly string[]): Sent[] {
    const patterns = filters.map((filter) => filter.replaceAll('+', '[^/]*').replace('/#', '(/.*)?'));
    const pattern = new RegExp(`^(${patterns.join('|')})$`);
    return this.sent.filter(({ topic, isAborted }) => !isAborted && pattern.test(topic));
  }
}

function nameOf({ payload, topic }: Sent | Receipt): string {
  return `${payload} on ${topic}`;
}
