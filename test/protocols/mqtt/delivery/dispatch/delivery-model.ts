// Reference model of delivery: matches every record against the subscriptions active when it was written. Time is a
// step counter, advanced by each publish, subscription and connection.
import { naiveMatches } from '../../sessions/subscriptions/naive-matcher.ts';

export type QoS = 0 | 1 | 2;

export interface ModelSubscription {
  readonly filter: string;
  readonly qos: QoS;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  readonly identifier: number;
  readonly from: number;
  /** The step of the UNSUBSCRIBE, or Infinity while subscribed. */
  to: number;
}

export interface ModelRecord {
  readonly step: number;
  readonly topic: string;
  readonly payload: string;
  readonly qos: QoS;
  readonly retain: boolean;
  readonly clientId: string;
}

/** One permitted delivery of a record. */
export interface Expected {
  readonly qos: QoS;
  readonly retain: boolean;
  readonly identifiers: readonly number[];
}

export class ModelClient {
  readonly clientId: string;
  readonly subscriptions: ModelSubscription[] = [];
  /** Step intervals during which the client was offline. */
  readonly absences: { readonly from: number; to: number }[] = [];

  constructor(clientId: string) {
    this.clientId = clientId;
  }

  #wasConnectedSince(step: number): boolean {
    return this.absences.every(({ to }) => to < step);
  }

  /**
   * Returns the permitted outcomes; `undefined` means not delivered. A subscription removed after the record was
   * written may or may not apply, because the record may already have been in flight.
   */
  expected(record: ModelRecord): readonly (Expected | undefined)[] {
    const matching = this.subscriptions.filter(
      ({ filter, from, to }) => from < record.step && record.step < to && naiveMatches(filter, record.topic),
    );
    const ends = [record.step, ...matching.map(({ to }) => to).filter((to) => to < Number.POSITIVE_INFINITY)];
    const outcomes = ends.map((step) =>
      this.#merged(
        record,
        matching.filter(({ to }) => to > step),
      ),
    );
    // Offline clients miss QoS 0 messages.
    const isLossy = outcomes.some((outcome) => outcome?.qos === 0) && !this.#wasConnectedSince(record.step);
    return isLossy ? [...outcomes, undefined] : outcomes;
  }

  #merged(record: ModelRecord, subscriptions: readonly ModelSubscription[]): Expected | undefined {
    const applicable = subscriptions.filter(({ noLocal }) => !(noLocal && record.clientId === this.clientId));
    if (applicable.length === 0) return undefined;
    const qos = Math.min(record.qos, Math.max(...applicable.map((subscription) => subscription.qos))) as QoS;
    const retain = record.retain && applicable.some(({ retainAsPublished }) => retainAsPublished);
    const identifiers = applicable.map(({ identifier }) => identifier).filter((identifier) => identifier > 0);
    return { qos, retain, identifiers: identifiers.sort((left, right) => left - right) };
  }
}
