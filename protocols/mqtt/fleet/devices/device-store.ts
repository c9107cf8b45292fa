// Stores the last state of the devices of a single node or of one state partition. No client waits for these writes:
// changes are collected, and a device's record is written as it is at that time.
import type { Hub, Timer } from '../../../port/index.ts';
import { type DeviceStateRecords, encodeDeviceState } from '../../sessions/state-records/device-state.ts';
import type { DeviceHistory } from './device-history.ts';
import type { DeviceRecord } from './device-record.ts';

/** The minimum time between writes. A change after a quiet period is written at once. */
const WRITE_INTERVAL_MS = 100;
const RETRY_DELAY_MS = 5000;
const DEVICES_PER_WRITE = 500;

export class DeviceStore {
  readonly #hub: Hub;
  readonly #history: DeviceHistory;
  readonly #records: DeviceStateRecords;
  readonly #changed = new Set<string>();
  /** The devices whose only change is a repeated refusal. That waits for another change, or for the shutdown. */
  readonly #refusedAgain = new Set<string>();
  /** The devices that may have a record. */
  readonly #stored = new Set<string>();
  /** The values of {@link noteWriting}, until the device's next turn to be written. */
  readonly #writtenElsewhere = new Map<string, Buffer>();
  #timer: Timer | undefined;
  #writing: Promise<void> | undefined;
  #nextWriteMs = 0;
  #isClosed = false;

  constructor(hub: Hub, history: DeviceHistory, records: DeviceStateRecords) {
    this.#hub = hub;
    this.#history = history;
    this.#records = records;
  }

  noteLoaded(clientId: string): void {
    this.#stored.add(clientId);
  }

  isStored(clientId: string): boolean {
    return this.#stored.has(clientId);
  }

  /** The caller writes this value in the batch that will produce that state, so it need not be written again. */
  noteWriting(clientId: string, value: Buffer): void {
    // A pending write of the present state would overwrite the value.
    this.#changed.delete(clientId);
    this.#stored.add(clientId);
    this.#writtenElsewhere.set(clientId, value);
  }

  /** Call when a device has connected, disconnected or left the history. */
  noteChanged(clientId: string): void {
    this.#refusedAgain.delete(clientId);
    if (this.#keptRecord(clientId) !== undefined || this.#stored.has(clientId)) this.#changed.add(clientId);
    else this.#changed.delete(clientId);
    this.#schedule();
  }

  noteRefused(clientId: string, isRepeat: boolean): void {
    if (this.#keptRecord(clientId) === undefined) return;
    if (isRepeat) this.#refusedAgain.add(clientId);
    else this.noteChanged(clientId);
  }

  /** Resolves when every change has been written, or a write has failed. */
  async settled(): Promise<void> {
    await this.#writing;
    for (const clientId of this.#refusedAgain) this.noteChanged(clientId);
    this.#timer?.cancel();
    await this.#start();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  /**
   * While states are not kept, a record is deleted as soon as it is outdated. A client ID that was only refused is
   * kept only if it is an added device, because anyone can invent others.
   */
  #keptRecord(clientId: string): DeviceRecord | undefined {
    const record = this.#history.keepsStates ? this.#history.records.get(clientId) : undefined;
    return record?.connectCount === 0 && !this.#hub.users.devices.added.has(clientId) ? undefined : record;
  }

  #schedule(): void {
    if (this.#changed.size === 0 || this.#writing !== undefined || this.#isClosed) return;
    const { clock } = this.#hub;
    this.#timer ??= clock.setTimer(
      Math.max(0, this.#nextWriteMs - clock.monotonic()),
      () => void this.#start(),
    );
  }

  #start(): Promise<void> {
    this.#timer = undefined;
    this.#writing ??= this.#writeChanged().then((delayMs) => {
      this.#writing = undefined;
      this.#nextWriteMs = this.#hub.clock.monotonic() + delayMs;
      this.#schedule();
    });
    return this.#writing;
  }

  /** Resolves with the delay before the next write. Never rejects. */
  async #writeChanged(): Promise<number> {
    const clientIds = [...this.#changed];
    for (let start = 0; start < clientIds.length && !this.#isClosed; start += DEVICES_PER_WRITE) {
      const values = new Map<string, Buffer | null>();
      for (const clientId of clientIds.slice(start, start + DEVICES_PER_WRITE)) {
        if (!this.#changed.delete(clientId)) continue;
        const state = this.#keptRecord(clientId)?.state;
        const value = state === undefined ? null : encodeDeviceState(state);
        const written = this.#writtenElsewhere.get(clientId);
        this.#writtenElsewhere.delete(clientId);
        if (written === undefined || !value?.equals(written)) values.set(clientId, value);
        this.#stored.add(clientId);
      }
      const failure = await this.#records.write(values);
      for (const [clientId, value] of values) {
        if (failure !== undefined) this.#changed.add(clientId);
        else if (value === null) this.#stored.delete(clientId);
      }
      if (failure === undefined) continue;
      if (failure.refused !== 'not-leader')
        this.#hub.log.warn('mqtt-devices-not-stored', { message: failure.message });
      return RETRY_DELAY_MS;
    }
    return WRITE_INTERVAL_MS;
  }
}
