// Merges a device's waiting commands with the retained messages of its new subscriptions. A command that is the topic's
// retained message is sent once, as both. One that was replaced or cleared is not sent.
import { withDeadline } from '../../../../storage/base/timeout.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import type { Hub } from '../../../port/index.ts';
import type { DecodedRecord } from '../../delivery/backlog/decoded-record.ts';
import type { QueueOwner } from '../../delivery/backlog/matcher.ts';
import type { EarlyValue, EarlyValues } from '../../delivery/retained/early-values.ts';
import { earlyValuesOf } from '../../delivery/retained/retained-delivery.ts';
import type { RetainedEntry } from '../../delivery/retained/topic-index.ts';
import { unretainedOf } from '../../delivery/retained/unretained-commands.ts';
import type { Session } from '../../sessions/live/session.ts';
import {
  isSamePosition,
  precedes,
  type StampedPosition,
  stampedPositionOf,
} from '../../sessions/state-records/stamped-position.ts';
import { type Origin, positionOfOrigin } from '../../sessions/subscriptions/log-source.ts';
import type { CommandContext, LogHost } from './context.ts';
import type { Command } from './rules.ts';

/** After this time, a retained index that is behind the logs is used as it is. */
const REFRESH_MS_MAX = 2000;

type EntryLookup = (topic: string) => RetainedEntry | undefined;

/** @param entryOf returns the topic's retained message. Omit it where MQTT delivers replaced values too */
export function commandOf(hub: Hub, record: DecodedRecord, entryOf?: EntryLookup): Command {
  const { topicName: topic, qos, remainingMs } = record.message;
  const expiry = remainingMs <= 0 ? 'passed' : Number.isFinite(remainingMs) ? 'pending' : 'none';
  const retention = retentionOf(hub, record, entryOf);
  // A spread with further properties is slow, and this runs twice for each waiting command.
  const { topicId, partition, offset, stamp } = record;
  return { topicId, partition, offset, stamp, topic, qos, expiry, retention };
}

/** Like {@link commandOf}, according to the retained index as it is now. */
export function currentCommandOf({ hub, retained }: LogHost, record: DecodedRecord): Command {
  return commandOf(hub, record, (topic) => retained.find(topic)?.entry);
}

function retentionOf(hub: Hub, record: DecodedRecord, entryOf?: EntryLookup): Command['retention'] {
  const { retain, payloadStart, payloadEnd, topicName } = record.message;
  if (!retain) return 'none';
  if (payloadStart === payloadEnd) return entryOf ? 'withdrawn' : 'current';
  if (unretainedOf(hub).includes(record, record.offset)) return 'none';
  const entry = entryOf?.(topicName);
  if (!entryOf || (entry && isSamePosition(record, stampedPositionOf(entry)))) return 'current';
  // An older value shows that the command was never retained.
  return entry === undefined || precedes(record, stampedPositionOf(entry)) ? 'withdrawn' : 'none';
}

/** Waits until the retained index has the acknowledged messages that match the subscriptions. */
export async function refreshRetained({ hub, retained }: LogHost, subscriber: QueueOwner): Promise<void> {
  const scope = mappingOf(hub).scopes.of(subscriber.subscriptions.keys());
  const refreshed = retained.prepareSubscription(scope) ?? retained.settled(scope);
  if (refreshed !== undefined) await withDeadline(hub.clock, REFRESH_MS_MAX, refreshed);
}

export class RetainedCommands {
  /** Set after a method has returned `wait` or false. `Lag.resume` follows. Never rejects. */
  pending: Promise<void> | undefined;
  readonly #session: Session;
  readonly #host: LogHost;
  #isRefreshed = false;
  /** The retained messages that the device has received, followed by a newer command. */
  #outdated: Map<string, StampedPosition> | undefined;

  constructor(context: CommandContext) {
    this.#session = context.session;
    this.#host = context.host;
  }

  get isIdle(): boolean {
    return this.pending === undefined && this.#outdated === undefined;
  }

  onSubscribed(): void {
    this.#isRefreshed = false;
  }

  /** Call when the device has finished subscribing. A later SUBSCRIBE gets every retained message again. */
  forgetOutdated(): void {
    this.#outdated = undefined;
  }

  isOutdated(topic: string, entry: Origin): boolean {
    const outdated = this.#outdated?.get(topic);
    return outdated !== undefined && isSamePosition(outdated, positionOfOrigin(entry));
  }

  /** Compares a retained command with the value that a new subscription gets, or else with the current one. */
  commandOf(record: DecodedRecord): Command | 'wait' {
    const { topicName: topic, retain } = record.message;
    if (!retain) return commandOf(this.#host.hub, record);
    const subscriptions = this.#loadSubscriptions();
    if (subscriptions === undefined) return 'wait';
    const first = subscriptions.find((each) => each.matches(topic));
    if (first !== undefined) return commandOf(this.#host.hub, record, () => first.entryOf(topic));
    if (this.#isRefreshed) return currentCommandOf(this.#host, record);
    this.#isRefreshed = true;
    this.#run(refreshRetained(this.#host, this.#session));
    return 'wait';
  }

  /** The new subscription that has yet to receive this record as its retained message, preferably at this QoS. */
  subscriptionFor(record: DecodedRecord, qos: number): EarlyValues | undefined {
    if (!record.message.retain) return undefined;
    const topic = record.message.topicName;
    const due = earlyValuesOf(this.#session).filter((each) => {
      const value = each.matches(topic) && !each.isSent(topic) && each.valueOf(topic);
      return value && isSamePosition(value, record);
    });
    return due.find(({ request }) => request.qos === qos) ?? due[0];
  }

  /** Returns false while older retained messages are being sent. */
  admits(record: DecodedRecord): boolean {
    const subscriptions = this.#loadSubscriptions();
    if (subscriptions === undefined) return false;
    if (subscriptions.length === 0) return true;
    const command = { ...stampedPositionOf(record), topic: record.message.topicName };
    if (subscriptions.some((each) => each.nextBefore(command) !== undefined)) {
      this.#run(this.#sendBefore(command));
      return false;
    }
    const own = subscriptions.find((each) => each.isSent(command.topic))?.valueOf(command.topic);
    if (own !== undefined && precedes(own, command))
      this.#outdated = (this.#outdated ?? new Map()).set(own.topic, own);
    return true;
  }

  async #sendBefore(command: EarlyValue): Promise<void> {
    while (!this.#session.closed) {
      let oldest: readonly [EarlyValues, EarlyValue] | undefined;
      for (const subscription of earlyValuesOf(this.#session)) {
        const value = subscription.isLoaded ? subscription.nextBefore(command) : undefined;
        if (value && (oldest === undefined || precedes(value, oldest[1]))) oldest = [subscription, value];
      }
      if (oldest === undefined) return;
      await oldest[0].send(oldest[1].topic);
    }
  }

  /** Returns undefined while something is pending. */
  #loadSubscriptions(): readonly EarlyValues[] | undefined {
    if (this.pending !== undefined) return undefined;
    const subscriptions = earlyValuesOf(this.#session);
    const unloaded = subscriptions.find(({ isLoaded }) => !isLoaded);
    if (unloaded === undefined) return subscriptions;
    this.#run(unloaded.load());
    return undefined;
  }

  #run(work: Promise<void>): void {
    const session = this.#session;
    const { log } = this.#host.hub;
    this.pending = work
      .catch((error: unknown) => log.error('mqtt-retained-not-sent', { clientId: session.clientId, error }))
      .then(() => {
        this.pending = undefined;
        if (!session.closed) session.lag?.resume();
      });
  }
}
