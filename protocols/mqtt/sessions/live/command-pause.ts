// Withholds commands from a device that is still connected, but has probably stopped reading.
import type { Clock, Timer } from '../../../port/index.ts';

export class CommandPause {
  /** The device's DISCONNECT, or the end of its input, waits behind throttled publishes. No further command is sent. */
  hasLeft = false;
  #timer: Timer | undefined;
  #wake: (() => void) | undefined;

  get isActive(): boolean {
    return this.#timer !== undefined;
  }

  get isIdle(): boolean {
    return !this.hasLeft && !this.isActive;
  }

  /** A command at QoS 1 is repeated if the device does not read it, so only a departure stops it. */
  stops(isAtQos0: boolean): boolean {
    return this.hasLeft || (isAtQos0 && this.isActive);
  }

  /** For one caller at a time, which must check {@link stops} again. */
  whenEnded(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }

  /** Stops the commands at QoS 0 for `durationMs`, and again for as long as `continues` returns true. */
  begin(clock: Clock, durationMs: number, continues: () => boolean): void {
    this.#timer?.cancel();
    this.#timer = clock.setTimer(durationMs, () => {
      if (continues()) this.begin(clock, durationMs, continues);
      else this.end();
    });
  }

  end(): void {
    this.#timer?.cancel();
    this.#wake?.();
    this.#timer = this.#wake = undefined;
  }
}
