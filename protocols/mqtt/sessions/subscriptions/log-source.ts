// Delivery's view of a partition and of a session's position in it.

import type { KafkaTopicName } from '../../../mapping/reverse-mapping.ts';
import type { Scope } from '../../../mapping/scopes.ts';
import type { Partition } from '../../../port/index.ts';
import type { Subscription } from './subscription-tree.ts';

export interface LogSource {
  readonly partition: Partition;
  readonly name: KafkaTopicName;
  /** Offset of the next record to dispatch to live sessions. */
  readonly position: number;
  /** The topic was deleted, or there are no subscriptions. */
  readonly closed: boolean;
  /** The first level of all MQTT topics dispatched so far, or {@link ANY_LEVEL} if they differ. */
  readonly firstLevel?: string | undefined;
  /** The records from this offset on were dispatched under the present mapping rules. */
  readonly firstLevelFrom?: number;
}

export const ANY_LEVEL = '+';
const SLASH = 0x2f;

export function firstLevelOf(topicOrFilter: string): string {
  return topicOrFilter.split('/', 1)[0]!;
}

/** Returns the {@link LogSource.firstLevel} that also covers `topic`. */
export function commonFirstLevel(level: string | undefined, topic: string): string {
  if (level === undefined) return firstLevelOf(topic);
  const isLevelEnd = topic.length === level.length || topic.charCodeAt(level.length) === SLASH;
  return isLevelEnd && topic.startsWith(level) ? level : ANY_LEVEL;
}

export interface StartedSubscription extends Subscription<unknown> {
  readonly starts: Pick<ReadonlyMap<LogSource, number>, 'get'>;
}

/** The subscriptions that one UNSUBSCRIBE has ended, and the offsets `[from, to)` that they had yet to pass. */
export interface Remainder {
  readonly subscriptions: readonly StartedSubscription[];
  readonly ranges: ReadonlyMap<LogSource, { from: number; readonly to: number }>;
}

/** Why a dispatcher leaves a record to a session's own reader: much fan-out, or earlier records in a wider scope. */
export type HandOverCause = 'burst' | 'order';

/** A session's position in the partitions where it lags behind live delivery; see delivery/dispatch/catch-up.ts. */
export interface Lag {
  /** Undefined without subscriptions and remainders. */
  readonly scope: Scope | undefined;
  /** Whether the hub has caused the backlog, and the client keeps up with it. No queue or lag limit applies then. */
  readonly isHandedOver: boolean;
  isLagging(source: LogSource): boolean;
  /** The number of a burst's messages that wait for the hub, and not for the client. */
  owedOfBurst(source: LogSource, usesWindow: boolean): number;
  /** The next offset to send, or undefined if the partition is live. */
  offsetOf(source: LogSource): number | undefined;
  /** Whether a live record must follow the session's backlog. If so, catch-up will send it. */
  defers(source: LogSource, offset: number, stamp: number): boolean;
  /** Makes catch-up send a record, although the client could take it now. */
  handOver(source: LogSource, offset: number, stamp: number, cause: HandOverCause): void;
  /** Notes that other sessions lag on the same records. The rest of the backlog is then decoded once for all of them. */
  shareReads(): void;
  /** Reports further matches, synchronously after {@link handOver} or {@link defers}. */
  extend(source: LogSource, lastOffset: number, count: number): void;
  /** Marks the partition as lagging from `offset`, the first record that could not be sent. */
  begin(source: LogSource, offset: number): void;
  /** Moves the cursor back for a replay. */
  rewind(source: LogSource, offset: number): void;
  /** The partitions for which {@link offsetOf} may be defined. */
  divergentSources(): Iterable<LogSource>;
  /** Keeps all messages in the log until {@link start}. */
  pause(): void;
  /** Restores a paused session's cursor. Returns false, and stays live there, if the partition has nothing for it. */
  restoreCursor(source: LogSource, offset: number): boolean;
  /** Replaces the cursor, and pauses delivery for the rest of the connection. */
  moveCursor(source: LogSource, offset: number): void;
  /** Ends the pause. The messages of the `held` partitions stay in the log until a later call omits them. */
  start(held?: ReadonlySet<Partition>): void;
  /** True from {@link pause} until {@link start}. */
  readonly isResending: boolean;
  readonly hasPostponedResends: boolean;
  /** Whether the partition has postponed resends. */
  isHeld(source: LogSource): boolean;
  /** Whether the backlog continues without this partition, because it is held or unreadable. */
  isSetAside(source: LogSource): boolean;
  /** The lagging partitions and their next offsets, excluding replays. */
  queueCursors(): readonly { readonly source: LogSource; readonly offset: number }[];
  /** @param addedFilters absent if subscriptions were removed */
  subscriptionsChanged(addedFilters?: Iterable<string>): void;
  /** The session's next offset in a partition, apart from records that a replay repeats. */
  queueStart(source: LogSource): number;
  /** Keeps delivering a remainder. Call {@link subscriptionsChanged} afterwards. */
  drain(remainder: Remainder): void;
  /** Resolves when no retained or queued message waits for the hub. Returns undefined if none does. */
  awaitSent(): Promise<void> | undefined;
  /** Resolves when delivery has reached the point, or waits for the client. Returns undefined if it already does. */
  awaitPoint(point: { isReached(scope: Scope | undefined): boolean }): Promise<void> | undefined;
  /** Ends the waits that are over. */
  checkWaits(): void;
  /** Ends the remainders that delivery has passed, and the waits that are over. */
  checkProgress(): void;
  /** The session can take messages again. */
  resume(): void;
  close(): void;
}

/** The session's next offset in a partition, whether live or lagging. */
export function sessionCursor({ lag }: { readonly lag: Lag | undefined }, source: LogSource): number {
  return lag?.offsetOf(source) ?? source.position;
}

/** A message's log position. Valid only until `deliver` returns. */
export interface Origin {
  readonly source: { readonly topicId: string; readonly partition: number };
  readonly sourceOffset: number;
  /** Set for messages delivered in log order; absent for retained messages. */
  readonly logSource?: LogSource | undefined;
  /** Set if the session gets the record only because it asked for history. Such a delivery causes no receipt. */
  readonly isReplay?: boolean;
  /** The arrival stamp, which a drop needs for its receipt. */
  readonly stamp?: number;
  /** A recent reading of the clock, which saves one for each recipient. */
  readonly nowMs?: number;
  /** Set for a command of an added device; see `StoredInFlight.commandSends`. */
  readonly commandSends?: number;
}

export function positionOfOrigin({ source, sourceOffset }: Origin) {
  return { topicId: source.topicId, partition: source.partition, offset: sourceOffset };
}

/** For a record that the cursors have passed, so it has no log source. */
export function originAt(position: Origin['source'] & { readonly offset: number }): Origin {
  return { source: position, sourceOffset: position.offset };
}
