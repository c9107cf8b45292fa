// The rule that decides whether a subscriber gets a message that matches its subscriptions. It changes nothing.

import type { CommandScope } from '../../sessions/live/command-listener.ts';
import type { Delivery } from '../../sessions/subscriptions/deliveries.ts';
import type { QoS } from '../../wire/packets/publish.ts';
import type { MessageView } from '../../wire/records/message-view.ts';

/** `own` is the subscriber's own publish under No Local, which is not a loss. The other refusals are drop reasons. */
export type Verdict = 'send' | 'own' | 'not-authorized' | 'offline' | 'expired' | 'queue-limit';

export interface Subscriber {
  readonly clientIdBytes: Buffer;
  /** Messages with a lower QoS are queued and delivered at this one. */
  readonly qosMin: 0 | 1;
  readonly commands?: CommandScope | undefined;
}

/** How a message has waited in the log. */
export interface Wait {
  /** It arrived while the subscriber was offline. */
  readonly wasOffline: boolean;
  readonly isTooOld: boolean;
  /** The queue's newer messages reach its count limit. */
  readonly isDisplaced: boolean;
}

type Message = Pick<MessageView, 'qos' | 'topicName' | 'remainingMs' | 'isFrom'>;

/** @param wait undefined for a live message */
export function verdictOf(
  subscriber: Subscriber,
  matched: Delivery<unknown>,
  message: Message,
  mayRead: boolean,
  wait?: Wait,
): Verdict {
  if (applyNoLocal(subscriber, matched, message) === null) return 'own';
  if (!mayRead) return 'not-authorized';
  if (message.remainingMs <= 0) return 'expired';
  if (wait === undefined) return 'send';
  const isQueued = isQueuedMessage(subscriber, matched, message);
  if (wait.wasOffline && !isQueued) return 'offline';
  return wait.isTooOld || (wait.isDisplaced && isQueued) ? 'queue-limit' : 'send';
}

/** Whether the message waits for a subscriber that is offline or slow. */
export function isQueuedMessage(
  subscriber: Subscriber,
  matched: Delivery<unknown>,
  message: Message,
): boolean {
  if (deliveredQos(subscriber, matched, message) > 0) return true;
  return message.qos > 0 && subscriber.commands?.includes(message) === true;
}

export function deliveredQos(subscriber: Subscriber, matched: Delivery<unknown>, message: Message): QoS {
  const grantedQos = applyNoLocal(subscriber, matched, message)?.qos ?? 0;
  return Math.min(Math.max(message.qos, subscriber.qosMin), grantedQos) as QoS;
}

/** Returns null if every matching subscription excludes the message [MQTT-3.8.3-3]. */
export function applyNoLocal<Target>(
  subscriber: Subscriber,
  matched: Delivery<Target>,
  message: Message,
): Delivery<Target> | null {
  const override = matched.noLocalOverride;
  return override !== undefined && message.isFrom(subscriber.clientIdBytes) ? override : matched;
}
