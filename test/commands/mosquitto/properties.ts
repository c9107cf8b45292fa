// The properties that the hub's deliveries must have, given Mosquitto's.
import {
  followsResumedQueue,
  isClearedMeanwhile,
  isOutdated,
  isQueuedCopyAtQos0,
  isWithdrawn,
  mayDifferInQos,
  type TopicView,
  waitsBehindAnother,
  waitsByItself,
  waitsWithinConnection,
  withoutOverlapCopies,
} from './differences.ts';
import type { Arrival, Transcript } from './play.ts';
import { type Message, messagesOf, type Script, subscriptionsTo, type WakeUp, wakeUpsOf } from './script.ts';

export const FAULTS = {
  // The hub delivers what Mosquitto delivers, and no more often. An extra message is a command that waited.
  missing: 'Mosquitto delivers a message, and the hub does not',
  repeated: 'The hub delivers a message more often than Mosquitto',
  altered: 'A message has another QoS or retain flag than with Mosquitto',
  withdrawn: 'The hub delivers a retained command that was replaced or cleared',
  unexpected: 'The hub delivers an extra message that is no waiting command',
  stalled: 'The hub holds back a live command',
  session: "CONNACK's Session Present differs from Mosquitto's",
  // No value goes back.
  reordered: 'A message follows a newer one on its topic',
  stale: "The device gets extra commands, and does not end on the topic's newest",
  // Unwanted commands have no effect.
  disturbed: 'Removing the unwanted commands changes a wake-up',
  // A hub that kept no command would have all of the above.
  lost: 'A command does not wait for the device',
};

export interface Fault {
  readonly kind: keyof typeof FAULTS;
  /** Counts from 0. */
  readonly wakeUp: number;
  readonly message?: Message;
}

const WAYS_TO_WAIT = [waitsByItself, waitsWithinConnection, waitsBehindAnother];

type Finding = readonly [Fault['kind'], Message];

export function compareWithMosquitto(script: Script, hub: Transcript[], mosquitto: Transcript[]): Fault[] {
  const messages = messagesOf(script.steps);
  const topics = new Set(messages.map(({ topic }) => topic));
  const faults: Fault[] = [];
  const wakeUps = wakeUpsOf(script);
  for (const [index, wakeUp] of wakeUps.entries()) {
    if (hub[index].hasStalled) faults.push({ kind: 'stalled', wakeUp: index });
    // MQTT 3.1 has no such flag.
    if (script.version > 3 && hub[index].hasSession !== mosquitto[index].hasSession)
      faults.push({ kind: 'session', wakeUp: index });
    for (const topic of topics) {
      const onTopic = ({ arrivals }: Transcript) => arrivals.filter(({ message }) => message.topic === topic);
      const view: TopicView = {
        isAdded: script.isAdded,
        isHasty: script.isHasty,
        begin: wakeUp.begin,
        published: messages.filter((each) => each.topic === topic && each.number < wakeUp.end),
        subscriptions: subscriptionsTo(topic, wakeUp),
        hub: onTopic(hub[index]),
        mosquitto: onTopic(mosquitto[index]),
        earlier: new Set(numbersOf(hub.slice(0, index).flatMap(onTopic))),
      };
      const findings = [...checkCopies(view), ...checkOrder(view), ...checkWaiting(view, wakeUps[index - 1])];
      // One fault of each kind stands for a whole backlog.
      for (const [kind, message] of new Map(findings.reverse()))
        faults.push({ kind, wakeUp: index, message });
    }
  }
  return faults;
}

/** @param reduced the hub's transcripts of the same script without its unwanted commands */
export function compareWithReduced(hub: Transcript[], reduced: Transcript[]): Fault[] {
  // The retained messages of different topics have no order.
  const textOf = ({ arrivals, ...rest }: Transcript) =>
    JSON.stringify([
      rest,
      arrivals.toSorted((left, right) => left.message.topic.localeCompare(right.message.topic)),
    ]);
  const wakeUp = hub.findIndex((transcript, index) => textOf(transcript) !== textOf(reduced[index]));
  return wakeUp < 0 ? [] : [{ kind: 'disturbed', wakeUp }];
}

function* checkCopies(view: TopicView): Generator<Finding> {
  const [hub, mosquitto] = [byNumber(view.hub), byNumber(view.mosquitto)];
  for (const message of view.published) {
    const [copies = [], expected = []] = [hub.get(message.number), mosquitto.get(message.number)];
    const isExtra = (copy: Arrival) =>
      expected.length === 0 || (expected.every(({ retain }) => retain) && isQueuedCopyAtQos0(copy, view));
    const [extras, others] = [copies.filter(isExtra), copies.filter((copy) => !isExtra(copy))];
    const kind = faultOfExtras(extras, view) ?? faultOfCopies(others, expected, view);
    if (kind !== undefined) yield [kind, message];
  }
}

function faultOfExtras(extras: readonly Arrival[], view: TopicView): Fault['kind'] | undefined {
  if (extras.length === 0) return undefined;
  const [{ message, qos, retain }] = extras;
  if (extras.length > 1 || view.earlier.has(message.number)) return 'repeated';
  if (isWithdrawn(message, view)) return 'withdrawn';
  if (!WAYS_TO_WAIT.some((waits) => waits(message, view))) return 'unexpected';
  const hasGrantedQos = view.subscriptions.some((each) => qos === Math.min(each.qos, message.qos));
  return retain || !hasGrantedQos ? 'altered' : undefined;
}

function faultOfCopies(
  copies: readonly Arrival[],
  expected: readonly Arrival[],
  view: TopicView,
): Fault['kind'] | undefined {
  if (expected.length === 0) return undefined;
  const count = withoutOverlapCopies(expected).length;
  if (copies.length > count) return 'repeated';
  const dueCount = withoutOverlapCopies(expected).filter((each) => !isClearedMeanwhile(each, view)).length;
  if (copies.length < Math.min(dueCount, isOutdated(expected[0].message, view) ? 1 : count)) return 'missing';
  const isLikeMosquitto = ({ qos, retain }: Arrival) =>
    expected.some((each) => each.retain === retain && (each.qos === qos || mayDifferInQos(view)));
  return copies.every(isLikeMosquitto) ? undefined : 'altered';
}

function* checkOrder(view: TopicView): Generator<Finding> {
  const expected = new Set(numbersOf(view.mosquitto));
  const lateWithMosquitto = new Set(
    lateIndexes(view.mosquitto).map((index) => view.mosquitto[index].message.number),
  );
  const late = lateIndexes(view.hub);
  const excused = late.filter(
    (index) =>
      lateWithMosquitto.has(view.hub[index].message.number) || followsResumedQueue(view.hub[index], view),
  );
  for (const index of late) if (!excused.includes(index)) yield ['reordered', view.hub[index].message];

  const extras = view.hub.filter(({ message }) => !expected.has(message.number));
  if (extras.length === 0) return;
  if (extras[0].message.number < Math.max(...view.earlier)) yield ['reordered', extras[0].message];
  const newest = view.published.findLast((message) => !isWithdrawn(message, view));
  const last = view.hub.findLast((_, index) => !excused.includes(index));
  if (newest !== undefined && last.message.number < newest.number) yield ['stale', newest];
}

/** Checks the commands since the previous wake-up, unless that one gave up their topic. */
function* checkWaiting(view: TopicView, previous: WakeUp | undefined): Generator<Finding> {
  const arrived = new Set(numbersOf(view.hub));
  for (const message of view.published) {
    const { number, topic, kind } = message;
    if (arrived.has(number) || kind !== 'plain' || !waitsByItself(message, view)) continue;
    const isWanted =
      previous === undefined ||
      subscriptionsTo(topic, previous).length > 0 ||
      (previous.start === 'clean' && topic.startsWith('own'));
    if (isWanted && number >= (previous?.end ?? 0)) yield ['lost', message];
  }
}

/** Returns the indexes of the arrivals that follow a newer message. */
function lateIndexes(arrivals: readonly Arrival[]): number[] {
  let newest = 0;
  return numbersOf(arrivals).flatMap((number, index) => {
    newest = Math.max(newest, number);
    return number < newest ? [index] : [];
  });
}

function numbersOf(arrivals: readonly Arrival[]): number[] {
  return arrivals.map(({ message }) => message.number);
}

function byNumber(arrivals: readonly Arrival[]): Map<number, Arrival[]> {
  const groups = new Map<number, Arrival[]>();
  for (const arrival of arrivals)
    groups.set(arrival.message.number, [...(groups.get(arrival.message.number) ?? []), arrival]);
  return groups;
}
