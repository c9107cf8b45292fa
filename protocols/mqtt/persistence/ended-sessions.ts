// Drops the messages that a stored session still has when it ends. Their receipts precede the session's deletion.

import { Semaphore } from '../../../storage/base/semaphore.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import { ownerOf } from '../../access/owners.ts';
import { anonymousPrincipal, isDeleted } from '../../access/principals.ts';
import { isBridgeSession } from '../../mapping/bridge-names.ts';
import { isShared } from '../../mapping/topic-filter.ts';
import type { Hub } from '../../port/index.ts';
import type { Devices } from '../devices/devices.ts';
import type { MqttOptions } from '../options.ts';
import type { DropReason } from '../outcomes/outcome.ts';
import type { Outcomes, Recipient } from '../outcomes/outcomes.ts';
import type { QueuedMessage, Queues } from '../reader/queues.ts';
import { byTopicPartition } from '../state-records/log-positions.ts';
import type { IndexEntry } from './session-index.ts';
import type { SessionStore } from './session-store.ts';

export type EndReason = Extract<
  DropReason,
  'clean-start' | 'session-expired' | 'session-deleted' | 'disconnected'
>;

// Without receipts, the scan only serves diagnosis, and must not keep a client waiting.
const MESSAGES_MAX = 1000;
const SCAN_MS = 1000;
/** Further sessions wait if they may owe receipts, and otherwise end without a scan. */
const SCANS_MAX = 256;
/** Sessions outlast an unreadable partition for this long, which covers a failover. Damage must not lock devices out. */
const UNREADABLE_WAIT_MS = 30_000;

interface EndedSessionsOptions {
  readonly hub: Hub;
  readonly queues: Queues;
  readonly outcomes: Outcomes;
  readonly devices: Devices;
  readonly settings: Pick<MqttOptions, 'bridges'>;
}

export class EndedSessions {
  readonly #options: EndedSessionsOptions;
  #scanCount = 0;
  readonly #receiptScans = new Semaphore(SCANS_MAX);
  /** Each session's first incomplete scan since its last connection. */
  readonly #failures = new WeakMap<
    IndexEntry,
    { readonly atMs: number; readonly disconnectedAtMs: number }
  >();

  constructor(options: EndedSessionsOptions) {
    this.#options = options;
  }

  /** Returns why the session cannot be deleted yet, if so. Never rejects. */
  async dropMessages(store: SessionStore, clientId: string, reason: EndReason): Promise<string | undefined> {
    const { hub, outcomes, devices, settings } = this.#options;
    const entry = store.index.get(clientId);
    if (entry === undefined || isBridgeSession(settings.bridges, clientId)) return undefined;
    const { subscriptionCount, inFlightCount } = store.index.summaryOf(clientId) ?? {};
    if (!subscriptionCount && !inFlightCount) return undefined;
    const principal = entry.owner ?? anonymousPrincipal('', '');
    const client: Recipient = {
      clientId,
      principal,
      owner: ownerOf(hub.access, principal),
      sendSecond: 0,
      sendCount: 0,
      replayEnds: undefined,
      blockAt: 0,
      blockSerial: 0,
      delivered: 0,
      dropped: 0,
      lastWarning: undefined,
      receipts: undefined,
      onUnblocked() {},
    };
    const ownCause = entry.expirySeconds === 0 ? 'disconnected' : reason;
    const cause = isDeleted(hub.users, entry.owner) ? 'session-deleted' : ownCause;
    if (outcomes.writesReceipts(client)) {
      const problem = await this.#dropAll(store, entry, client, cause);
      if (problem !== undefined) return problem;
    } else if (this.#scanCount < SCANS_MAX) await this.#dropFirst(store, client, cause);
    devices.noteDropped(clientId, client.dropped);
    return undefined;
  }

  async #dropFirst(store: SessionStore, client: Recipient, reason: EndReason): Promise<void> {
    let remaining = MESSAGES_MAX;
    this.#scanCount++;
    const scan = this.#scan(store, client, reason, () => remaining-- > 0).finally(() => this.#scanCount--);
    await withDeadline(this.#options.hub.clock, SCAN_MS, scan);
    // Later records may belong to the client's next session.
    remaining = 0;
  }

  async #dropAll(
    store: SessionStore,
    entry: IndexEntry,
    client: Recipient,
    reason: EndReason,
  ): Promise<string | undefined> {
    let isWritten = true;
    const settle = async () => (isWritten &&= (await client.receipts?.settle()) !== false);
    const isComplete = await this.#receiptScans.run(() =>
      this.#scan(store, client, reason, () => client.receipts?.hasRoom !== false || settle()),
    );
    await settle();
    client.receipts?.close(0);
    if (!isWritten) return 'The receipts of the session cannot be written';
    if (isComplete) return undefined;
    const { clock, log } = this.#options.hub;
    const nowMs = clock.monotonic();
    const { disconnectedAtMs } = entry;
    const earlier = this.#failures.get(entry);
    const atMs = earlier?.disconnectedAtMs === disconnectedAtMs ? earlier.atMs : nowMs;
    this.#failures.set(entry, { atMs, disconnectedAtMs });
    if (nowMs - atMs < UNREADABLE_WAIT_MS) return 'The queue of the session cannot be read';
    log.error('mqtt-receipts-lost', { clientId: client.clientId });
    return undefined;
  }

  /** Returns whether every message was dropped. @param proceeds is asked before each message */
  async #scan(
    store: SessionStore,
    client: Recipient,
    reason: EndReason,
    proceeds: () => boolean | Promise<boolean>,
  ): Promise<boolean> {
    const { hub, queues, outcomes } = this.#options;
    const { clientId } = client;
    const drop = async (
      { message, partition, offset, verdict, origin: { logSource } }: QueuedMessage,
      isReplay = false,
    ) => {
      if (!(await proceeds())) return false;
      const origin = { source: partition, sourceOffset: offset, isReplay, logSource };
      outcomes.record(client, verdict === 'send' ? reason : verdict, message, origin, 0);
      return true;
    };
    try {
      const stored = await store.peek(clientId);
      if (stored === undefined) return true;
      const stale = (await hub.cluster.multiNode?.dataPlane.refreshOffsets()) ?? [];
      const isSubscribed = (onlyTopic: string) =>
        stored.subscriptions.some(
          ({ filter }) => !isShared(filter) && hub.mapping.topicsFor(filter, { onlyTopic }).length > 0,
        );
      let isComplete = ![...new Set(stale.map(({ topic }) => topic))].some(isSubscribed);
      for (const wantsReceipt of [undefined, true]) {
        const sent = stored.inFlight?.filter(
          (entry) => entry.awaited !== 'pubcomp' && entry.wantsReceipt === wantsReceipt,
        );
        if (!(await queues.visitPositions(sent ?? [], (item) => drop(item, !wantsReceipt))))
          isComplete = false;
      }
      client.replayEnds = stored.replayEnds && byTopicPartition(stored.replayEnds);
      const queue = queues.ofStored(clientId, stored, store.index.get(clientId)?.owner);
      return (await queues.visit(queue, (item) => drop(item))) && isComplete;
    } catch (error) {
      hub.log.warn('mqtt-queue-not-read', { clientId, error });
      return false;
    }
  }
}
