// Lists the messages to a device: those whose outcome a node remembers, and the newest that match its subscriptions.

import { withDeadline } from '../../../storage/base/timeout.ts';
import { isShared } from '../../mapping/topic-filter.ts';
import type { DeviceDeliveries, DeviceDelivery, Partition, Principal } from '../../port/index.ts';
import type { TopicQuery } from '../../port/topic-index.ts';
import { offsetBefore } from '../../records/lag.ts';
import type { Context } from '../client.ts';
import { QueueSearch } from '../delivery/backlog/queue-search.ts';
import type { Forecast, QueuedMessage } from '../delivery/backlog/queues.ts';
import type { NodeDeliveries, SessionPositions } from '../fleet/devices/directory.ts';
import { type RecentOutcome, topicTag } from '../sessions/outcomes/recent-outcomes.ts';
import { type LogPosition, topicPartitionKey } from '../sessions/state-records/log-positions.ts';

const MATCHES_MAX = 20;
/** How far the search goes back in a partition, unless the session's cursor is older. */
const LOOKBACK_OFFSETS = 100_000;
export const FILTERS_MAX = 256;
const PARTITIONS_MAX = 256;
const SEARCH_MS = 5000;

type Status = Pick<DeviceDelivery, 'state' | 'reason' | 'stateAtMs'>;

/** This node's part of the answer. */
export function nodeDeliveries(
  { clients, outcomes, dispatchers }: Context,
  clientId: string,
): NodeDeliveries {
  const recent = outcomes.recent.list(clientId);
  const session = clients.get(clientId)?.session;
  if (session === undefined) return { recent };
  const filters = [...session.subscriptions.keys()].slice(0, FILTERS_MAX + 1);
  const inFlight = session.inFlight.awaited().flatMap(([packetId, awaited]) => {
    const sent = session.durable?.sentPositions.get(packetId);
    return sent === undefined ? [] : [{ ...sent, packetId, awaited }];
  });
  const subscriptions = dispatchers.storedSubscriptions(session, filters);
  return {
    recent,
    connected: {
      subscriptions,
      cursors: dispatchers.cursorPositions(session),
      inFlight,
      held: session.commands?.held?.toStored(),
      owner: session.principal,
    },
  };
}

export async function listDeliveries(
  context: Context,
  clientId: string,
  caller: Principal,
): Promise<DeviceDeliveries> {
  const search = new DeliverySearch(context, clientId, caller);
  const isComplete = search.run().catch((error: unknown) => {
    context.hub.log.warn('mqtt-queue-not-read', { clientId, error });
    return false;
  });
  const isPartial = (await withDeadline(context.hub.clock, SEARCH_MS, isComplete)) !== true;
  return { items: search.finish(), isPartial };
}

class DeliverySearch {
  readonly #context: Context;
  readonly #clientId: string;
  readonly #caller: Principal;
  /** By {@link keyOf}. Undefined if the caller may not see the message. */
  readonly #remembered = new Map<string, DeviceDelivery | undefined>();
  /** The remembered messages whose latest outcome is a send on a connection that has ended. */
  readonly #interrupted: LogPosition[] = [];
  /** In arrival order. */
  readonly #matches: (readonly [key: string, DeviceDelivery])[] = [];
  #isFinished = false;

  constructor(context: Context, clientId: string, caller: Principal) {
    this.#context = context;
    this.#clientId = clientId;
    this.#caller = caller;
  }

  /** Returns whether the result is complete. */
  async run(): Promise<boolean> {
    const { hub, directory, sessions } = this.#context;
    const clientId = this.#clientId;
    const replies = await directory.deliveries(clientId);
    const isRead = await this.#readRemembered(replies.flatMap((reply) => reply?.recent ?? []));
    const connected = replies.find((reply) => reply?.connected)?.connected;
    const stored = connected ? undefined : await sessions.peek(clientId);
    const session = connected ?? (stored && { owner: sessions.entryOf(clientId)?.owner, ...stored });
    if (hub.cluster.multiNode !== undefined)
      this.#doubtInterrupted(session, replies.filter((reply) => reply?.recent.length !== 0).length > 1);
    const isSearched = session === undefined || (await this.#readMatches(session, connected !== undefined));
    return isRead && isSearched && !replies.includes(undefined);
  }

  /** Ends the search, and returns its messages, newest first. */
  finish(): DeviceDelivery[] {
    this.#isFinished = true;
    const matches = new Map(this.#matches);
    const items = [...this.#remembered].flatMap(([key, item]) => (item && !matches.has(key) ? [item] : []));
    items.sort((left, right) => left.offset - right.offset).push(...matches.values());
    return items.sort((left, right) => (left.timestampMs ?? 0) - (right.timestampMs ?? 0)).reverse();
  }

  async #readRemembered(recent: RecentOutcome[]): Promise<boolean> {
    const { hub, dispatchers } = this.#context;
    const topics = new Map(hub.topics.list().map((topic) => [topicTag(topic.partitions[0]!.topicId), topic]));
    const latest = new Map<string, readonly [Partition, RecentOutcome]>();
    for (const entry of recent.sort(
      (left, right) => finality(left) - finality(right) || left.atMs - right.atMs,
    )) {
      const log = topics.get(entry.topicTag)?.partitions[entry.partition];
      if (log !== undefined) latest.set(keyOf(positionIn(log, entry.offset)), [log, entry]);
    }
    const partitions = [...new Set(Array.from(latest.values(), ([log]) => log))];
    if (partitions.length > 0) await hub.cluster.multiNode?.dataPlane.refreshScope({ partitions });
    let isComplete = true;
    for (const [key, [log, entry]] of latest) {
      if (this.#isFinished) return false;
      const { topic, partition } = log;
      const { offset } = entry;
      const status = rememberedStatus(entry);
      let item: DeviceDelivery | undefined = hub.access.allows(this.#caller, 'read', 'topic', topic)
        ? {
            topic,
            partition,
            offset,
            mqttTopic: undefined,
            timestampMs: undefined,
            receiptId: undefined,
            ...status,
          }
        : undefined;
      const isRead = await dispatchers.queues.visitPositions([positionIn(log, offset)], (found) => {
        item = this.#toDelivery(found, status);
        return true;
      });
      this.#remembered.set(key, item);
      if (entry.isInterrupted) this.#interrupted.push(positionIn(log, offset));
      isComplete &&= isRead;
    }
    return isComplete;
  }

  /** Unless such a message is still pending, another node may have seen its end, and forgotten it. */
  #doubtInterrupted(session: SessionPositions | undefined, hasRoamed: boolean): void {
    if (session === undefined && !hasRoamed) return;
    const inFlight = new Set([...(session?.inFlight ?? []), ...(session?.held ?? [])].map(keyOf));
    const cursors = new Map(session?.cursors.map((cursor) => [topicPartitionKey(cursor), cursor.offset]));
    for (const position of this.#interrupted) {
      const key = keyOf(position);
      const item = this.#remembered.get(key);
      const isQueued =
        position.offset >= (cursors.get(topicPartitionKey(position)) ?? Number.POSITIVE_INFINITY);
      if (item !== undefined && !isQueued && !inFlight.has(key))
        this.#remembered.set(key, { ...item, ...statusOf('unknown') });
    }
  }

  /** Reads the session's queue as if its cursors stood before the newest matches. */
  async #readMatches(session: SessionPositions, isConnected: boolean): Promise<boolean> {
    const {
      hub,
      dispatchers: { queues },
    } = this.#context;
    const subscriptions = session.subscriptions
      .slice(0, FILTERS_MAX)
      .filter(({ filter }) => !isShared(filter));
    if (subscriptions.length === 0) return true;
    const offsets = new Map(session.cursors.map((cursor) => [topicPartitionKey(cursor), cursor.offset]));
    const cursorOf = (log: Partition) => offsets.get(topicPartitionKey(log)) ?? 0;
    const awaited = new Map(session.inFlight?.map((sent) => [keyOf(sent), sent.awaited]));
    const held = new Set<string>();
    for (const command of session.held ?? [])
      if (command.wasSent) awaited.set(keyOf(command), 'puback');
      else held.add(keyOf(command));
    const { subscriber } = queues.ofStored(this.#clientId, { subscriptions, cursors: [] }, session.owner);
    const search = new QueueSearch(hub, subscriber);
    await hub.cluster.multiNode?.dataPlane.refreshScope(search.scope);
    const logs = search.scope.partitions.filter((log) => log.highWatermark > log.logStartOffset);
    const starts = new Map<Partition, number>();
    for (const log of logs.slice(0, PARTITIONS_MAX))
      if (!this.#isFinished) starts.set(log, await startOfNewest(search.queryOf(log), log, cursorOf(log)));
    const cursors = hub.topics
      .list()
      .flatMap(({ partitions }) =>
        partitions.map((log) => positionIn(log, starts.get(log) ?? log.highWatermark)),
      );
    const forecast = isConnected
      ? undefined
      : await this.#context.forecasts.of(this.#clientId, session, true);
    const isRead = await queues.visit(
      queues.ofStored(
        this.#clientId,
        { subscriptions, cursors, passedStamp: session.passedStamp },
        session.owner,
      ),
      (found) => {
        const key = keyOf(positionIn(found.partition, found.offset));
        const status = awaited.has(key)
          ? statusOf(awaited.get(key) === 'pubcomp' ? 'acknowledged' : 'sent')
          : found.offset < cursorOf(found.partition) && !held.has(key)
            ? statusOf('unknown')
            : queuedStatus(forecast?.(found) ?? found.verdict, isConnected);
        const item = this.#remembered.get(key) ?? this.#toDelivery(found, status);
        if (item !== undefined && this.#matches.push([key, item]) > MATCHES_MAX) this.#matches.shift();
        return !this.#isFinished;
      },
    );
    return isRead && logs.length <= PARTITIONS_MAX && session.subscriptions.length <= FILTERS_MAX;
  }

  #toDelivery(found: QueuedMessage, status: Status): DeviceDelivery | undefined {
    const { message, mqttTopic, offset } = found;
    const { topic, partition } = found.partition;
    if (!this.#context.hub.access.allowsMqtt(this.#caller, 'read', mqttTopic, topic)) return undefined;
    const receiptId = message.receiptId || undefined;
    return { topic, partition, offset, mqttTopic, timestampMs: message.receivedAtMs, receiptId, ...status };
  }
}

/** An offset from which the partition has its newest {@link MATCHES_MAX} matches. */
async function startOfNewest(query: TopicQuery, log: Partition, cursor: number): Promise<number> {
  const first = Math.max(
    log.logStartOffset,
    Math.min(cursor, offsetBefore(log, log.highWatermark, LOOKBACK_OFFSETS)),
  );
  let count = 0;
  for (let to = log.highWatermark; to > first;) {
    const window = await query.findLast(log, first, to);
    // The candidates of an inexact window may all be for other devices.
    const weight = window.isExact ? 1 : MATCHES_MAX / LOOKBACK_OFFSETS;
    for (let offset = window.previous(to - 1); offset >= window.from; offset = window.previous(offset - 1)) {
      // An inexact window includes the offsets that a restore has skipped, which have no records.
      const gap = log.lostRanges?.find((lost) => lost.offset <= offset && offset < lost.endOffset);
      if (gap === undefined) count += weight;
      else offset = gap.offset;
      if (count >= MATCHES_MAX) return offset;
    }
    to = window.from;
  }
  return first;
}

/** Orders the entries of a message that was resent, without comparing the clocks of different nodes. */
function finality({ outcome }: RecentOutcome): number {
  return outcome === 'sent' ? 0 : outcome === 'acknowledged' ? 2 : 1;
}

function rememberedStatus({ outcome, atMs }: RecentOutcome): Status {
  return outcome === 'sent' || outcome === 'acknowledged'
    ? statusOf(outcome, undefined, atMs)
    : statusOf('dropped', outcome, atMs);
}

function queuedStatus(verdict: ReturnType<Forecast>, isConnected: boolean): Status {
  if (verdict === 'send' || (verdict === 'offline' && isConnected)) return statusOf('queued');
  // The rules can still change before the session reaches the message.
  return statusOf(verdict === 'not-authorized' ? 'queued' : 'dropped', verdict);
}

function statusOf(state: Status['state'], reason?: string, stateAtMs?: number): Status {
  return { state, reason, stateAtMs };
}

function positionIn({ topicId, partition }: Partition, offset: number): LogPosition {
  return { topicId, partition, offset };
}

function keyOf(position: LogPosition): string {
  return `${topicPartitionKey(position)}@${position.offset}`;
}
