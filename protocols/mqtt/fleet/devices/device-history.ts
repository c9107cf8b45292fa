// The records of connected and recently seen devices. In a cluster, a node has those of the client IDs that it
// coordinates. Offline devices share a memory limit; when it is full, the users above an equal share lose their oldest.
import { ageMs } from '../../../../storage/base/wall-time.ts';
import type { ClientDenials, Clock, DeviceRefusal } from '../../../port/index.ts';
import type { DeviceState } from '../../sessions/state-records/device-state.ts';
import { isAssignedClientId } from '../../wire/packets/assigned-client-id.ts';
import type { Arrival, Departure } from './departure.ts';
import { DeviceRecord } from './device-record.ts';

/** Evicting down to this part of the limit amortises the scan. */
const EVICTION_TARGET = 0.9;
const EXPIRY_INTERVAL_MS = 3_600_000;

export class DeviceHistory {
  /** Estimated memory of the offline devices' records. */
  offlineBytes = 0;
  evictions = 0;
  /** Whether the devices' states are stored, and so expire. */
  keepsStates = false;
  /** A stored device leaves the history when it has been offline for this long. */
  retentionMs = Number.POSITIVE_INFINITY;
  /** Called when a device has been evicted or has expired. */
  onRemoved: ((clientId: string, partition: number) => void) | undefined;
  onRefused: ((clientId: string, partition: number, isRepeat: boolean) => void) | undefined;
  #nextExpiryMs = 0;
  readonly #clock: Clock;
  readonly #bytesMax: number;
  /** In order of their last change. */
  readonly #records = new Map<string, DeviceRecord>();

  constructor(clock: Clock, bytesMax: number) {
    this.#clock = clock;
    this.#bytesMax = bytesMax;
  }

  get records(): ReadonlyMap<string, DeviceRecord> {
    return this.#records;
  }

  connected(clientId: string, arrival: Arrival, partition = 0): void {
    this.#change(clientId, partition, (record) => record.connect(arrival, this.#clock.now()));
  }

  disconnected(clientId: string, departure: Departure): void {
    const record = this.#records.get(clientId);
    if (!record?.isConnected) return;
    this.#change(clientId, 0, () => record.disconnect(departure, this.#clock.now()));
    if (this.keepsStates && isTool(clientId, record)) this.#remove(clientId, record);
  }

  /** The state that {@link disconnected} would produce, and whether it would be kept. Changes nothing. */
  preview(clientId: string, departure: Departure): { state: DeviceState; isKept: boolean } | undefined {
    const record = this.#records.get(clientId);
    if (!record?.isConnected) return undefined;
    const copy = record.copy();
    copy.disconnect(departure, this.#clock.now());
    return { state: copy.state, isKept: this.keepsStates && !isTool(clientId, copy) };
  }

  refused(clientId: string, refusal: DeviceRefusal, partition = 0): void {
    const isRepeat = this.#change(clientId, partition, (record) => record.refuse(refusal));
    this.onRefused?.(clientId, partition, isRepeat);
  }

  denied(clientId: string, denials: ClientDenials): void {
    if (this.#records.has(clientId)) this.#change(clientId, 0, (record) => record.deny(denials));
  }

  restore(clientId: string, state: DeviceState, partition: number): void {
    this.#change(clientId, partition, (record) => record.restore(state));
  }

  /** Removes the devices that have been offline for too long. No timer calls it, so an idle hub stays idle. */
  expire(): void {
    this.#nextExpiryMs = this.#clock.monotonic() + EXPIRY_INTERVAL_MS;
    if (this.keepsStates) for (const clientId of this.#records.keys()) this.expireDevice(clientId);
  }

  expireDevice(clientId: string): void {
    const record = this.#records.get(clientId);
    if (record === undefined || record.isConnected || !this.keepsStates) return;
    const changedAtMs = Math.max(record.lastConnection?.disconnectedAtMs ?? 0, record.refusals[0]?.atMs ?? 0);
    if (ageMs(this.#clock, changedAtMs) > this.retentionMs) this.#remove(clientId, record);
  }

  /** Removes an offline device, unless it has connected since that time. */
  removeEarlier(clientId: string, timeMs: number): void {
    const record = this.#records.get(clientId);
    if (record?.isConnected === false && (record.lastConnection?.connectedAtMs ?? 0) < timeMs)
      this.#remove(clientId, record);
  }

  /** Drops the devices of a state partition that another node now coordinates. */
  forget(partition: number): void {
    for (const [clientId, record] of this.#records)
      if (record.partition === partition) this.#delete(clientId);
  }

  #change<T>(clientId: string, partition: number, change: (record: DeviceRecord) => T): T {
    const record = this.#delete(clientId) ?? new DeviceRecord(partition);
    const result = change(record);
    this.#records.set(clientId, record);
    this.offlineBytes += offlineBytesOf(clientId, record);
    if (this.offlineBytes > this.#bytesMax) this.#evict();
    if (this.#clock.monotonic() >= this.#nextExpiryMs) this.expire();
    return result;
  }

  #remove(clientId: string, { partition }: DeviceRecord): void {
    this.#delete(clientId);
    this.onRemoved?.(clientId, partition);
  }

  #delete(clientId: string): DeviceRecord | undefined {
    const record = this.#records.get(clientId);
    if (record === undefined) return undefined;
    this.#records.delete(clientId);
    this.offlineBytes -= offlineBytesOf(clientId, record);
    return record;
  }

  #evict(): void {
    const targetBytes = this.#bytesMax * EVICTION_TARGET;
    const usage = new Map<string | null | undefined, number>();
    for (const [clientId, record] of this.#records) {
      if (record.isConnected) continue;
      usage.set(ownerOf(record), (usage.get(ownerOf(record)) ?? 0) + offlineBytesOf(clientId, record));
    }
    for (const [clientId, record] of this.#evictionOrder()) {
      if (this.offlineBytes <= targetBytes) return;
      const usedBytes = usage.get(ownerOf(record)) ?? 0;
      if (record.isConnected || usedBytes <= targetBytes / usage.size) continue;
      usage.set(ownerOf(record), usedBytes - offlineBytesOf(clientId, record));
      this.#remove(clientId, record);
      this.evictions++;
    }
  }

  /** One-off clients go first, so that a script with a new client ID for each message cannot displace dead devices. */
  *#evictionOrder(): Iterable<[string, DeviceRecord]> {
    for (const entry of this.#records) if (isOneOff(entry[1])) yield entry;
    yield* this.#records;
  }
}

function isOneOff({ connectCount, lastConnection: last }: DeviceRecord): boolean {
  return connectCount === 1 && last?.disconnectReason === 'client-disconnect';
}

/** Each call of a tool such as mosquitto_pub would otherwise be listed as a dead device for months. */
function isTool(clientId: string, record: DeviceRecord): boolean {
  return isOneOff(record) && isAssignedClientId(clientId);
}

/** Client IDs that were only refused count as one user, because anyone can invent them. */
function ownerOf({ lastConnection: last }: DeviceRecord): string | null | undefined {
  return last === undefined ? null : last.user;
}

function offlineBytesOf(clientId: string, record: DeviceRecord): number {
  return record.isConnected ? 0 : record.bytes + 2 * clientId.length;
}
