// Finds the followers in a device's queue: behind a waiting command, the newest QoS 0 command on its topic waits too.
// A controller may publish one each second, so the topic index finds the newest without reading the others.

import type { Hub, Principal } from '../../port/index.ts';
import { type CommandLifetime, isOutlived } from '../reader/command-lifetime.ts';
import type { QueueCursor } from '../reader/queue-cursor.ts';
import { type Queue, type QueuedMessage, type Queues, selectSendable } from '../reader/queues.ts';
import type { RetainedMessages } from '../retained/retained-messages.ts';
import type { CommandScope } from '../session/command-listener.ts';
import type { HeldCommand } from '../state-records/held-record.ts';
import type { LogPosition } from '../state-records/log-positions.ts';
import { precedes, type StampedPosition, stampedPositionOf } from '../state-records/stamped-position.ts';
import type { StoredSubscription } from '../state-records/subscription-record.ts';
import { preparedSubscription } from './command-filters.ts';
import { isWithdrawn, refreshRetained } from './retained-commands.ts';

/** The search gives up if commands wait on more topics. */
export const FOLLOWED_TOPICS_MAX = 1024;
/** Up to this many QoS 0 commands are cheaper to read than to look up by topic. */
const READ_MAX = 256;
/** A lookup reads this many of a topic's newest QoS 0 commands, because some may be expired or withdrawn. */
const CANDIDATES_MAX = 8;

export interface FollowerHost {
  readonly hub: Hub;
  readonly queues: Queues;
  readonly retained: RetainedMessages;
}

export interface WaitingCommands {
  readonly clientId: string;
  readonly owner: Principal | undefined;
  /** That of the connection. For an offline device, it is the lifetime of one that begins now. */
  readonly lifetime?: CommandLifetime | undefined;
  readonly scope: CommandScope;
  readonly subscriptions: readonly StoredSubscription[];
  readonly cursors: readonly QueueCursor[];
  readonly held: readonly (LogPosition & Pick<HeldCommand, 'isAtQos0'>)[];
  /** See `QueueNotes.owedTopics`. */
  readonly owedTopics: Iterable<string>;
  /** Those of them on which this connection has resent a command. */
  readonly resentTopics?: ReadonlySet<string> | undefined;
}

export interface Follower extends StampedPosition {
  /** An older command on its topic has been sent. */
  readonly isOwed: boolean;
  /** An older command on its topic has been sent, or would be sent now. */
  readonly isDue: boolean;
}

/** Returns the followers by MQTT topic, or undefined if the queue could not be searched completely. */
export function findFollowers(
  host: FollowerHost,
  waiting: WaitingCommands,
): Promise<Map<string, Follower> | undefined> {
  return new FollowerSearch(host, waiting).run();
}

interface TopicState {
  readonly isOwed: boolean;
  /** A command on the topic has neither expired nor been acknowledged. Otherwise a follower has its own lifetime. */
  isWaiting?: boolean;
  /** The oldest command that would be sent now. */
  oldest?: StampedPosition;
  /** The newest QoS 0 commands without and with the retain flag. */
  plain?: StampedPosition;
  retained?: StampedPosition;
}

class FollowerSearch {
  readonly #host: FollowerHost;
  readonly #waiting: WaitingCommands;
  readonly #queue: Queue;
  /** Only the topics with a waiting command. */
  readonly #topics = new Map<string, TopicState>();

  constructor(host: FollowerHost, waiting: WaitingCommands) {
    const { clientId, owner, scope, cursors } = waiting;
    const subscriptions = waiting.subscriptions.flatMap(({ filter, starts }) =>
      scope.partsOf(filter).map((part) => preparedSubscription(part, starts)),
    );
    // Of two equal filters, the queue keeps the later one, which must then have the earlier start.
    subscriptions.sort((left, right) => right.starts.length - left.starts.length);
    const { subscriber, limits } = host.queues.ofStored(clientId, { subscriptions, cursors: [] }, owner);
    this.#host = host;
    this.#waiting = waiting;
    const lifetime = waiting.lifetime ?? subscriber.lifetime;
    this.#queue = {
      subscriber: { ...subscriber, lifetime },
      cursors,
      limits: { ...limits, queueCountMax: 0 },
    };
    for (const topic of waiting.owedTopics)
      this.#topics.set(topic, { isOwed: true, isWaiting: waiting.resentTopics?.has(topic) === true });
  }

  async run(): Promise<Map<string, Follower> | undefined> {
    const { queues } = this.#host;
    const { held } = this.#waiting;
    const { count, isExact } = await queues.countOfflineQos0(this.#queue);
    const candidates = held.filter(({ isAtQos0 }) => isAtQos0);
    if (count + candidates.length === 0) return new Map();
    const others = held.filter(({ isAtQos0 }) => !isAtQos0);
    const isIndexed = isExact && count > READ_MAX;
    const isComplete =
      (await queues.visitPositions(others, (item) => this.#noteWaiting(item))) &&
      (await queues.visitPositions(candidates, (item) => this.#noteCandidate(item))) &&
      ((isIndexed && (await this.#scan(selectSendable)) && (await this.#lookUpAll())) ||
        (await this.#scan()));
    return isComplete ? this.#choose() : undefined;
  }

  #scan(selectionAt?: typeof selectSendable): Promise<boolean> {
    const note = (item: QueuedMessage): boolean => {
      if (item.message.qos > 0) return this.#noteWaiting(item);
      return item.verdict !== 'offline' || this.#noteCandidate(item);
    };
    return this.#host.queues.visit(this.#queue, note, selectionAt);
  }

  /** Returns false if the index cannot tell the QoS of a topic's records. */
  async #lookUpAll(): Promise<boolean> {
    const { hub, queues } = this.#host;
    for (const topic of this.#topics.keys()) {
      const query = hub.topicIndex.query([topic], { owner: this.#queue.subscriber.owner });
      for (const { source, offset: from, offlineEnd } of this.#queue.cursors) {
        const { topicId, partition } = source.partition;
        const found: LogPosition[] = [];
        for (let to = offlineEnd; to > from && found.length < CANDIDATES_MAX; ) {
          const window = await query.findLast(source.partition, from, to);
          if (!window.isExact) return false;
          let offset = window.previous(to - 1);
          for (; offset >= window.from && found.length < CANDIDATES_MAX; offset = window.previous(offset - 1))
            if (window.next(offset, 'queued') !== offset) found.unshift({ topicId, partition, offset });
          to = window.from;
        }
        if (!(await queues.visitPositions(found, (item) => this.#noteCandidate(item)))) return false;
      }
    }
    return true;
  }

  /** Returns false if there are too many topics. */
  #noteWaiting({ mqttTopic, message, origin, verdict }: QueuedMessage): boolean {
    if (message.remainingMs <= 0 || isOutlived(this.#queue.subscriber, origin)) return true;
    const state = this.#topics.get(mqttTopic) ?? { isOwed: false };
    this.#topics.set(mqttTopic, state);
    state.isWaiting = true;
    if (verdict === 'send') state.oldest ??= stampedPositionOf(origin);
    return this.#topics.size <= FOLLOWED_TOPICS_MAX;
  }

  #noteCandidate({ mqttTopic, message, origin }: QueuedMessage): true {
    const state = this.#topics.get(mqttTopic);
    if (state === undefined || message.remainingMs <= 0) return true;
    if (!state.isWaiting && this.#queue.subscriber.lifetime?.hasEndedAtAnyQos(origin)) return true;
    if (message.isFrom(this.#queue.subscriber.clientIdBytes)) return true;
    if (message.retain && message.payloadStart === message.payloadEnd) return true;
    const kind = message.retain ? 'retained' : 'plain';
    const position = stampedPositionOf(origin);
    if (state[kind] === undefined || precedes(state[kind], position)) state[kind] = position;
    return true;
  }

  async #choose(): Promise<Map<string, Follower>> {
    const host = this.#host;
    const retainedTopics = [...this.#topics].flatMap(([topic, { retained }]) => (retained ? topic : []));
    if (retainedTopics.length > 0) await refreshRetained(host, retainedTopics);
    const followers = new Map<string, Follower>();
    for (const [topic, { isOwed, oldest, plain, retained }] of this.#topics) {
      const isCurrent = retained !== undefined && !isWithdrawn(retained, host.retained.find(topic)?.entry);
      const newest = isCurrent && (plain === undefined || precedes(plain, retained)) ? retained : plain;
      if (newest === undefined) continue;
      const isDue = isOwed || (oldest !== undefined && precedes(oldest, newest));
      followers.set(topic, { ...newest, isOwed, isDue });
    }
    return followers;
  }
}
