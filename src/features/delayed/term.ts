// The state that a scheduler and its lanes share during one period as the delay topic's leader.

import type {
  AppendRejected,
  DelayedPublish,
  DelayResolution,
  Hub,
  Partition,
  StateRecord,
  StateTable,
} from '../../../protocols/port/index.ts';
import { checkStoredPrincipal } from '../../../protocols/writes/record-access.ts';
import { toSentence } from '../../../protocols/writes/topic-rules.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import type { AppendBarrier } from './append-barrier.ts';
import type { Entry } from './due-index.ts';
import { CorrectedTimes } from './due-times.ts';
import { checkRecipient } from './former-device.ts';
import { resolveRecord } from './kafka-target.ts';
import { type LoadedMessage, MessageReader } from './message-reader.ts';
import type { Pending } from './pending.ts';
import type { Statistics } from './statistics.ts';

/** Maximum number of lanes with messages loaded in memory, apart from those of an ordered append. */
const ACTIVE_LANES_MAX = 64;

export interface TermServices {
  readonly hub: Hub;
  readonly table: StateTable;
  readonly barrier: AppendBarrier;
  readonly statistics: Statistics;
  resolvePublish(message: DelayedPublish): DelayResolution;
}

export class Term {
  readonly services: TermServices;
  readonly pending: Pending;
  readonly epoch: number;
  readonly reader: MessageReader;
  readonly lanePermits = new Semaphore(ACTIVE_LANES_MAX);
  /** Replaced after each jump of the clock. */
  times = new CorrectedTimes();
  isStopped = false;
  /** By `Entry.ownerHash`, the owners with pending appends. A cluster orders each like one connection. */
  readonly senders = new Map<number, { pendingCount: number; lastPartition: Partition | undefined }>();
  /** Unresolved appends and deletions per message offset. No new one may start while a message is held. */
  readonly #holds = new Map<number, number>();

  constructor(services: TermServices, pending: Pending) {
    this.services = services;
    this.pending = pending;
    this.epoch = services.table.epochOf(0);
    this.reader = new MessageReader(services.table);
  }

  /** Whether the message is pending and not held. The caller of {@link release} must reschedule the returned entries. */
  isAvailable(entry: Entry): boolean {
    return !this.#holds.has(entry.offset) && this.pending.index.get(entry) !== undefined;
  }

  hold(entries: readonly Entry[]): void {
    for (const { offset } of entries) this.#holds.set(offset, (this.#holds.get(offset) ?? 0) + 1);
  }

  /** Returns the entries that are still pending. */
  release(entries: readonly Entry[]): Entry[] {
    for (const { offset } of entries) {
      const count = this.#holds.get(offset)! - 1;
      if (count === 0) this.#holds.delete(offset);
      else this.#holds.set(offset, count);
    }
    return entries.filter((entry) => this.pending.index.get(entry) !== undefined);
  }

  /** Checks the sender's current permissions and resolves the target partition. */
  resolve({ entry, message }: LoadedMessage): DelayResolution {
    const { hub, resolvePublish } = this.services;
    const refusal = checkStoredPrincipal(hub, message.principal);
    if (refusal !== undefined) return { refused: refusal.refused, message: toSentence(refusal) };
    return (
      checkRecipient(hub, message) ??
      (message.protocol === 'mqtt' ? resolvePublish(message) : resolveRecord(hub, message, entry.sequence))
    );
  }

  async write(records: readonly StateRecord[]): Promise<AppendRejected | undefined> {
    const { table } = this.services;
    if (this.isStopped)
      return { refused: 'not-leader', message: 'this node no longer leads the delay topic' };
    return table.write(0, records);
  }
}

export function tombstoneOf({ key }: LoadedMessage): StateRecord {
  return { key, value: null };
}
