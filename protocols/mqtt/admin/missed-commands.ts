// Finds the commands that were sent to added devices which were offline without a session. Such a command has no
// outcome, so nothing else reports it. The search works only when asked.

import { withDeadline } from '../../../storage/base/timeout.ts';
import { deviceTopicsOf } from '../../mapping/device-topics.ts';
import { matchesAny } from '../../mapping/topic-filter.ts';
import { offsetBefore } from '../../records/lag.ts';
import type { Context } from '../client.ts';
import type { QueuedMessage } from '../delivery/backlog/queues.ts';
import { preparedSubscription } from '../fleet/commands/command-filters.ts';
import { arrivalMs } from '../wire/records/arrival-time.ts';

/** A longer search continues in the background, and a later request reports its result. */
const WAIT_MS = 500;
/** A search reads only the newest of the records that a partition has gained since the last one. */
const RECORDS_MAX = 1000;
/** A missing command is often noticed late. */
const REPORT_MS = 3_600_000;

export class MissedCommands {
  readonly #context: Context;
  /** When each device was last found, on the monotonic clock. */
  readonly #found = new Map<string, number>();
  /** The offsets up to which the partitions have been searched. */
  readonly #ends = new WeakMap<object, number>();
  #isSearching = false;

  constructor(context: Context) {
    this.#context = context;
  }

  /** The devices of this node that have missed a command, and still have no session. */
  async names(): Promise<string[]> {
    const { clock, access } = this.#context.hub;
    if (access.enforced && !this.#isSearching) await withDeadline(clock, WAIT_MS, this.#search());
    for (const [name, atMs] of this.#found)
      if (clock.monotonic() - atMs > REPORT_MS || !this.#lacksSession(name)) this.#found.delete(name);
    return [...this.#found.keys()];
  }

  /** Never rejects. */
  async #search(): Promise<void> {
    const { hub, dispatchers } = this.#context;
    const { queues } = dispatchers;
    const names = [...hub.users.devices.added.keys()].filter((name) => this.#lacksSession(name));
    if (names.length === 0) return;
    const topics = deviceTopicsOf(hub.settings);
    const subscriptions = topics.allCommandFilters.map((filter) => preparedSubscription(filter));
    const { cursors, subscriber } = queues.ofStored('', { subscriptions, cursors: [] });
    for (const cursor of cursors) {
      const { partition } = cursor.source;
      cursor.offset = Math.max(
        this.#ends.get(partition) ?? 0,
        offsetBefore(partition, cursor.end, RECORDS_MAX),
      );
      this.#ends.set(partition, cursor.end);
    }
    // Every device would be tested for each broadcast, so only the newest counts.
    let broadcastMs: number | undefined;
    const visit = ({ mqttTopic, origin }: QueuedMessage): boolean => {
      const atMs = arrivalMs(hub, origin);
      if (matchesAny(topics.templates.broadcasts, mqttTopic)) broadcastMs = atMs;
      for (const name of mqttTopic.split('/')) {
        const isTarget =
          this.#lacksSession(name) &&
          !origin.message.isFrom(Buffer.from(name)) &&
          matchesAny(topics.filters('commands', name), mqttTopic);
        if (isTarget) this.#noteIfOffline(name, atMs);
      }
      return true;
    };
    this.#isSearching = true;
    await queues
      .visit({ subscriber, cursors, limits: { queueCountMax: 0, queueAgeMaxMs: 0 } }, visit)
      .catch((error: unknown) => hub.log.warn('mqtt-queue-not-read', { error }));
    if (broadcastMs !== undefined) for (const name of names) this.#noteIfOffline(name, broadcastMs);
    this.#isSearching = false;
  }

  #lacksSession(name: string): boolean {
    const { hub, sessions, devices } = this.#context;
    return (
      hub.users.devices.added.has(name) &&
      devices.history.records.has(name) &&
      sessions.entryOf(name) === undefined &&
      !sessions.storeOf(name)?.deferredStarts.has(name)
    );
  }

  #noteIfOffline(name: string, atMs: number): void {
    const { hub, devices } = this.#context;
    const connections = devices.history.records.get(name)?.connections ?? [];
    const previous = connections.find(({ connectedAtMs = 0 }) => connectedAtMs <= atMs);
    if ((previous?.disconnectedAtMs ?? atMs) < atMs) this.#found.set(name, hub.clock.monotonic());
  }
}
