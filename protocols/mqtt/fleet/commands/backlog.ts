// Reads a device's waiting commands, to find the end of each topic. It needs memory for each topic, not for each command.
import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import type { Partition } from '../../../port/index.ts';
import {
  type Queue,
  type QueuedMessage,
  type StoredQueue,
  selectSendable,
} from '../../delivery/backlog/queues.ts';
import type { CommandScope } from '../../sessions/live/command-listener.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import { byPosition } from '../../sessions/state-records/stamped-position.ts';
import { preparedSubscription } from './command-filters.ts';
import type { LogHost } from './context.ts';
import type { OwedTopics } from './owed-topics.ts';
import { currentCommandOf, refreshRetained } from './retained-commands.ts';
import { type Command, extendEnd, type TopicEnd } from './rules.ts';

const NODES_PER_CHECK = 256;

export interface BacklogSource extends Pick<StoredQueue, 'subscriptions' | 'cursors' | 'owner'> {
  readonly clientId: string;
  readonly commands: CommandScope;
  /** The commands that can wait at QoS 0. */
  readonly kept: CommandScope | undefined;
  /** The unfinished messages behind the cursors. */
  readonly passed: readonly LogPosition[];
  /** The read adds those of the possible topics that are owed. */
  readonly owed: OwedTopics;
  /** Where the device's connection began. From there on, a command waits at QoS 0 too. */
  readonly offlineEnds?: ReadonlyMap<Partition, number>;
}

export interface TopicState extends TopicEnd {
  /** The topic's retained message. */
  retained?: Command;
  /** The oldest command that is held, or that a forecast expects to be sent. */
  first?: Command;
}

/** Returns false to stop. */
type Visitor = (command: Command, state: TopicState, isPassed: boolean) => boolean;

export class Backlog {
  readonly topics = new Map<string, TopicState>();
  /** The offsets up to which the partitions have been read. */
  readonly ends = new Map<Partition, number>();

  add(command: Command): TopicState {
    const state = this.topics.get(command.topic) ?? {};
    this.topics.set(command.topic, state);
    extendEnd(state, command);
    if (command.retention === 'current') state.retained = command;
    return state;
  }

  /** Continues behind {@link ends}. Returns false if it was stopped, or could not read everything. Never rejects. */
  read(host: LogHost, source: BacklogSource, visitor: Visitor): Promise<boolean> {
    return this.#read(host, source, visitor).catch((error: unknown) => {
      host.hub.log.warn('mqtt-queue-not-read', { clientId: source.clientId, error });
      return false;
    });
  }

  async #read(host: LogHost, source: BacklogSource, visitor: Visitor): Promise<boolean> {
    const { queues } = host;
    const { commands, kept, owed } = source;
    const queue = this.#queueOf(host, source);
    let isRefreshed = false;
    let isStopped = false;
    const refresh = async () => {
      if (!isRefreshed) await refreshRetained(host, queue.subscriber);
      isRefreshed = true;
    };
    const note = (item: QueuedMessage, isPassed: boolean): boolean | Promise<boolean> => {
      const { message, mqttTopic: topic, origin } = item;
      if (message.retain && !isRefreshed) return refresh().then(() => note(item, isPassed));
      if (kept !== undefined && message.isFrom(queue.subscriber.clientIdBytes)) return true;
      if (isPassed && !commands.includes(message)) return true;
      if (message.remainingMs > 0 && origin.stamp <= (owed.possible?.get(topic) ?? -1)) owed.add(topic);
      if (!isPassed && message.qos === 0) {
        const mayWait = !origin.wasOffline || message.retain || this.topics.has(topic) || owed.has(topic);
        if (!mayWait || !kept?.includes(message)) return true;
      }
      const command = currentCommandOf(host, origin);
      isStopped = !visitor(command, this.add(command), isPassed);
      return !isStopped;
    };
    const passed = source.passed.toSorted(byPosition);
    const hasPassed = await queues.visitPositions(passed, (item) => note(item, true));
    const isRead = !isStopped && (await queues.visit(queue, (item) => note(item, false), selectSendable));
    if (isStopped) return false;
    // A controller may publish at QoS 0 each second, so those commands are read only if one of them could wait.
    if (kept === undefined || (await queues.countOfflineQos0(queue)) === 0) return hasPassed && isRead;
    if (this.topics.size === 0 && owed.isEmpty) {
      await refresh();
      if (!(await hasRetained(host, queue))) return hasPassed && isRead;
    }
    return (await queues.visit(queue, (item) => note(item, false))) && hasPassed;
  }

  #queueOf({ queues }: LogHost, source: BacklogSource): Queue {
    const subscriptions = source.subscriptions.flatMap(({ filter, starts }) =>
      source.commands.partsOf(filter).map((part) => preparedSubscription(part, starts)),
    );
    // Of two equal filters, the queue keeps the later one, which must then have the earlier start.
    subscriptions.sort((left, right) => right.starts.length - left.starts.length);
    const stored = { subscriptions, cursors: source.cursors, owner: source.owner };
    const { subscriber, cursors } = queues.ofStored(source.clientId, stored);
    for (const cursor of cursors) {
      const { partition } = cursor.source;
      cursor.offset = Math.max(cursor.offset, this.ends.get(partition) ?? 0);
      cursor.offlineEnd = cursor.liveStart = source.offlineEnds?.get(partition) ?? cursor.end;
      this.ends.set(partition, cursor.end);
    }
    return { subscriber, cursors, limits: { queueCountMax: 0, queueAgeMaxMs: 0 } };
  }
}

async function hasRetained({ retained }: LogHost, { subscriber }: Queue): Promise<boolean> {
  for (const filter of subscriber.subscriptions.keys())
    for (const walk = retained.walk(filter); !walk.ended; await yieldIfDue('retained', subscriber.owner))
      if (walk.next(NODES_PER_CHECK)?.entry !== undefined) return true;
  return false;
}
