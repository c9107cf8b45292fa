// Detects a shared volume that is unmounted or hangs, including on a node that writes nothing.
import { errorCodeOf, isOutOfDescriptors } from '../../../storage/index.ts';
import type { SharedVolume } from '../../../storage/volume/index.ts';

const MOUNT_CHECK_INTERVAL_MS = 2000;

export class MountWatch {
  readonly #volume: SharedVolume;
  readonly #volumeId: string;
  /** At most one check is in flight, because a hung mount holds a thread for each. */
  #isChecking = false;
  #startedAtMs = 0;
  #fault: string | undefined;

  constructor(volume: SharedVolume, volumeId: string) {
    this.#volume = volume;
    this.#volumeId = volumeId;
  }

  /** Starts a check if one is due, and returns the known fault. Readiness shows it without a login, so it names no path. */
  poll(nowMs: number, timeoutMs: number): string | undefined {
    const elapsedMs = nowMs - this.#startedAtMs;
    if (this.#isChecking) {
      if (elapsedMs >= timeoutMs) return 'the shared volume does not respond';
    } else if (elapsedMs >= MOUNT_CHECK_INTERVAL_MS) {
      this.#startedAtMs = nowMs;
      void this.#check(); // never rejects
    }
    return this.#fault;
  }

  async #check(): Promise<void> {
    const volume = this.#volume;
    this.#isChecking = true;
    try {
      await volume.checkMarker(this.#volumeId);
      // An NFS client can read the marker from its cache, but asks the server for the free space.
      await volume.fileSystem.freeBytes(volume.directory).catch(() => {});
      this.#fault = undefined;
    } catch (error) {
      if (isOutOfDescriptors(error)) return;
      const code = errorCodeOf(error) ?? 'its marker file cannot be read';
      const reason = code === 'data-directory' ? 'its marker file is missing or corrupt' : code;
      this.#fault = `the shared volume is unusable (${reason}); check the mount of cluster.shared_dir`;
    } finally {
      this.#isChecking = false;
    }
  }
}
