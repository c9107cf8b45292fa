// Drives the pending erasures. Every node has a coordinator, and that of the cluster's controller is active. Two can
// overlap, because every step is safe to repeat.

import type { MessagingDirectory } from '../../protocols/port/index.ts';
import { mapConcurrently } from '../../storage/base/concurrently.ts';
import { delay } from '../../storage/base/timeout.ts';
import type { BrokerConfig } from '../config/broker-config.ts';
import type { Cutoff } from '../hub/erasures/records.ts';
import { Selection, type Target } from '../hub/erasures/selection.ts';
import type { LocalHub } from '../hub/hub.ts';
import { Job, type JobParts, stored } from './job.ts';
import type { Nodes } from './nodes.ts';
import { RETAINED_TOPIC, searchedTopics } from './scope.ts';

/** The pause between two steps doubles from the first of these to the second. */
const PAUSE_MS_MIN = 10;
const PAUSE_MS_MAX = 500;
/** A shorter wait is normal, such as that for a flush or an election. */
const REPORTED_AFTER_MS = 3000;
const CANCELLATIONS_PENDING_MAX = 16;

export interface CoordinatorStatus {
  /** The uncompressed size of the segments that have yet to be searched, on all replicas. */
  readonly remainingBytes?: number | undefined;
  readonly obstacle?: string | undefined;
}

export interface CoordinatorOptions {
  readonly hub: LocalHub;
  readonly nodes: Nodes;
  config(): BrokerConfig;
  messaging(): MessagingDirectory | undefined;
}

export class Coordinator {
  readonly #options: CoordinatorOptions;
  readonly #parts: JobParts;
  #job: Job | undefined;
  #obstacle: { readonly message: string; readonly sinceMs: number } | undefined;
  #pauseMs = PAUSE_MS_MIN;
  #isRunning = false;
  #isClosed = false;

  constructor(options: CoordinatorOptions) {
    this.#options = options;
    this.#parts = { ...options, deleteRetained: (selection) => this.#deleteRetained(selection) };
  }

  get status(): CoordinatorStatus {
    const { message, sinceMs = 0 } = this.#obstacle ?? {};
    const isLasting = this.#options.hub.clock.monotonic() - sinceMs >= REPORTED_AFTER_MS;
    return { remainingBytes: this.#job?.remainingBytes, obstacle: isLasting ? message : undefined };
  }

  /** Call after each change of the erasures. */
  wake(): void {
    this.#pauseMs = PAUSE_MS_MIN;
    if (!this.#isRunning) void this.#run();
  }

  close(): void {
    this.#isClosed = true;
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    const { cluster, clock, erasures } = this.#options.hub;
    this.#isRunning = true;
    while (erasures.records.pending.size > 0 && !this.#isClosed) {
      if (cluster.controller() === cluster.nodeId) await this.#step();
      else this.#job = this.#obstacle = undefined;
      await delay(clock, this.#pauseMs);
      this.#pauseMs = Math.min(2 * this.#pauseMs, PAUSE_MS_MAX);
    }
    this.#job = this.#obstacle = undefined;
    this.#isRunning = false;
  }

  /** An erasure that cannot start does not hold up those that have. */
  async #step(): Promise<void> {
    let message: string | undefined;
    const note = (error: Error): void => {
      message ??= error.message;
    };
    await this.#start().catch(note);
    await this.#advance().catch(note);
    const sinceMs = this.#obstacle?.sinceMs ?? this.#options.hub.clock.monotonic();
    this.#obstacle = message === undefined ? undefined : { message, sinceMs };
  }

  /** Takes the cutoffs of new erasures, and keeps their old commands from reaching the devices. */
  async #start(): Promise<void> {
    const { hub, messaging } = this.#options;
    const { erasures } = hub;
    const uncut = erasures.withoutCutoff();
    if (uncut.size > 0) await stored(erasures.setCutoff(uncut, await this.#cutoff()));
    const targets = erasures.targets().filter(({ receiptStamp }) => receiptStamp === 0);
    if (targets.length === 0) return;
    // A cancellation makes the device reconnect, and it would then get its retained commands.
    await this.#deleteRetained(new Selection(hub, targets));
    const cancelled: Target[] = [];
    let refusal: string | undefined;
    await mapConcurrently(targets, CANCELLATIONS_PENDING_MAX, async (target) => {
      const result = await messaging()
        ?.devices.cancel(target.name)
        .catch(({ message }: Error) => ({ refused: 'unavailable', message }) as const);
      if (result?.refused !== 'unavailable') cancelled.push(target);
      else refusal = `the commands of ${target.name} cannot be cancelled: ${result.message}`;
    });
    if (cancelled.length > 0)
      await stored(erasures.setProgress(cancelled, { receiptStamp: (await this.#cutoff()).stamp }));
    if (refusal !== undefined) throw new Error(refusal);
  }

  /** New erasures wait for the running job, so that it ends. They join one that is stuck, on the replicas that work. */
  async #advance(): Promise<void> {
    const { hub, config } = this.#options;
    const targets = hub.erasures.targets().filter(({ receiptStamp }) => receiptStamp > 0);
    if (this.#job === undefined || (this.status.obstacle !== undefined && !includesAll(this.#job, targets))) {
      if (targets.length === 0) return;
      const selection = new Selection(hub, targets);
      this.#job = new Job(this.#parts, selection, searchedTopics(hub, config(), selection.filters));
    }
    const job = this.#job;
    if (!(await job.advance())) return;
    this.#job = undefined;
    hub.log.info('erasure-done', { devices: job.selection.targets.length });
  }

  /** The latest of the live nodes' cutoffs, because their clocks differ. */
  async #cutoff(): Promise<Cutoff> {
    const { hub, nodes } = this.#options;
    const cutoffs = await Promise.all(nodes.live.map((nodeId) => nodes.call(nodeId, 'cutoff', undefined)));
    cutoffs.push(hub.erasures.now());
    return {
      stamp: Math.max(...cutoffs.map(({ stamp }) => stamp)),
      timeMs: Math.max(...cutoffs.map(({ timeMs }) => timeMs)),
    };
  }

  async #deleteRetained(selection: Selection): Promise<void> {
    const { hub, messaging } = this.#options;
    if (hub.topics.get(RETAINED_TOPIC) === undefined) return;
    if (!(await messaging()?.devices.eraseRetained(selection.filters, selection.includes)))
      throw new Error('the retained messages cannot be deleted now');
  }
}

function includesAll({ selection }: Job, targets: readonly Target[]): boolean {
  const stamps = new Map(selection.targets.map(({ name, stamp }) => [name, stamp]));
  return targets.every(({ name, stamp }) => stamps.get(name) === stamp);
}
