// Every intended difference between the hub and Mosquitto. properties.ts allows no other.
import type { Arrival } from './play.ts';
import type { Message, WakeUp } from './script.ts';

/** One topic in one wake-up. */
export interface TopicView {
  readonly isAdded: boolean;
  /** The script publishes without waiting for the retained messages of a SUBSCRIBE. */
  readonly isHasty: boolean;
  /** The number of the first message after the wake-up's CONNECT. */
  readonly begin: number;
  /** The topic's messages up to the end of the wake-up. */
  readonly published: readonly Message[];
  /** The wake-up's subscriptions that match the topic. */
  readonly subscriptions: WakeUp['subscriptions'];
  readonly hub: readonly Arrival[];
  readonly mosquitto: readonly Arrival[];
  /** The messages that the hub delivered in earlier wake-ups. */
  readonly earlier: ReadonlySet<number>;
}

/**
 * A command at QoS 1 or 2 waits until an added device subscribes to it, also through a clean start and for a
 * subscription at QoS 0. That is the purpose of `mqtt.keep_commands`. A retained one waits at any QoS.
 */
export function waitsByItself(message: Message, view: TopicView): boolean {
  return (message.qos > 0 || message.kind === 'retained') && precedesSubscription(message, view);
}

/** A command at QoS 0 is dropped only while the device is offline. One that arrives after CONNECT may wait for its SUBSCRIBE. */
export function waitsWithinConnection(message: Message, view: TopicView): boolean {
  return message.number >= view.begin && precedesSubscription(message, view);
}

/** The newest command that is not retained waits behind a waiting one on its topic. Otherwise the older one would prevail. */
export function waitsBehindAnother(message: Message, view: TopicView): boolean {
  const waiting = view.published.filter((each) => each.number < view.begin && !isWithdrawn(each, view));
  const isAhead = ({ message: older }: Arrival) =>
    older.number < message.number && !view.earlier.has(older.number) && waitsByItself(older, view);
  return (
    waiting.findLast(({ kind }) => kind === 'plain')?.number === message.number && view.hub.some(isAhead)
  );
}

/**
 * A retained command that is replaced or cleared before the device subscribes does not wait, because Mosquitto
 * delivers only the current value. The empty message that clears it is no command. Neither counts as a topic's newest.
 */
export function isWithdrawn(message: Message, view: TopicView): boolean {
  if (message.kind === 'plain' || !precedesSubscription(message, view)) return false;
  const latest = view.published.findLast((each) => each.kind !== 'plain' && precedesSubscription(each, view));
  return message.kind === 'clear' || message.number < latest.number;
}

/**
 * A resumed session gets its queue before its first SUBACK, because the device need not subscribe again. If it does, it
 * gets the retained message too [MQTT-3.8.4-3], which can be older. It then ends on the same value as with Mosquitto.
 */
export function followsResumedQueue({ retain }: Arrival, { subscriptions }: TopicView): boolean {
  return retain && subscriptions[0].isResumed;
}

/**
 * For the same reason, a retained command arrives from that queue and again for the SUBSCRIBE. Mosquitto does that at
 * QoS 1 and 2, and the hub also at QoS 0. Some firmware discards the copy that precedes its SUBACK.
 */
export function isQueuedCopyAtQos0({ retain, message }: Arrival, { subscriptions }: TopicView): boolean {
  return !retain && subscriptions.some(({ isResumed, qos }) => isResumed && Math.min(qos, message.qos) === 0);
}

/** A further SUBSCRIBE does not repeat a retained message after a newer command that waited, or the value would go back. */
export function isOutdated({ number }: Message, view: TopicView): boolean {
  return view.hub.some(({ message }) => message.number > number && precedesSubscription(message, view));
}

/**
 * The hub reads a subscription's retained messages after its SUBACK, and omits one that is cleared before its turn. The
 * client gets the empty message instead, so it ends as with Mosquitto, and does not act on a withdrawn value.
 */
export function isClearedMeanwhile({ message: { number }, retain }: Arrival, view: TopicView): boolean {
  const isLaterClear = ({ message }: Arrival) => message.kind === 'clear' && message.number > number;
  return view.isHasty && retain && view.hub.some(isLaterClear);
}

/** Overlapping subscriptions get one copy [MQTT-3.3.4-2]. In MQTT 5, Mosquitto sends one for each. */
export function withoutOverlapCopies(arrivals: readonly Arrival[]): Arrival[] {
  return arrivals.filter(
    ({ retain }, index) => retain || index === arrivals.findIndex((each) => !each.retain),
  );
}

/** That copy has the highest QoS of the subscriptions [MQTT-3.3.5-1]. Mosquitto may choose a lower one. */
export function mayDifferInQos({ subscriptions }: TopicView): boolean {
  return new Set(subscriptions.map(({ qos }) => qos)).size > 1;
}

function precedesSubscription({ number }: Message, { isAdded, subscriptions }: TopicView): boolean {
  return isAdded && subscriptions.length > 0 && number < subscriptions[0].from;
}
