// Closes a cluster node's MQTT ports while it cannot serve devices. Most clients try the next address of a name only if
// the TCP connection fails. After a refused CONNECT, they would return to the same node for ever.
import type { ListeningPorts } from '../../../net/listening-ports.ts';
import type { Clock, Logger, MultiNode, Timer } from '../../../port/index.ts';

const TICK_MS = 250;

interface GateOptions {
  readonly multiNode: MultiNode;
  readonly clock: Clock;
  readonly log: Logger;
  /** The current listeners. */
  listeners(): readonly { readonly name: string; readonly ports: ListeningPorts }[];
}

export class PortGate {
  readonly #options: GateOptions;
  #timer: Timer;
  /** Counted in ticks, so that a pause of the process closes nothing. */
  #cutOffMs = 0;
  #reason: string | undefined;
  #isReopening = false;

  constructor(options: GateOptions) {
    this.#options = options;
    this.#timer = options.clock.setTimer(TICK_MS, () => this.#tick());
  }

  close(): void {
    this.#timer.cancel();
  }

  #tick(): void {
    const { multiNode, clock, log, listeners } = this.#options;
    this.#timer = clock.setTimer(TICK_MS, () => this.#tick());
    this.#cutOffMs = multiNode.isCutOff() ? this.#cutOffMs + TICK_MS : 0;
    const reason = this.#reasonToClose();
    if (reason !== undefined) {
      if (reason !== this.#reason) log.warn('mqtt-ports-closed', { reason });
      this.#reason = reason;
      for (const { ports } of listeners()) ports.suspend();
    } else if (this.#reason !== undefined && !this.#isReopening) void this.#reopen();
  }

  #reasonToClose(): string | undefined {
    const { operations, leaseTtlMs } = this.#options.multiNode;
    if (operations.isDrained) return 'the node is drained';
    return this.#cutOffMs > leaseTtlMs ? 'the node has lost contact with the cluster' : undefined;
  }

  /** Never rejects. The next tick repeats a failed attempt. */
  async #reopen(): Promise<void> {
    const { log, listeners } = this.#options;
    this.#isReopening = true;
    let hasFailed = false;
    for (const { name, ports } of listeners())
      await ports.reopen().catch((error: unknown) => {
        hasFailed = true;
        log.error('mqtt-listener-failed', { listener: name, error });
      });
    this.#isReopening = false;
    if (hasFailed || this.#reasonToClose() !== undefined) return;
    this.#reason = undefined;
    log.info('mqtt-ports-opened');
  }
}
