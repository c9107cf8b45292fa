// How long commands wait: `mqtt.command_lifetime` for those that MQTT queues, and `mqtt.keep_commands` for the others.
import { messageAgeMs, messageTimeMs } from '../../../../storage/base/wall-time.ts';
import { type CutoffKind, type Cutoffs, type Hub, KEPT_LIFETIME_MS } from '../../../port/hub.ts';
import type { MqttOptions } from '../../options.ts';

const UNLIMITED = Number.POSITIVE_INFINITY;

/**
 * Measures ages at the moment of its creation. Its methods take a command's arrival stamp, and whether MQTT itself queues
 * the command. A producer chooses the timestamp, so a record without a stamp has no known age.
 */
export class Lifetime {
  readonly #hub: Hub;
  /** The settings, in which 0 means no limit. */
  readonly #queuedMs: number;
  readonly #keptMs: number | undefined;
  readonly #cutoffs: Cutoffs;
  readonly #atMs: number;
  readonly #atMonotonicMs: number;
  /** Commands that arrived together have the same stamp, and an age takes several readings of the clock. */
  #last: { readonly stamp: number; readonly isQueued: boolean; readonly hasEnded: boolean } | undefined;

  constructor(hub: Hub, { commandLifetimeMs, keptLifetimeMs }: MqttOptions) {
    this.#hub = hub;
    this.#queuedMs = commandLifetimeMs;
    this.#keptMs = keptLifetimeMs;
    this.#cutoffs = hub.commandCutoffs.current;
    this.#atMs = hub.clock.now();
    // V8 allocates a fraction separately.
    this.#atMonotonicMs = Math.ceil(hub.clock.monotonic());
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
    if (stamp === this.#last?.stamp && isQueued === this.#last.isQueued) return this.#last.hasEnded;
    const hasEnded = this.isFinal(stamp, isQueued) || this.hasAge(stamp, this.#settingMs(stamp, isQueued));
    this.#last = { stamp, isQueued, hasEnded };
    return hasEnded;
  }

  /** Whether a cutoff has passed the command, so that no later setting or clock revives it. */
  isFinal(stamp: number, isQueued: boolean): boolean {
    return this.#cutoffOf(stamp, isQueued) !== undefined;
  }

  /** The cutoff that may pass the command now. One that MQTT queues must outlive both lifetimes, in case of a clean start. */
  dueCutoff(stamp: number): { readonly kind: CutoffKind; readonly lifetimeMs: number } | undefined {
    const keptMs = this.#settingMs(stamp, false);
    if (!this.hasAge(stamp, keptMs)) return undefined;
    const queuedMs = this.#settingMs(stamp, true);
    if (this.hasAge(stamp, queuedMs)) return { kind: 'all', lifetimeMs: Math.max(keptMs, queuedMs) };
    return { kind: this.isDefault(stamp, false) ? 'default' : 'kept', lifetimeMs: keptMs };
  }

  /** A command that arrived while the clock was ahead can seem younger than its successors. */
  hasAge(stamp: number, ageMs: number): boolean {
    if (stamp === 0 || ageMs === UNLIMITED) return false;
    const { clock, arrivals } = this.#hub;
    const arrivedAtMs = arrivals.timeOf(stamp);
    // If the clock is set during the connection, one of these is too large: the first after a step back, and the second
    // after a step forward.
    return (
      messageTimeMs(clock, this.#atMs) - messageTimeMs(clock, arrivedAtMs) >= ageMs &&
      messageAgeMs(clock, arrivedAtMs) - (clock.monotonic() - this.#atMonotonicMs) >= ageMs
    );
  }

  #settingMs(stamp: number, isQueued: boolean): number {
    if (this.isDefault(stamp, isQueued)) return KEPT_LIFETIME_MS;
    return (isQueued ? this.#queuedMs : this.#keptMs) || UNLIMITED;
  }

  #followsUpgrade(stamp: number): boolean {
    return stamp > (this.#cutoffs.upgrade?.stamp ?? UNLIMITED);
  }

  #cutoffOf(stamp: number, isQueued: boolean): Cutoffs['all'] {
    if (stamp === 0) return undefined;
    const { all, kept, default: byDefault } = this.#cutoffs;
    if (!isQueued && kept && stamp <= kept.stamp) return kept;
    if (!isQueued && byDefault && stamp <= byDefault.stamp && this.#followsUpgrade(stamp)) return byDefault;
    return all && stamp <= all.stamp ? all : undefined;
  }
}
