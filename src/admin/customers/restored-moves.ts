// Repeats the effects of the moves, erasures and fresh starts that followed a restored point. The point has the commands
// that they cancelled, and may have history that was gone when a new customer got the device. Until a device is settled
// here, it cannot connect, and its customer cannot see it.

import { inProcessPrincipal } from '../../../protocols/access/principals.ts';
import type { DeviceCustomers, Service } from '../../../protocols/port/index.ts';
import { RetryTimer } from '../../../storage/base/retry-timer.ts';
import type { LocalHub } from '../../hub/hub.ts';
import type { AdminTarget } from '../http/target.ts';

const RETRY = { minMs: 20, maxMs: 2000 };
const BATCH_SIZE = 1000;
/** A search can be incomplete while partitions open. After this time, doubt counts as history. */
const DOUBT_MS_MAX = 60_000;

export class RestoredMoves implements Service {
  readonly #hub: LocalHub;
  readonly #messaging: () => AdminTarget['messaging'];
  readonly #retry: RetryTimer;
  #doubtSinceMs: number | undefined;
  #isClosed = false;

  constructor(hub: LocalHub, messaging: () => AdminTarget['messaging']) {
    this.#hub = hub;
    this.#messaging = messaging;
    this.#retry = new RetryTimer(hub.clock, RETRY);
  }

  async start(): Promise<void> {
    void this.#run();
  }

  close(): void {
    this.#isClosed = true;
    this.#retry.cancel();
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    const { cluster, log, users } = this.#hub;
    const customers = users.deviceLogins?.customers;
    const names = customers?.unsettled() ?? [];
    if (customers === undefined || names.length === 0) return;
    for (let start = 0; start < names.length && !this.#isClosed; start += BATCH_SIZE) {
      if (cluster.controller() !== cluster.nodeId) break;
      await this.#settle(customers, names.slice(start, start + BATCH_SIZE)).catch((error: unknown) =>
        log.warn('restored-move-waits', { error }),
      );
    }
    if (!this.#isClosed) this.#retry.schedule(() => void this.#run());
  }

  /** Leaves out the devices that have to wait. */
  async #settle(customers: DeviceCustomers, names: readonly string[]): Promise<void> {
    const [{ cancelCommands }, { findHistory }] = [await import('./assign.ts'), await import('./history.ts')];
    const hub = this.#hub;
    const target = { hub, messaging: this.#messaging() };
    const { records } = hub.erasures;
    // An erasure has deleted the waiting and retained commands once it has progress.
    const started = names.filter((name) => !records.pending.has(name) || records.progressOf(name));
    const moved = started.filter((name) => customers.laterChangeOf(name)?.hasLeftCustomer);
    const cancellations = await cancelCommands(target, moved);
    const waiting = new Set(moved.filter((name) => !cancellations.has(name)));
    for (const name of started) {
      const untilMs = customers.laterChangeOf(name)?.leftoversUntilMs;
      if (untilMs !== undefined && (await target.messaging?.devices.deleteLeftovers(name, untilMs)))
        waiting.add(name);
    }

    const checked = started.filter(
      (name) => customers.laterChangeOf(name)?.hadNoHistory && !waiting.has(name),
    );
    const erasing = new Set(checked.filter((name) => records.pending.has(name)));
    const others = checked.filter((name) => !erasing.has(name));
    const histories = [
      ...(await findHistory(target, '', [...erasing], 'unerasable')),
      ...(await findHistory(target, '', others, 'all')),
    ];
    if (this.#isClosed) return;
    for (const [name, history] of histories) if (history === 'unknown' && this.#mayRetry()) waiting.add(name);
    const exposed = histories.map(([name]) => name).filter((name) => !waiting.has(name));
    const outcomes = await customers.release(inProcessPrincipal('restore'), exposed);
    if (!Array.isArray(outcomes)) throw new Error('the devices cannot be taken from their customers');
    for (const name of exposed) hub.log.warn('restored-device-unassigned', { name });
    const failure = await customers.settle(started.filter((name) => !waiting.has(name)));
    if (failure !== undefined) throw new Error(failure.message);
  }

  #mayRetry(): boolean {
    const nowMs = this.#hub.clock.monotonic();
    this.#doubtSinceMs ??= nowMs;
    return nowMs - this.#doubtSinceMs < DOUBT_MS_MAX;
  }
}
