// How long commands wait: `mqtt.command_lifetime` for those that MQTT queues, and `mqtt.keep_commands` for the others.
import { messageAgeMs, messageTimeMs } from '../../../../storage/base/wall-time.ts';
import type { CutoffKind, Cutoffs } from '../../../port/hub.ts';
import { KEPT_LIFETIME_MS } from '../../../port/hub.ts';
import type { Hub } from '../../../port/index.ts';
import type { MqttOptions } from '../../options.ts';

export type LifetimeSettings = Pick<MqttOptions, 'commandLifetimeMs' | 'keptLifetimeMs'>;

const UNLIMITED = Number.POSITIVE_INFINITY;

/**
 * Measures ages at the moment of its creation. Its methods take a command's arrival stamp, and whether MQTT itself queues
 * the command. A producer chooses the timestamp, so a record without a stamp has no known age.
 */
export class Lifetime {
  readonly #hub: Hub;
  readonly #queuedMs: number;
  readonly #keptMs: number | undefined;
  readonly #cutoffs: Cutoffs;
  readonly #atMs: number;
  readonly #atMonotonicMs: number;

  constructor(hub: Hub, { commandLifetimeMs, keptLifetimeMs }: LifetimeSettings) {
    this.#hub = hub;
    this.#queuedMs = commandLifetimeMs || UNLIMITED;
    this.#keptMs = keptLifetimeMs === 0 ? UNLIMITED : keptLifetimeMs;
    this.#cutoffs = hub.commandCutoffs.current;
    this.#atMs = hub.clock.now();
    this.#atMonotonicMs = hub.clock.monotonic();
  }

  /** Whether only the default of `mqtt.keep_commands` limits the command. */
  isDefault(stamp: number, isQueued: boolean): boolean {
    return !isQueued && this.#keptMs === undefined && this.#followsUpgrade(stamp);
  }

  /** Infinite if there is no limit. */
  durationMs(stamp: number, isQueued: boolean): number {
    const reportedMs = this.#cutoffOf(stamp, isQueued)?.lifetimeMs ?? UNLIMITED;
    return Math.min(this.#settingMs(stamp, isQueued), reportedMs);
  }

  hasEnded(stamp: number, isQueued: boolean): boolean {
    const settingMs = this.#settingMs(stamp, isQueued);
    return this.isFinal(stamp, isQueued) || (settingMs < UNLIMITED && this.ageMs(stamp) >= settingMs);
  }

  /** Whether a cutoff has passed the command, so that no later setting or clock revives it. */
  isFinal(stamp: number, isQueued: boolean): boolean {
    return this.#cutoffOf(stamp, isQueued) !== undefined;
  }

  /** The cutoff that may pass the command now. One that MQTT queues must outlive both lifetimes, in case of a clean start. */
  dueCutoff(stamp: number): { readonly kind: CutoffKind; readonly lifetimeMs: number } | undefined {
    const [ageMs, keptMs] = [this.ageMs(stamp), this.#settingMs(stamp, false)];
    if (ageMs < keptMs) return undefined;
    if (ageMs >= this.#queuedMs) return { kind: 'all', lifetimeMs: Math.max(keptMs, this.#queuedMs) };
    return { kind: this.isDefault(stamp, false) ? 'default' : 'kept', lifetimeMs: keptMs };
  }

  /** Negative for a later command. One that arrived while the clock was ahead can seem younger than its successors. */
  ageMs(stamp: number): number {
    if (stamp === 0) return -1;
    const { clock, arrivals } = this.#hub;
    const arrivedAtMs = arrivals.timeOf(stamp);
    // If the clock is set during the connection, one of these is too large: the first after a step back, and the second
    // after a step forward.
    return Math.min(
      messageTimeMs(clock, this.#atMs) - messageTimeMs(clock, arrivedAtMs),
      messageAgeMs(clock, arrivedAtMs) - (clock.monotonic() - this.#atMonotonicMs),
    );
  }

  #settingMs(stamp: number, isQueued: boolean): number {
    if (this.isDefault(stamp, isQueued)) return KEPT_LIFETIME_MS;
    return isQueued ? this.#queuedMs : (this.#keptMs ?? UNLIMITED);
  }

  #followsUpgrade(stamp: number): boolean {
    return stamp > (this.#cutoffs.upgrade?.stamp ?? UNLIMITED);
  }

  #cutoffOf(stamp: number, isQueued: boolean) {
    const { all, kept, default: byDefault } = this.#cutoffs;
    const cutoffs = isQueued ? [all] : [kept, this.#followsUpgrade(stamp) ? byDefault : undefined, all];
    return cutoffs.find((cutoff) => cutoff !== undefined && stamp > 0 && stamp <= cutoff.stamp);
  }
}
