// The records of connected and recently seen devices. In a cluster, a node has those of the client IDs that it
// coordinates. Offline devices share a memory limit; when it is full, the users above an equal share lose their oldest.
import type { Clock, DeviceRefusal } from '../../port/index.ts';
import type { Arrival, Departure } from './departure.ts';
import { DeviceRecord } from './device-record.ts';

/** Evicting down to this part of the limit amortises the scan. */
const EVICTION_TARGET = 0.9;

export class DeviceHistory {
  /** Estimated memory of the offline devices' records. */
  offlineBytes = 0;
  evictions = 0;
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
    if (this.#records.get(clientId)?.isConnected)
      this.#change(clientId, 0, (record) => record.disconnect(departure, this.#clock.now()));
  }

  refused(clientId: string, refusal: DeviceRefusal, partition = 0): void {
    this.#change(clientId, partition, (record) => record.refuse(refusal));
  }

  /** Drops the devices of a state partition that another node now coordinates. */
  forget(partition: number): void {
    for (const [clientId, record] of this.#records)
      if (record.partition === partition) this.#delete(clientId);
  }

  #change(clientId: string, partition: number, change: (record: DeviceRecord) => void): void {
    const record = this.#delete(clientId) ?? new DeviceRecord(partition);
    change(record);
    this.#records.set(clientId, record);
    this.offlineBytes += offlineBytesOf(clientId, record);
    if (this.offlineBytes > this.#bytesMax) this.#evict();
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
    for (const [clientId, record] of this.#records) {
      if (this.offlineBytes <= targetBytes) return;
      const usedBytes = usage.get(ownerOf(record)) ?? 0;
      if (record.isConnected || usedBytes <= targetBytes / usage.size) continue;
      usage.set(ownerOf(record), usedBytes - offlineBytesOf(clientId, record));
      this.#delete(clientId);
      this.evictions++;
    }
  }
}

/** Client IDs that were only refused count as one user, because anyone can invent them. */
function ownerOf({ connections: [last] }: DeviceRecord): string | null | undefined {
  return last === undefined ? null : last.user;
}

function offlineBytesOf(clientId: string, record: DeviceRecord): number {
  return record.isConnected ? 0 : record.bytes + 2 * clientId.length;
}
