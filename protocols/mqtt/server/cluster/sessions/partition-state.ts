// The committed contents of one partition of `__mqtt_sessions`, for one period of leadership.
import type { Hub, StateRecord, StateTable } from '../../../../port/index.ts';
import type { Departure } from '../../../fleet/devices/departure.ts';
import { SessionStore, type SessionTable } from '../../../sessions/persistence/session-store.ts';
import { decodeHolder, type Holder } from '../../../sessions/state-records/holder-record.ts';
import { idOfKey, RECORD_KIND, type StoredWill } from '../../../sessions/state-records/session-records.ts';
import { decodeWillRecord } from '../../../sessions/state-records/will-record.ts';

/** An operation cannot complete now and must be repeated. */
export class RetryLater extends Error {
  readonly code = 'retry-later';
}

export interface ActiveHolder extends Holder {
  /** The highest write sequence seen under this leader epoch. */
  sequence: number;
  /** Set before the holder's deletion is written. */
  departure?: Departure;
}

const UNLOADED = { refused: 'not-leader', message: 'The session coordinator has moved' } as const;

export class PartitionState {
  readonly partition: number;
  readonly store: SessionStore;
  readonly holders = new Map<string, ActiveHolder>();
  /** Offsets of will records, by client ID and record ID. */
  readonly wills = new Map<string, Map<string, number>>();
  isLoaded = true;
  /** Called when a connection's start or end is committed. Not set during the replay. */
  onHolderChange: ((clientId: string, ended?: ActiveHolder, started?: Holder) => void) | undefined;
  readonly #clientByWillId = new Map<string, string>();
  readonly #table: SessionTable;

  /** @param table not called before the partition serves */
  constructor(hub: Hub, partition: number, table: () => StateTable, cacheBytes: number) {
    this.partition = partition;
    this.#table = {
      partitionOf: () => partition,
      stateOf: () => (this.isLoaded ? 'serving' : 'gone'),
      read: (_, offset) => table().read(partition, offset),
      scan: (...[, ...args]: Parameters<StateTable['scan']>) => table().scan(partition, ...args),
      // An operation can outlive the leadership under which it read its state.
      write: (_, records) => (this.isLoaded ? table().write(partition, records) : Promise.resolve(UNLOADED)),
    };
    this.store = SessionStore.onTable(hub, this.#table, cacheBytes);
  }

  /** Client IDs whose stored QoS 2 state may be incomplete. */
  get unscanned(): ReadonlySet<string> {
    return this.store.unscanned;
  }

  /** Commits and applies the records atomically. @throws RetryLater */
  async commit(records: readonly StateRecord[]): Promise<void> {
    const failure = await this.store.writeEncoded(this.partition, records);
    if (failure !== undefined) throw new RetryLater(failure.message);
  }

  async readWill(offset: number): Promise<StoredWill | undefined> {
    const value = (await this.#table.read(this.partition, offset))?.value;
    return value ? decodeWillRecord(value).will : undefined;
  }

  /** Every client ID with stored state. */
  clientIds(): Set<string> {
    return new Set([...this.store.index.clientIds(), ...this.holders.keys(), ...this.wills.keys()]);
  }

  apply(key: Buffer, value: Buffer | null, offset: number): void {
    if (key[0] === RECORD_KIND.HOLDER) this.#applyHolder(idOfKey(key), value);
    else if (key[0] === RECORD_KIND.WILL) this.#applyWill(idOfKey(key), value, offset);
    else this.store.apply(this.partition, key, value, offset);
  }

  #applyHolder(clientId: string, value: Buffer | null): void {
    const previous = this.holders.get(clientId);
    const holder = value === null ? undefined : decodeHolder(value);
    const isSame = previous?.connectionId === holder?.connectionId;
    if (holder === undefined) this.holders.delete(clientId);
    else this.holders.set(clientId, { ...holder, sequence: isSame ? (previous?.sequence ?? 0) : 0 });
    if (!isSame) this.onHolderChange?.(clientId, previous, holder);
  }

  #applyWill(recordId: string, value: Buffer | null, offset: number): void {
    const clientId = value === null ? this.#clientByWillId.get(recordId) : decodeWillRecord(value).clientId;
    if (clientId === undefined) return;
    const offsets = this.wills.get(clientId) ?? new Map<string, number>();
    if (value === null) {
      this.#clientByWillId.delete(recordId);
      offsets.delete(recordId);
      if (offsets.size === 0) this.wills.delete(clientId);
    } else {
      this.#clientByWillId.set(recordId, clientId);
      this.wills.set(clientId, offsets.set(recordId, offset));
    }
  }
}
