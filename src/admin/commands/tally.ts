// The outcome of one command for each of its recipients.
import * as z from 'zod';
import { milliseconds } from '../http/schemas.ts';
import type { StoredCommand } from './stored-command.ts';

export const OUTCOMES = ['acknowledged', 'sent', 'refused', 'dropped', 'waiting'] as const;
export const STATES = ['delivered', 'sent', 'dropped', 'waiting'] as const;
export type Outcome = (typeof OUTCOMES)[number];

export const outcomeSchema = z
  .strictObject({
    clientId: z.string(),
    outcome: z.enum(OUTCOMES),
    reason: z.string().nullable().meta({ description: 'Why the command was dropped or refused.' }),
    alreadySent: z.boolean().meta({ description: 'Whether the device may have a dropped command.' }),
    timeMs: milliseconds.nullable(),
  })
  .meta({ id: 'CommandOutcome', description: "A device's receipt, or `waiting` if it has none." });
export type DeviceOutcome = Readonly<z.output<typeof outcomeSchema>>;

/** A record of the receipts topic. */
export interface Receipt extends Pick<StoredCommand, 'mqttTopic' | 'topic' | 'partition' | 'offset'> {
  readonly clientId: string;
  readonly outcome: Outcome;
  readonly reason?: string;
  readonly alreadySent?: boolean;
}

export class Tally {
  readonly counts: Record<Outcome, number>;
  readonly #command: StoredCommand;
  /** The recipients that are not known to have the command. Undefined stands for `waiting`. */
  readonly #missing: Map<string, DeviceOutcome | undefined>;
  #latest: DeviceOutcome | undefined;

  constructor(command: StoredCommand, recipients: readonly string[]) {
    this.#command = command;
    this.#missing = new Map(recipients.map((name) => [name, undefined]));
    this.counts = { acknowledged: 0, sent: 0, refused: 0, dropped: 0, waiting: this.#missing.size };
  }

  get state(): (typeof STATES)[number] {
    if (this.counts.waiting > 0) return 'waiting';
    if (this.#missing.size > 0) return 'dropped';
    return this.counts.sent > 0 ? 'sent' : 'delivered';
  }

  /** The last receipt that counted. */
  get latest(): DeviceOutcome | undefined {
    return this.#latest;
  }

  get missingCount(): number {
    return this.#missing.size;
  }

  isWaiting(name: string): boolean {
    return this.#missing.has(name) && this.#missing.get(name) === undefined;
  }

  /** Takes out a device that has no outcome, and was not a recipient. */
  exclude(name: string): void {
    this.#missing.delete(name);
    this.counts.waiting--;
  }

  missingNames(): string[] {
    return [...this.#missing.keys()];
  }

  /** The first of the missing recipients by name. */
  missing(limit: number): DeviceOutcome[] {
    const names = limit === 0 ? [] : this.missingNames().sort().slice(0, limit);
    const waiting = { outcome: 'waiting', reason: null, alreadySent: false, timeMs: null } as const;
    return names.map((clientId) => this.#missing.get(clientId) ?? { clientId, ...waiting });
  }

  /** Ignores other subscribers, and other commands with the same ID. A delivery replaces a drop, and is final. */
  add(receipt: Receipt, timeMs: number): void {
    const { clientId, outcome, reason = null, alreadySent = false } = receipt;
    const { mqttTopic, topic, partition, offset } = this.#command;
    if (receipt.offset !== offset || receipt.partition !== partition || receipt.topic !== topic) return;
    if (receipt.mqttTopic !== mqttTopic || !this.#missing.has(clientId) || !OUTCOMES.includes(outcome))
      return;
    this.counts[this.#missing.get(clientId)?.outcome ?? 'waiting']--;
    this.counts[outcome]++;
    this.#latest = { clientId, outcome, reason, alreadySent, timeMs };
    if (outcome === 'acknowledged' || outcome === 'sent') this.#missing.delete(clientId);
    else this.#missing.set(clientId, this.#latest);
  }
}
