// Delivery to a lagging session. It reads the session's queue as fast as the client accepts messages, and rejoins live
// delivery at the dispatchers' positions.
import { assert } from '../../../storage/base/assert.ts';
import type { Semaphore } from '../../../storage/base/semaphore.ts';
import type { Partition, Timer } from '../../port/index.ts';
import { QueueCursor } from '../reader/queue-cursor.ts';
import { QueueReader, type QueueReaderOptions } from '../reader/queue-reader.ts';
import type { Session } from '../session/session.ts';
import { type Lag, type LogSource, sessionCursor } from '../subscriptions/log-source.ts';
import { BacklogSender, type BacklogSenderOptions, type SenderHost } from './backlog-sender.ts';

const RETRY_MS = 1000;
/** Minimum interval between two checks of a session's count limit. */
const LIMIT_INTERVAL_MS = 1000;

export type CatchUpOptions = BacklogSenderOptions &
  QueueReaderOptions & { readonly lagging: Set<Session>; readonly passes: Semaphore };

export class CatchUp implements Lag, SenderHost {
  readonly #session: Session;
  readonly #options: CatchUpOptions;
  readonly #sender: BacklogSender;
  /** Exists only while the session lags. */
  #reader: QueueReader | undefined;
  /** No cursors, pause or hold. In a large fan-out, asking the reader would cost CPU cache misses for each delivery. */
  #isLive = true;
  /** Restored cursors that were ahead of their dispatchers. The session is live there, but must not store a lower one. */
  #aheadOffsets: Map<LogSource, number> | undefined;
  /** True while in-flight messages are being resent. */
  #isPaused = false;
  #hasMovedCursor = false;
  /** The partitions whose in-flight messages are postponed. */
  #held: ReadonlySet<Partition> | undefined;
  #isRunning = false;
  /** Whether {@link resume} was called since the sender last had to wait. */
  #isPassDue = false;
  #limitDueAtMs = 0;
  #retryTimer: Timer | undefined;
  #onQueueSent: (() => void) | undefined;
  #closed = false;

  constructor(session: Session, options: CatchUpOptions) {
    this.#session = session;
    this.#options = options;
    this.#sender = new BacklogSender(session, options, this);
  }

  isLagging(source: LogSource): boolean {
    return this.#reader?.cursors.has(source) === true;
  }

  offsetOf(source: LogSource): number | undefined {
    const offset = this.#reader?.cursors.get(source)?.offset;
    if (offset !== undefined || this.#aheadOffsets === undefined) return offset;
    const aheadOffset = this.#aheadOffsets.get(source) ?? 0;
    return aheadOffset > source.position ? aheadOffset : undefined;
  }

  divergentSources(): Iterable<LogSource> {
    for (const [source, offset] of this.#aheadOffsets ?? [])
      if (source.closed || offset <= source.position) this.#aheadOffsets?.delete(source);
    return [...(this.#reader?.cursors.keys() ?? []), ...(this.#aheadOffsets?.keys() ?? [])];
  }

  pause(): void {
    this.#isPaused = true;
    this.#isLive = false;
  }

  defers(source: LogSource, offset: number): boolean {
    if (this.#isLive) return false;
    const cursor = this.#reader?.cursors.get(source);
    if (cursor !== undefined) cursor.noteMatch(offset);
    else if (this.#isPaused || this.#reader?.hasWork) this.begin(source, offset);
    else if (this.isHeld(source)) {
      this.begin(source, offset);
      // The other partitions wait until a pass has set this cursor aside.
      this.resume();
    } else return false;
    return true;
  }

  isHeld({ partition }: LogSource): boolean {
    return this.#held?.has(partition) === true;
  }

  begin(source: LogSource, offset: number): void {
    if (this.#closed) return;
    assert(!this.isLagging(source), 'a live message never overtakes the backlog of its partition');
    const cursor = this.#createCursor(source, offset);
    cursor.noteMatch(offset);
    this.#openReader().add(cursor);
  }

  rewind(source: LogSource, offset: number): void {
    if (this.#closed) return;
    const cursor = this.#createCursor(source, offset);
    const previousEnd = this.#reader?.cursors.get(source)?.replayEnd ?? 0;
    cursor.isReplay = true;
    cursor.replayEnd = Math.max(previousEnd, sessionCursor(this.#session, source));
    this.#aheadOffsets?.delete(source);
    this.#openReader().add(cursor);
  }

  restoreCursor(source: LogSource, offset: number): boolean {
    assert(this.#isPaused && !this.isLagging(source), 'a cursor is restored once, before delivery starts');
    return this.#openReader().addUnlessEmpty(this.#createOfflineCursor(source, offset));
  }

  moveCursor(source: LogSource, offset: number): void {
    this.pause();
    this.#hasMovedCursor = true;
    this.#openReader().add(this.#createOfflineCursor(source, offset));
  }

  #createOfflineCursor(source: LogSource, offset: number): QueueCursor {
    const cursor = this.#createCursor(source, offset);
    cursor.offlineEnd = source.position;
    if (offset > source.position) {
      this.#aheadOffsets ??= new Map();
      this.#aheadOffsets.set(source, offset);
    }
    return cursor;
  }

  #createCursor(source: LogSource, offset: number): QueueCursor {
    return new QueueCursor(source, offset, this.#options.hub.clock.now());
  }

  #openReader(): QueueReader {
    this.#isLive = false;
    if (!this.#closed) this.#options.lagging.add(this.#session);
    this.#reader ??= new QueueReader(this.#session, this.#sender, this.#options);
    return this.#reader;
  }

  #closeReader(): void {
    this.#options.lagging.delete(this.#session);
    this.#reader?.close();
    this.#reader = undefined;
    this.#isLive = this.#held === undefined;
  }

  queueCursors(): QueueCursor[] {
    return [...(this.#reader?.cursors.values() ?? [])].filter(({ isReplay }) => !isReplay);
  }

  subscriptionsChanged(): void {
    this.#reader?.resetSearch();
  }

  start(held?: ReadonlySet<Partition>): void {
    if (this.#hasMovedCursor) return;
    if (this.#held !== undefined && this.#held.size !== held?.size) this.#reader?.retryUnreadable();
    this.#held = held;
    this.#isPaused = false;
    // Cursors without a backlog should neither defer live messages nor wait for a pass.
    this.#reader?.seekAll();
    this.#goLiveIfDone();
    this.resume();
  }

  get isQueueFirst(): boolean {
    return this.#onQueueSent !== undefined;
  }

  sendQueueFirst(): Promise<void> | undefined {
    if (!this.queueCursors().some(({ offset, offlineEnd }) => offset < offlineEnd)) return undefined;
    return new Promise((resolve) => {
      this.#onQueueSent = resolve;
      this.resume();
    });
  }

  yieldToRetained(): void {
    this.#onQueueSent?.();
    this.#onQueueSent = undefined;
  }

  readonly resume = (): void => {
    if (!this.#reader?.hasWork) {
      this.yieldToRetained();
      return;
    }
    if (this.#isPaused || (this.#session.retained?.isSending && !this.isQueueFirst)) return;
    this.#isPassDue = true;
    if (!this.#isRunning) void this.#run();
  };

  suspend(): void {
    this.#isPassDue = false;
  }

  close(): void {
    this.#closed = true;
    this.yieldToRetained();
    this.#retryTimer?.cancel();
    this.#closeReader();
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    const { hub, passes, queues } = this.#options;
    const session = this.#session;
    this.#isRunning = true;
    try {
      while (this.#isPassDue && !this.#isPaused && this.#reader?.hasWork) {
        if (queues.limitsOf(session).queueCountMax > 0 && hub.clock.monotonic() >= this.#limitDueAtMs) {
          await queues.markDisplaced(queues.ofSession(session), () => session.holdsDenied());
          this.#limitDueAtMs = hub.clock.monotonic() + LIMIT_INTERVAL_MS;
        }
        await this.#reader?.pass(passes);
      }
    } catch (error) {
      hub.log.error('mqtt-queue-not-read', { clientId: session.clientId, error });
      this.retryLater();
    }
    this.#isRunning = false;
    this.#sender.logLimited();
    if (!this.#reader?.hasWork) this.yieldToRetained();
  }

  onCaughtUp(source: LogSource): void {
    for (const { starts } of this.#session.subscriptions.values()) {
      const start = starts.get(source);
      if (start !== undefined && start <= source.position) starts.delete(source);
    }
    this.#goLiveIfDone();
  }

  #goLiveIfDone(): void {
    if (this.#isPaused || this.#reader?.cursors.size) return;
    this.#closeReader();
  }

  retryLater(): void {
    if (this.#closed) return;
    this.#retryTimer ??= this.#options.hub.clock.setTimer(RETRY_MS, () => {
      this.#retryTimer = undefined;
      this.#reader?.retryUnreadable();
      this.resume();
    });
  }
}
