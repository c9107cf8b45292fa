// Drops the messages that a session still has when it ends, is cancelled or unsubscribes. Their receipts precede the
// change of the stored session.

import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import { Semaphore } from '../../../../storage/base/semaphore.ts';
import { withDeadline } from '../../../../storage/base/timeout.ts';
import { ownerOf } from '../../../access/owners.ts';
import { anonymousPrincipal, isDeleted } from '../../../access/principals.ts';
import { isBridgeSession } from '../../../mapping/bridge-names.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import { isShared } from '../../../mapping/topic-filter.ts';
import type { Hub, Principal } from '../../../port/index.ts';
import type { MqttOptions } from '../../options.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { DropReason } from '../../sessions/outcomes/outcome.ts';
import type { Outcomes, Recipient } from '../../sessions/outcomes/outcomes.ts';
import type { IndexEntry } from '../../sessions/persistence/session-index.ts';
import type { SessionContents, SessionStore } from '../../sessions/persistence/session-store.ts';
import type { StoredInFlight } from '../../sessions/state-records/delivery-record.ts';
import type { HeldCommand } from '../../sessions/state-records/held-record.ts';
import { byTopicPartition } from '../../sessions/state-records/log-positions.ts';
import { positionOfOrigin } from '../../sessions/subscriptions/log-source.ts';
import { PASSES_MAX } from '../backlog/queue-reader.ts';
import type { Forecast, Queue, QueuedMessage, Queues } from '../backlog/queues.ts';

export type EndReason = Extract<
  DropReason,
  'clean-start' | 'session-expired' | 'session-deleted' | 'disconnected'
>;

// The scan of the messages without receipts only serves diagnosis, and must not keep a client waiting.
const MESSAGES_MAX = 1000;
const SCAN_MS = 1000;
/** Further sessions wait if they may owe receipts, and otherwise end without a scan. */
const SCANS_MAX = 256;
/** After UNSUBSCRIBE, this many scans may continue beyond {@link SCAN_MS}. Further ones end there. */
const BACKGROUND_SCANS_MAX = 1024;
/** Sessions outlast an unreadable partition for this long, which covers a failover. Damage must not lock devices out. */
const UNREADABLE_WAIT_MS = 30_000;
const RECEIPTS_UNWRITTEN = 'The receipts of the session cannot be written';

/** The messages that a session gives up. */
export interface Backlog {
  /** A result of `Queues.ofStored`. */
  readonly queue: Queue;
  readonly unacknowledged: readonly StoredInFlight[];
  readonly held?: readonly HeldCommand[] | undefined;
  readonly replayEnds: Recipient['replayEnds'];
  readonly interruptedStamp?: SessionContents['interruptedStamp'];
  /** False if the leader of a subscribed partition did not report its end. */
  readonly isCurrent: boolean;
  /** Whether the session keeps this message of the queue. */
  keeps?(item: QueuedMessage): boolean;
  readonly loadForecast?: (() => Promise<Forecast | undefined>) | undefined;
}

interface Scan {
  readonly client: Recipient;
  readonly reason: DropReason;
  readonly writesReceipts: boolean;
  read(): Backlog | Promise<Backlog | undefined>;
  /** The queued messages so far that would otherwise have been sent or held. */
  waitingCount: number;
  /** Set if an added device's retained commands are collected here instead of being dropped. */
  retained?: HeldCommand[];
}

/** `requests` are the unacknowledged messages, and the queued ones that ask for receipts. */
type ScanPart = 'all' | 'requests' | 'others';
type ScanFailure = 'unwritten' | 'unreadable';

interface EndedSessionsOptions {
  readonly hub: Hub;
  readonly queues: Queues;
  readonly outcomes: Outcomes;
  /** Counts the dropped messages in the history of a device; see fleet/devices/devices.ts. */
  readonly devices: {
    noteDropped(clientId: string, count: number): void;
    noteDroppedAtConnect(clientId: string, count: number): void;
    reportDropped(clientId: string, count: number): void;
  };
  readonly forecasts: {
    of(clientId: string, stored: SessionContents): Promise<Forecast | undefined>;
    isRetainedCommand(item: QueuedMessage): boolean;
  };
  readonly settings: Pick<MqttOptions, 'bridges'>;
}

export class EndedSessions {
  readonly #options: EndedSessionsOptions;
  #scanCount = 0;
  #backgroundScanCount = 0;
  readonly #receiptScans = new Semaphore(SCANS_MAX);
  /** A scan keeps its pass while it waits for its receipts to be written. */
  readonly #passes = new Semaphore(PASSES_MAX);
  /** Each session's first incomplete scan since its last connection. */
  readonly #failures = new WeakMap<
    IndexEntry,
    { readonly atMs: number; readonly disconnectedAtMs: number }
  >();

  constructor(options: EndedSessionsOptions) {
    this.#options = options;
  }

  /**
   * Returns why the session cannot be deleted yet, if so. Never rejects.
   * @param keeps selects the queued commands of an added device. Its other commands are then kept too
   */
  async dropMessages(
    store: SessionStore,
    clientId: string,
    reason: EndReason,
    keeps?: Backlog['keeps'],
  ): Promise<string | undefined> {
    const { hub, devices, settings } = this.#options;
    const entry = store.index.get(clientId);
    if (entry === undefined || isBridgeSession(settings.bridges, clientId)) return undefined;
    const { subscriptionCount, inFlightCount } = store.index.summaryOf(clientId) ?? {};
    if (!subscriptionCount && !inFlightCount && entry.chunks.length === 0) return undefined;
    const ownCause = entry.expirySeconds === 0 ? 'disconnected' : reason;
    const cause = isDeleted(hub.users, entry.owner) ? 'session-deleted' : ownCause;
    let backlog: Promise<Backlog | undefined> | undefined;
    const read = () =>
      (backlog ??= this.readBacklog(store, clientId).then((all) =>
        all && keeps ? withoutCommands(all, keeps) : all,
      ));
    const scan = this.#createScan(clientId, entry.owner, cause, read);
    const problem = this.#obstacleOf(await this.#dropRequests(scan), entry, clientId);
    if (problem !== undefined) return problem;
    await this.#dropFirst(scan);
    if (reason === 'clean-start') devices.noteDroppedAtConnect(clientId, scan.client.dropped);
    else devices.noteDropped(clientId, scan.client.dropped);
    return undefined;
  }

  /**
   * Returns the number of messages that were waiting, or else why they must stay queued. A retained command is not
   * dropped, because the device would still get it when it subscribes. Never rejects.
   */
  async dropCancelled(
    entry: IndexEntry,
    clientId: string,
    backlog: Backlog,
  ): Promise<{ readonly cancelled: number; readonly retained: readonly HeldCommand[] } | string> {
    const retained: HeldCommand[] = [];
    const scan = { ...this.#createScan(clientId, entry.owner, 'cancelled', () => backlog), retained };
    const problem = this.#obstacleOf(await this.#dropAll(scan, 'all'), entry, clientId);
    if (problem === undefined) this.#options.devices.noteDropped(clientId, scan.client.dropped);
    return problem ?? { cancelled: scan.waitingCount, retained };
  }

  /** Drops the commands of a device that has no session yet. Returns their number, or else why they must stay. */
  async dropDeferred(name: string, queue: Queue, reason: DropReason): Promise<number | string> {
    const backlog = { queue, unacknowledged: [], replayEnds: undefined, isCurrent: true };
    const scan = this.#createScan(name, { name, listener: '', remoteAddress: '' }, reason, () => backlog);
    const failure = await this.#dropAll(scan, 'all');
    if (failure === 'unwritten') return RECEIPTS_UNWRITTEN;
    if (failure === 'unreadable') this.#options.hub.log.error('mqtt-receipts-lost', { clientId: name });
    return scan.waitingCount;
  }

  /** The number of commands that {@link dropCancelled} would spare. */
  async countRetained({ queue, held = [], loadForecast }: Backlog): Promise<number> {
    const { queues, forecasts } = this.#options;
    const forecast = await loadForecast?.();
    if (forecast === undefined) return 0;
    let count = 0;
    const visit = (item: QueuedMessage) => {
      if (forecasts.isRetainedCommand(item) && forecast(item) === 'send') count++;
      return true;
    };
    await queues.visitPositions(held, visit);
    await queues.visit(queue, visit, undefined, this.#passes);
    return count;
  }

  /**
   * Drops the requests for receipts, and then all other messages. `finished` does not wait for a scan of the others that
   * continues in the background. Neither promise rejects.
   */
  dropUnsubscribed(session: Session, backlog: Backlog): { receipts: Promise<void>; finished: Promise<void> } {
    const { hub, devices } = this.#options;
    const { clientId, principal } = session;
    const interruptedStamp = session.durable?.interruptedStamp;
    const scan = this.#createScan(clientId, principal, 'unsubscribed', () => ({
      ...backlog,
      interruptedStamp,
    }));
    const count = (): void => {
      if (session.closed) devices.reportDropped(clientId, scan.client.dropped);
      else session.dropped += scan.client.dropped;
      scan.client.dropped = 0;
    };
    const receipts = this.#dropRequests(scan).then((failure) => {
      if (failure !== undefined) hub.log.error('mqtt-receipts-lost', { clientId });
      count();
    });
    const dropOthers = async (): Promise<void> => {
      let proceeds = true;
      const run = this.#run(scan, scan.writesReceipts ? 'others' : 'all', () => proceeds).then(count);
      if ((await withDeadline(hub.clock, SCAN_MS, run)) !== 'deadline') return;
      proceeds = this.#backgroundScanCount++ < BACKGROUND_SCANS_MAX;
      const ended = run.then(() => this.#backgroundScanCount--);
      if (!proceeds) await ended;
    };
    return { receipts, finished: receipts.then(dropOthers) };
  }

  /** Like {@link dropUnsubscribed}, for held commands. Resolves once they have their receipts. */
  dropHeld(session: Session, held: readonly HeldCommand[]): Promise<void> {
    const queue = this.#options.queues.ofStored(session.clientId, { subscriptions: [], cursors: [] });
    const backlog = { queue, unacknowledged: [], held, replayEnds: undefined, isCurrent: true };
    return this.dropUnsubscribed(session, backlog).receipts;
  }

  /** Undefined if there is no session. Rejects if it cannot be read. */
  async readBacklog(store: SessionStore, clientId: string): Promise<Backlog | undefined> {
    const { hub, queues, forecasts } = this.#options;
    const stored = await store.peek(clientId);
    if (stored === undefined) return undefined;
    const filters = [...stored.subscriptions, ...(stored.ended ?? [])].flatMap(({ filter }) =>
      isShared(filter) ? [] : filter,
    );
    const stale =
      (await hub.cluster.multiNode?.dataPlane.refreshScope(mappingOf(hub).scopes.of(filters))) ?? [];
    let forecast: Promise<Forecast | undefined> | undefined;
    return {
      loadForecast: () => (forecast ??= forecasts.of(clientId, stored)),
      queue: queues.ofStored(clientId, stored, store.index.get(clientId)?.owner),
      unacknowledged: stored.inFlight?.filter(({ awaited }) => awaited !== 'pubcomp') ?? [],
      held: stored.held,
      replayEnds: stored.replayEnds && byTopicPartition(stored.replayEnds),
      interruptedStamp: stored.interruptedStamp,
      isCurrent: stale.length === 0,
    };
  }

  #createScan(clientId: string, user: Principal | undefined, reason: DropReason, read: Scan['read']): Scan {
    const principal = user ?? anonymousPrincipal('', '');
    const client: Recipient = {
      clientId,
      principal,
      owner: ownerOf(this.#options.hub.access, principal),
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
    return {
      client,
      reason,
      read,
      writesReceipts: this.#options.outcomes.writesReceipts(client),
      waitingCount: 0,
    };
  }

  async #dropRequests(scan: Scan): Promise<ScanFailure | undefined> {
    return scan.writesReceipts ? this.#dropAll(scan, 'requests') : undefined;
  }

  async #dropFirst(scan: Scan): Promise<void> {
    if (this.#scanCount >= SCANS_MAX) return;
    let remaining = MESSAGES_MAX;
    this.#scanCount++;
    const run = this.#run(scan, scan.writesReceipts ? 'others' : 'all', () => remaining-- > 0).finally(
      () => this.#scanCount--,
    );
    await withDeadline(this.#options.hub.clock, SCAN_MS, run);
    // Later records may belong to the client's next session.
    remaining = 0;
  }

  async #dropAll(scan: Scan, part: ScanPart): Promise<ScanFailure | undefined> {
    const { client } = scan;
    let isWritten = true;
    const settle = async () => (isWritten &&= (await client.receipts?.settle()) !== false);
    const isComplete = await this.#receiptScans.run(() =>
      this.#run(scan, part, () => client.receipts?.hasRoom !== false || settle()),
    );
    await settle();
    client.receipts?.close(0);
    if (!isWritten) return 'unwritten';
    return isComplete ? undefined : 'unreadable';
  }

  /** Returns why the session must keep its messages after this scan, if so. */
  #obstacleOf(failure: ScanFailure | undefined, entry: IndexEntry, clientId: string): string | undefined {
    if (failure === 'unwritten') return RECEIPTS_UNWRITTEN;
    if (failure === undefined) {
      this.#failures.delete(entry);
      return undefined;
    }
    const { clock, log } = this.#options.hub;
    const nowMs = clock.monotonic();
    const { disconnectedAtMs } = entry;
    const earlier = this.#failures.get(entry);
    const atMs = earlier?.disconnectedAtMs === disconnectedAtMs ? earlier.atMs : nowMs;
    this.#failures.set(entry, { atMs, disconnectedAtMs });
    if (nowMs - atMs < UNREADABLE_WAIT_MS) return 'The queue of the session cannot be read';
    log.error('mqtt-receipts-lost', { clientId });
    return undefined;
  }

  /** Returns whether every message was dropped. @param proceeds is asked before each message */
  async #run(scan: Scan, part: ScanPart, proceeds: () => boolean | Promise<boolean>): Promise<boolean> {
    const { hub, queues, outcomes, forecasts } = this.#options;
    const { client, reason } = scan;
    const drop = async (
      {
        message,
        partition,
        offset,
        verdict,
        origin: { logSource, stamp },
      }: Omit<QueuedMessage, 'verdict'> & { readonly verdict: ReturnType<Forecast> },
      sent?: Pick<StoredInFlight, 'wantsReceipt'>,
    ) => {
      if (!(await proceeds())) return false;
      const isReplay = sent !== undefined && !sent.wantsReceipt;
      const origin = { source: partition, sourceOffset: offset, isReplay, logSource, stamp };
      outcomes.record(
        client,
        verdict === 'send' ? reason : verdict,
        message,
        origin,
        0,
        sent && { alreadySent: true },
      );
      return true;
    };
    try {
      const backlog = await scan.read();
      if (backlog === undefined) return true;
      let isComplete = backlog.isCurrent;
      client.durable = { interruptedStamp: backlog.interruptedStamp };
      for (const wantsReceipt of part === 'others' ? [] : [undefined, true]) {
        const sent = backlog.unacknowledged.filter((entry) => entry.wantsReceipt === wantsReceipt);
        if (!(await queues.visitPositions(sent, (item) => drop(item, { wantsReceipt })))) isComplete = false;
      }
      const isInPart = ({ message }: QueuedMessage) =>
        part === 'all' || (message.receiptId !== undefined) === (part === 'requests');
      client.replayEnds = undefined;
      const loaded = await backlog.loadForecast?.();
      const forecast: Forecast = loaded ?? (({ verdict }) => verdict);
      const spares = (item: QueuedMessage, held?: HeldCommand): boolean => {
        if (!scan.retained || !loaded || !forecasts.isRetainedCommand(item)) return false;
        const unsent = { wasSent: false, isUnrepeatable: false, sends: 0, waits: 0 };
        scan.retained.push(held ?? { ...positionOfOrigin(item.origin), ...unsent });
        return true;
      };
      const dropHeld = async (item: QueuedMessage, command: HeldCommand) => {
        if (!isInPart(item)) return proceeds();
        const verdict = item.message.remainingMs <= 0 ? 'expired' : forecast(item);
        if (verdict === 'send' && !command.wasSent && spares(item, command)) return proceeds();
        if (verdict === 'send' && !command.wasSent) scan.waitingCount++;
        return drop({ ...item, verdict }, command.wasSent ? { wantsReceipt: true } : undefined);
      };
      if (!(await queues.visitPositions(backlog.held ?? [], dropHeld))) isComplete = false;
      client.replayEnds = backlog.replayEnds;
      const dropQueued = async (item: QueuedMessage) => {
        // `keeps` tests every remaining filter.
        if (backlog.keeps !== undefined) await yieldIfDue('backlog', client.owner);
        if (!isInPart(item) || backlog.keeps?.(item)) return proceeds();
        const verdict = forecast(item);
        if (verdict === 'send' && spares(item)) return proceeds();
        if (verdict === 'send' || verdict === 'not-authorized') scan.waitingCount++;
        return drop({ ...item, verdict });
      };
      const { queue } = backlog;
      const subscriber = { ...queue.subscriber, queryOptions: { onlyRequests: part === 'requests' } };
      return (
        (await queues.visit({ ...queue, subscriber }, dropQueued, undefined, this.#passes)) && isComplete
      );
    } catch (error) {
      hub.log.warn('mqtt-queue-not-read', { clientId: client.clientId, error });
      return false;
    }
  }
}

function withoutCommands(backlog: Backlog, keeps: NonNullable<Backlog['keeps']>): Backlog {
  const unacknowledged = backlog.unacknowledged.filter(({ commandSends }) => !commandSends);
  return { ...backlog, unacknowledged, held: [], keeps, loadForecast: undefined };
}
