// Applies the rules to a stored session, to tell how its next connection would treat each command.

import { matchesFilter } from '../../../mapping/topic-filter.ts';
import type { CutoffKind } from '../../../port/hub.ts';
import type { Forecast, QueuedMessage } from '../../delivery/backlog/queues.ts';
import { isAddedDevice } from '../../sessions/live/added-device.ts';
import type { SessionContents } from '../../sessions/persistence/session-store.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import { isBefore, isSamePosition } from '../../sessions/state-records/stamped-position.ts';
import { Backlog } from './backlog.ts';
import { allCommandTopics, storedCommandTopics } from './command-filters.ts';
import type { LogHost } from './context.ts';
import { Lifetime } from './lifetime.ts';
import { OwedTopics } from './owed-topics.ts';
import { currentCommandOf } from './retained-commands.ts';
import { type Command, claimOf, fateOf, hasLater } from './rules.ts';

export type StoredCommands = Pick<
  SessionContents,
  'subscriptions' | 'cursors' | 'owner' | 'held' | 'notes' | 'inFlight'
>;

export class Forecasts {
  readonly #host: LogHost;

  constructor(host: LogHost) {
    this.#host = host;
  }

  /** The lifetime of a connection that begins now. */
  get lifetime(): Lifetime {
    return new Lifetime(this.#host.hub, this.#host.settings);
  }

  /** Whether the message is a command, and its topic's retained message. */
  isRetainedCommand({ origin }: Pick<QueuedMessage, 'origin'>): boolean {
    const { retention } = currentCommandOf(this.#host, origin);
    return retention === 'current' && allCommandTopics(this.#host.hub).includes(origin.message);
  }

  /** Ends the lifetime of this command and all older ones for good, if it is overdue. Never rejects. */
  async finalize(stamp: number): Promise<void> {
    const due = this.lifetime.dueCutoff(stamp);
    if (due !== undefined) await this.#host.hub.commandCutoffs.raise(due.kind, stamp, due.lifetimeMs);
  }

  /**
   * Returns undefined if MQTT's own rules decide. A persistent session is expected to be resumed. Never rejects.
   * @param isFinal drops only the commands that no later event can revive
   */
  async of(clientId: string, stored: StoredCommands, isFinal = false): Promise<Forecast | undefined> {
    const host = this.#host;
    const { hub } = host;
    const { notes, held = [], inFlight = [] } = stored;
    const kept = storedCommandTopics(hub, this.#host.settings, clientId, stored.owner);
    if (kept === undefined && !isAddedDevice(hub, clientId, stored.owner)) return undefined;
    const commands = allCommandTopics(hub);
    const owed = new OwedTopics(notes);
    const passed = [...inFlight.filter(({ awaited }) => awaited !== 'pubcomp'), ...held];
    // MQTT requires a QoS 2 exchange to be completed, whatever its age.
    const exchanges = inFlight.filter(({ awaited }) => awaited === 'pubrec');
    const source = { ...stored, clientId, commands, kept, passed, owed };
    const { lifetime } = this;
    const backlog = new Backlog();
    const decide = (found: Command, isOwed: boolean) => {
      const isForMqtt = found.qos > 0 && isQueuedByMqtt(stored, found, found.topic);
      const command =
        isForMqtt && found.retention === 'withdrawn' ? { ...found, retention: 'current' as const } : found;
      const isOverdue = lifetime[isFinal ? 'isFinal' : 'hasEnded'](command.stamp, isForMqtt);
      const end = backlog.topics.get(command.topic);
      // The commands after the newest plain one can all expire or be withdrawn.
      const certainEnd = end?.newestPlain && { newest: end.newestPlain, newestPlain: end.newestPlain };
      return fateOf(command, { wasOffline: true, isOverdue, isOwed }, isFinal ? certainEnd : end);
    };
    const overdue = new Map<CutoffKind, number>();
    const isComplete = await backlog.read(host, source, (command, state) => {
      const { stamp } = command;
      const isSent =
        exchanges.some((each) => isSamePosition(each, command)) || decide(command, false) === 'send';
      if (isSent && !(state.first && hasLater(state.first, command))) state.first = command;
      const kind = isFinal ? lifetime.dueCutoff(stamp)?.kind : undefined;
      if (kind !== undefined) overdue.set(kind, Math.max(stamp, overdue.get(kind) ?? 0));
      return true;
    });
    const { current } = hub.commandCutoffs;
    for (const stamp of overdue.values()) await this.finalize(stamp);
    if (hub.commandCutoffs.current !== current) return this.of(clientId, stored, isFinal);
    return ({ origin, mqttTopic, verdict }) => {
      const mayWait = verdict === 'send' || (verdict === 'offline' && kept !== undefined);
      if (!mayWait || !commands.includes(origin.message)) return verdict;
      const command = currentCommandOf(host, origin);
      const first = backlog.topics.get(mqttTopic)?.first;
      const followsSent = first !== undefined && hasLater(first, command);
      return decide(command, owed.has(mqttTopic) || followsSent || (isFinal && !isComplete));
    };
  }
}

/** Whether MQTT itself queues a command for the stored session. */
export function isQueuedByMqtt(stored: StoredCommands, command: LogPosition, topic: string): boolean {
  const own = stored.subscriptions.filter((each) => !each.isPrepared && matchesFilter(each.filter, topic));
  return own.some(({ qos }) => qos > 0) && !isBefore(command, claimOf(stored.notes?.claims ?? [], own)?.ends);
}
