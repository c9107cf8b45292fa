// The steps of one device and its backend. Topics start with `own` or `all`, which a broker replaces with its prefixes.
import { matchesFilter } from '../../../protocols/mapping/topic-filter.ts';

export type Qos = 0 | 1 | 2;

export interface Subscription {
  readonly filter: string;
  readonly qos: Qos;
}

export interface Publish {
  readonly action: 'publish';
  readonly topic: string;
  readonly qos: Qos;
  /** A script clears each topic at most once, because an empty payload cannot carry its number. */
  readonly kind: 'plain' | 'retained' | 'clear';
  /** The first message's number, which is its payload. Numbers rise through a script. */
  readonly first: number;
  readonly count: number;
}

export interface Wake {
  readonly action: 'wake';
  /** `renewed` is a clean start of MQTT 5 whose session outlasts the connection. */
  readonly start: 'clean' | 'persistent' | 'renewed';
}

export interface Subscribe {
  readonly action: 'subscribe';
  readonly subscriptions: readonly Subscription[];
}

export type Step = Publish | Wake | Subscribe | { readonly action: 'sleep' };

export interface Script {
  readonly version: 3 | 4 | 5;
  /** Otherwise the client is an ordinary one, for which no command waits. */
  readonly isAdded: boolean;
  /** The steps of a wake-up do not wait for earlier deliveries, and SUBSCRIBEs do not wait for each other. */
  readonly isHasty: boolean;
  readonly asksForReceipts: boolean;
  readonly steps: readonly Step[];
}

export interface Message extends Pick<Publish, 'topic' | 'qos' | 'kind'> {
  readonly number: number;
}

export function messagesOf(steps: readonly Step[]): Message[] {
  return steps.flatMap((step) => {
    if (step.action !== 'publish') return [];
    const { topic, qos, kind, first, count } = step;
    return Array.from({ length: count }, (_, index) => ({ topic, qos, kind, number: first + index }));
  });
}

/** A wake-up as MQTT defines it. Its positions are the number of the next message. */
export interface WakeUp {
  readonly start: Wake['start'];
  readonly begin: number;
  readonly end: number;
  /** In order, beginning with those of a resumed session. */
  readonly subscriptions: readonly (Subscription & { readonly from: number; readonly isResumed: boolean })[];
}

export function wakeUpsOf({ steps }: Script): WakeUp[] {
  const wakeUps = [];
  let next = 0;
  for (const step of steps) {
    const latest = wakeUps.at(-1);
    if (step.action === 'publish') next = step.first + step.count;
    else if (step.action === 'sleep') latest.end = next;
    else if (step.action === 'subscribe')
      latest.subscriptions.push(
        ...step.subscriptions.map((each) => ({ ...each, from: next, isResumed: false })),
      );
    else {
      const kept =
        step.start === 'persistent' && latest?.start !== 'clean' ? (latest?.subscriptions ?? []) : [];
      const byFilter = new Map(kept.map((each) => [each.filter, { ...each, from: next, isResumed: true }]));
      wakeUps.push({ start: step.start, begin: next, end: next, subscriptions: [...byFilter.values()] });
    }
  }
  return wakeUps;
}

export function subscriptionsTo(topic: string, { subscriptions }: WakeUp): WakeUp['subscriptions'] {
  return subscriptions.filter(({ filter }) => matchesFilter(filter, topic));
}

/** Removes the commands to which the device never subscribes. */
export function withoutUnwanted(script: Script): Script {
  const wakeUps = wakeUpsOf(script);
  const isWanted = (topic: string) => wakeUps.some((wakeUp) => subscriptionsTo(topic, wakeUp).length > 0);
  return {
    ...script,
    steps: script.steps.filter((step) => step.action !== 'publish' || isWanted(step.topic)),
  };
}

export function isPlayable({ version, steps }: Script): boolean {
  let isAwake = false;
  for (const step of steps) {
    if (step.action === 'publish') continue;
    if (isAwake === (step.action === 'wake')) return false;
    if (step.action === 'wake' && step.start === 'renewed' && version !== 5) return false;
    isAwake = step.action !== 'sleep';
  }
  return !isAwake;
}

export function describeScript({ version, isAdded, isHasty, asksForReceipts, steps }: Script): string {
  const traits = [
    isAdded ? 'an added device' : 'an ordinary client',
    `MQTT ${{ 3: '3.1', 4: '3.1.1', 5: '5' }[version]}`,
    ...(isHasty ? ['no waiting between the steps of a wake-up'] : []),
    ...(asksForReceipts ? ['receipts'] : []),
  ];
  let wakeCount = 0;
  let isAwake = false;
  const lines = steps.map((step) => {
    if (step.action === 'wake' || step.action === 'sleep') isAwake = step.action === 'wake';
    if (step.action === 'wake') return `wake-up ${++wakeCount}, ${step.start}`;
    if (step.action === 'sleep') return '  disconnect';
    if (step.action === 'subscribe')
      return `  subscribe ${step.subscriptions.map(({ filter, qos }) => `${filter} at QoS ${qos}`).join(', ')}`;
    const { topic, qos, kind, first, count } = step;
    const numbers = count === 1 ? `#${first}` : `#${first} to #${first + count - 1}`;
    const suffix = { plain: '', retained: ', retained', clear: ', retained and empty' }[kind];
    return `${isAwake ? '  ' : ''}publish ${numbers} on ${topic} at QoS ${qos}${suffix}`;
  });
  return [`(${traits.join(', ')})`, ...lines].join('\n');
}
