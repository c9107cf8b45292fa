// Watches this node's disk and its links to the other nodes, and publishes their faults in the node's record.
import { isDeepStrictEqual } from 'node:util';
import type { NodeCondition, Timer } from '../../../protocols/port/index.ts';
import type { LogStore } from '../../../storage/index.ts';
import type { ClusterConfig } from '../../config/cluster.ts';
import type { NodeHealthReport } from '../metadata/cluster-records.ts';
import type { NodeContext } from '../metadata/context.ts';
import type { Heartbeats } from './heartbeats.ts';
import type { MountWatch } from './mount-watch.ts';

/** Durations are counted in ticks, so a pause of the process does not add to them. */
const TICK_MS = 250;
const STALL_MIN_MS = 500;
/** How long a stalled disk or a cut link must work again before it is trusted, so that leadership does not flap. */
const RECOVERY_MS = 10_000;

interface NodeHealthOptions {
  readonly store: LogStore;
  readonly heartbeats: Heartbeats;
  readonly mount: MountWatch | undefined;
  /** Returns the current configuration, which a reload can change. */
  config(): Pick<ClusterConfig, 'replicaLagMaxMs' | 'suspectAfterMs'>;
  publish(report: NodeHealthReport | undefined): void;
}

export class NodeHealth {
  readonly #context: NodeContext;
  readonly #options: NodeHealthOptions;
  #report: NodeHealthReport | undefined;
  #timer: Timer;
  #nowMs = 0;
  #oldestWrite: object | undefined;
  #oldestWriteSinceMs = 0;
  #diskFault: string | undefined;
  #stalledAtMs = Number.NEGATIVE_INFINITY;
  /** By the broker epoch of the other node. */
  readonly #links = new Map<
    number,
    { readonly suspectedSinceMs: number; suspectedAtMs: number; isCut: boolean }
  >();

  constructor(context: NodeContext, options: NodeHealthOptions) {
    this.#context = context;
    this.#options = options;
    this.#timer = context.clock.setTimer(TICK_MS, () => this.#tick());
  }

  /** The current fault of the disk or the shared volume. The report keeps the condition for longer. */
  get diskFault(): string | undefined {
    return this.#diskFault;
  }

  close(): void {
    this.#timer.cancel();
  }

  #tick(): void {
    const { clock, log } = this.#context;
    const { store, heartbeats, publish } = this.#options;
    this.#timer = clock.setTimer(TICK_MS, () => this.#tick());
    this.#nowMs += TICK_MS;
    store.context.disk.keepMeasuring();
    this.#checkDisk();
    this.#checkLinks();
    const conditions: NodeCondition[] = [];
    if (store.isDiskSpaceLow) conditions.push('disk-full');
    if (this.#nowMs - this.#stalledAtMs < RECOVERY_MS) conditions.push('disk-stalled');
    if (heartbeats.isCutOff) conditions.push('isolated');
    const unreachable = [...this.#links].flatMap(([brokerEpoch, { isCut }]) => (isCut ? [brokerEpoch] : []));
    const report = conditions.length + unreachable.length === 0 ? undefined : { conditions, unreachable };
    if (isDeepStrictEqual(report, this.#report)) return;
    this.#report = report;
    publish(report);
    const unreachableNodes = [...this.#context.view.live].flatMap(([nodeId, brokerEpoch]) =>
      unreachable.includes(brokerEpoch) ? [nodeId] : [],
    );
    if (report === undefined) log.info('node-healthy');
    else log.warn('node-impaired', { conditions, unreachableNodes, reason: this.#diskFault });
  }

  /** Half of `replica_lag_max` leaves the other half for the handover. */
  #checkDisk(): void {
    const { store, mount, config } = this.#options;
    const { oldest } = store.context.pendingWrites;
    if (oldest !== this.#oldestWrite) this.#oldestWriteSinceMs = this.#nowMs;
    this.#oldestWrite = oldest;
    const limitMs = Math.max(STALL_MIN_MS, config().replicaLagMaxMs / 2);
    const isOverdue = oldest !== undefined && this.#nowMs - this.#oldestWriteSinceMs >= limitMs;
    const mountFault = mount?.poll(this.#nowMs, limitMs);
    this.#diskFault = isOverdue ? 'the disk does not complete writes' : mountFault;
    if (this.#diskFault !== undefined) this.#stalledAtMs = this.#nowMs;
  }

  /** A link counts as cut if the node is suspected for long enough that it would have been evicted if all agreed. */
  #checkLinks(): void {
    const { heartbeats, config } = this.#options;
    const nowMs = this.#nowMs;
    // The other nodes send no heartbeats to an evicted node, so their silence says nothing about single links.
    if (heartbeats.isCutOff) {
      this.#links.clear();
      return;
    }
    for (const brokerEpoch of heartbeats.suspectedEpochs()) {
      const link = this.#links.get(brokerEpoch) ?? {
        suspectedSinceMs: nowMs,
        suspectedAtMs: nowMs,
        isCut: false,
      };
      link.suspectedAtMs = nowMs;
      link.isCut ||= nowMs - link.suspectedSinceMs >= config().suspectAfterMs;
      this.#links.set(brokerEpoch, link);
    }
    const liveEpochs = [...this.#context.view.live.values()];
    for (const [brokerEpoch, { suspectedAtMs, isCut }] of this.#links) {
      if (!liveEpochs.includes(brokerEpoch) || nowMs - suspectedAtMs > (isCut ? RECOVERY_MS : 0))
        this.#links.delete(brokerEpoch);
    }
  }
}
