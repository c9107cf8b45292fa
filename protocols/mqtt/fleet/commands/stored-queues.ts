// Keeps an added device's commands when its session ends, on the node that coordinates its client ID.
import { Semaphore } from '../../../../storage/base/semaphore.ts';
import { coversFilter } from '../../../mapping/reach.ts';
import { matchesFilter } from '../../../mapping/topic-filter.ts';
import type { Principal } from '../../../port/index.ts';
import { PASSES_MAX } from '../../delivery/backlog/queue-reader.ts';
import type { QueuedMessage } from '../../delivery/backlog/queues.ts';
import type { DeviceQueues } from '../../delivery/durable/device-queues.ts';
import type { EndReason } from '../../delivery/durable/ended-sessions.ts';
import { MqttError } from '../../errors.ts';
import { isAddedDevice } from '../../sessions/live/added-device.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { SessionLimits } from '../../sessions/persistence/session-limits.ts';
import type {
  SessionChanges,
  SessionStore,
  StoredRecords,
} from '../../sessions/persistence/session-store.ts';
import { unacknowledgedCommands } from '../../sessions/state-records/delivery-record.ts';
import { isOwedChunk } from '../../sessions/state-records/held-record.ts';
import { isUnused, NEVER_EXPIRES } from '../../sessions/state-records/session-records.ts';
import { isBefore } from '../../sessions/state-records/stamped-position.ts';
import type { StoredSubscription } from '../../sessions/state-records/subscription-record.ts';
import {
  allCommandTopics,
  baseFilters,
  keepsCommands,
  preparedSubscription,
  QUEUE_FILTERS_MAX,
} from './command-filters.ts';
import { CommandQueue } from './command-queue.ts';
import type { CommandHost } from './context.ts';
import { StoredDeferredQueues } from './deferred-queues.ts';
import { SHARED_TOPICS_MAX } from './look-ahead.ts';
import { findQueueStart, preparedSession } from './prepared-session.ts';

export class StoredQueues implements DeviceQueues {
  readonly deferred: StoredDeferredQueues;
  readonly #host: CommandHost;

  constructor(host: Omit<CommandHost, 'reads' | 'sharedHeld' | 'sharedTopics'>) {
    this.deferred = new StoredDeferredQueues(host);
    this.#host = {
      ...host,
      reads: new Semaphore(PASSES_MAX),
      sharedHeld: { count: 0 },
      sharedTopics: new Semaphore(Number.POSITIVE_INFINITY, SHARED_TOPICS_MAX),
    };
  }

  attach(session: Session, stored: StoredRecords): CommandQueue | undefined {
    const { hub, settings } = this.#host;
    const { isQueueOnly, wasPrepared } = stored.session;
    const isKept = isQueueOnly === true || keepsCommands(hub, settings, session.clientId, session.principal);
    const hasPrepared = wasPrepared && stored.subscriptions.some(({ isPrepared }) => isPrepared);
    const expires =
      (isKept || settings.commandLifetimeMs > 0 || !!hub.commandCutoffs.current.all?.stamp) &&
      isAddedDevice(hub, session.clientId, session.principal);
    if (!isKept && !expires && !hasPrepared && !stored.delivery.held?.length) return undefined;
    return new CommandQueue(this.#host, session, stored, isKept, expires);
  }

  async reset(
    store: SessionStore,
    clientId: string,
    reason: EndReason,
  ): Promise<SessionChanges | string | undefined> {
    const { hub, settings, ended } = this.#host;
    const owner = store.index.get(clientId)?.owner;
    if (!keepsCommands(hub, settings, clientId, owner)) return undefined;
    if (reason === 'session-deleted') return this.#renew(store, owner!);
    const stored = await store.readForUpdate(clientId);
    if (stored === undefined) return undefined;
    const kept = this.#commandSubscriptions(clientId, stored.subscriptions);
    const queue = await this.#withBaseFilters(clientId, stored, kept);
    if (queue === undefined) return undefined;
    const { inFlight, held = [] } = stored.delivery;
    const isOnlyCommands =
      !stored.ended?.length &&
      inFlight.every(({ commandSends }) => commandSends) &&
      stored.subscriptions.every(({ filter }) => kept.some((each) => coversFilter(each.filter, filter)));
    const keeps = ({ mqttTopic, origin }: QueuedMessage) =>
      kept.some(({ filter, starts }) => matchesFilter(filter, mqttTopic) && !isBefore(origin, starts));
    const problem = isOnlyCommands ? undefined : await ended.dropMessages(store, clientId, reason, keeps);
    if (problem !== undefined) return problem;
    const { disconnectedAtMs } = stored.session;
    const removals = [...store.removals(clientId).subscriptions!].filter(([chunk]) => !isOwedChunk(chunk));
    return {
      ...queue,
      session: {
        ...stored.session,
        expirySeconds: NEVER_EXPIRES,
        disconnectedAtMs: disconnectedAtMs < 0 ? hub.clock.now() : disconnectedAtMs,
        will: undefined,
        isPrepared: true,
        wasPrepared: true,
        hasConnected: true,
      },
      subscriptions: new Map([...removals, ...queue.subscriptions!]),
      delivery: { ...queue.delivery!, inFlight: [], held: [...unacknowledgedCommands(inFlight), ...held] },
      received: null,
    };
  }

  /** Drops all messages, and leaves an empty queue. Deletion also repairs a session that cannot be read. */
  async #renew(store: SessionStore, owner: Principal): Promise<SessionChanges | string> {
    const { hub, ended } = this.#host;
    const { name } = owner;
    // This comes first, so that no command falls between the two queues.
    const start = await findQueueStart(hub, [name]).catch((error: Error) => error.message);
    if (typeof start === 'string') return start;
    const problem = await ended.dropMessages(store, name, 'session-deleted');
    if (problem !== undefined) return problem;
    const previous = await store.readSession(name).catch(() => undefined);
    const removals = store.removals(name);
    const history = { hasConnected: !isUnused(previous), hasOnlyStandIns: previous?.hasOnlyStandIns };
    const queue = preparedSession(hub, owner, start, history);
    const subscriptions = new Map([...removals.subscriptions!, ...queue.subscriptions!]);
    return { ...removals, ...queue, subscriptions };
  }

  async complete(
    owner: Principal,
    stored: StoredRecords | undefined,
    limits: SessionLimits,
    write: (changes: SessionChanges) => Promise<void>,
  ): Promise<boolean> {
    const { hub } = this.#host;
    if (stored !== undefined) {
      if (this.#missingFilters(owner.name, stored.subscriptions).length === 0) return false;
      const queue = await this.#withBaseFilters(owner.name, stored, stored.subscriptions);
      if (queue !== undefined) await write(queue);
      return queue !== undefined;
    }
    const start = await findQueueStart(hub, [owner.name]).catch(() => undefined);
    if (start === undefined) return false;
    const queue = preparedSession(hub, owner, start, { hasConnected: true });
    try {
      await limits.admitPrepared(owner, () => write(queue));
      return true;
    } catch (error) {
      if (error instanceof MqttError && error.code === 'sessions') return false;
      throw error;
    }
  }

  /** The prepared subscriptions that match the same commands as a session's subscriptions. */
  #commandSubscriptions(name: string, subscriptions: readonly StoredSubscription[]): StoredSubscription[] {
    const topics = allCommandTopics(this.#host.hub);
    const base = baseFilters(this.#host.hub, name);
    const rank = ({ filter, isPrepared }: StoredSubscription) =>
      base.includes(filter) ? 0 : isPrepared ? 1 : 2;
    const kept: StoredSubscription[] = [];
    const ranked = subscriptions.toSorted((left, right) => rank(left) - rank(right));
    for (const { filter, starts, waitCount = 0 } of ranked)
      for (const part of kept.length < QUEUE_FILTERS_MAX - base.length ? topics.partsOf(filter) : []) {
        const hasSame = ({ filter: other, starts: otherStarts }: StoredSubscription) =>
          other === part || (base.includes(other) && otherStarts.length === 0 && coversFilter(other, part));
        if (!kept.some(hasSame)) kept.push({ ...preparedSubscription(part, starts), waitCount });
      }
    return kept;
  }

  #missingFilters(name: string, subscriptions: readonly StoredSubscription[]): string[] {
    const filters = subscriptions.map(({ filter }) => filter);
    return baseFilters(this.#host.hub, name).filter((base) => !filters.includes(base));
  }

  /** A missing filter starts at the current log ends. Returns undefined if there would be no subscription. */
  async #withBaseFilters(
    name: string,
    { delivery }: StoredRecords,
    kept: readonly StoredSubscription[],
  ): Promise<SessionChanges | undefined> {
    const missing = this.#missingFilters(name, kept);
    const start =
      missing.length > 0 ? await findQueueStart(this.#host.hub, [name]).catch(() => undefined) : undefined;
    const chunkOf = (added: readonly StoredSubscription[]) => new Map([[0, [...kept, ...added]]]);
    if (kept.length > 0) {
      const added = start ? missing.map((filter) => preparedSubscription(filter, start.commandEnds)) : [];
      return { subscriptions: chunkOf(added), delivery };
    }
    if (start === undefined) return undefined;
    return {
      subscriptions: chunkOf(missing.map((filter) => preparedSubscription(filter))),
      delivery: { ...start.delivery, held: delivery.held },
      sharedSnapshot: start.sharedSnapshot,
      base: null,
    };
  }
}
