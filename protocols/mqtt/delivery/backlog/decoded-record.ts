// A record that has been decoded into a message, and can be sent to a session.

import { ageMs } from '../../../../storage/base/wall-time.ts';
import type { Clock, Partition } from '../../../port/index.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { StampedPosition } from '../../sessions/state-records/stamped-position.ts';
import type { Delivery } from '../../sessions/subscriptions/deliveries.ts';
import type { LogSource, Origin } from '../../sessions/subscriptions/log-source.ts';
import type { MessageView } from '../../wire/records/message-view.ts';
import { isForOthers } from './readable-filters.ts';
import { applyNoLocal, type Verdict } from './rule.ts';

export abstract class DecodedRecord implements Origin, StampedPosition {
  readonly message: MessageView;
  isReplay = false;
  /** It arrived while its subscriber was offline. */
  wasOffline = false;
  /** The time at which reading began or last resumed. */
  nowMs = 0;
  /** Set once the record has been matched. */
  logSource: LogSource | undefined;
  abstract readonly offset: number;
  /** The arrival stamp; 0 if the record has none. */
  abstract readonly stamp: number;
  protected readonly clock: Clock;

  constructor(message: MessageView, clock: Clock) {
    this.message = message;
    this.clock = clock;
  }

  get source(): Partition {
    return this.logSource!.partition;
  }

  get topicId(): string {
    return this.source.topicId;
  }

  get partition(): number {
    return this.source.partition;
  }

  get sourceOffset(): number {
    return this.offset;
  }

  ageMs(stampMs: number): number {
    return ageMs(this.clock, stampMs);
  }

  /** Sends or drops the decoded message. Returns false if the session is blocked and the record must be retried. */
  settle(session: Session, delivery: Delivery<Session>, verdict: Verdict): boolean {
    const message = this.message;
    const isDue = verdict === 'send' || (verdict === 'offline' && session.commands?.keepsOffline(this));
    if (!isDue) return verdict === 'own' || this.drop(session, verdict);
    if (session.retained?.admits(this.logSource!, this.offset, message.topicName) === false) return false;
    return session.commands?.offer(this, delivery) ?? this.send(session, delivery, this);
  }

  /** Like {@link settle}, for a message that is due. */
  send(session: Session, delivery: Delivery<Session>, origin: Origin): boolean {
    if (session.version === 5) this.buildProperties();
    const wanted = applyNoLocal(session, delivery, this.message);
    return wanted === null || session.deliver(this.message, wanted, origin);
  }

  /** Like {@link settle}, for a message that is given up. */
  drop(session: Session, reason: Exclude<Verdict, 'send' | 'own'> | 'unsubscribed' | 'replaced'): boolean {
    if (reason === 'not-authorized' && session.holdsDenied()) return false;
    // Without an origin, the messages of other devices do not displace the session's recent outcomes.
    const isForeign =
      reason === 'not-authorized' && isForOthers(session, this.message.topicName, this.source.topic);
    if (!session.drop(reason, this.message, isForeign ? undefined : this)) return false;
    session.noteSkipped(this.logSource!);
    return true;
  }

  /** Makes the message's MQTT 5 properties valid. */
  abstract buildProperties(): void;
}
