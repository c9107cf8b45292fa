// Releases the descriptors of closed segments. Otherwise each file that was ever used stays open until the cache is full.
import type { Clock } from '../base/environment.ts';
import type { OpenFiles } from '../files/open-files.ts';
import { DESCRIPTOR_SWEEP_MS } from '../limits.ts';
import type { Segment } from './segment.ts';

export class DescriptorSweep {
  readonly #files: OpenFiles;
  readonly #clock: Clock;
  #sweptAtMs: number;

  constructor(files: OpenFiles, clock: Clock) {
    this.#files = files;
    this.#clock = clock;
    this.#sweptAtMs = clock.monotonic();
  }

  /** The last written file stays open. It may have unflushed data, whose writeback error a new descriptor could miss. */
  runIfDue(logs: readonly { readonly segments: readonly Segment[] }[]): void {
    if (this.#clock.monotonic() - this.#sweptAtMs < DESCRIPTOR_SWEEP_MS) return;
    this.#sweptAtMs = this.#clock.monotonic();
    for (const { segments } of logs) {
      const lastWrittenIndex = segments.findLastIndex(({ flushedBytes }) => flushedBytes > 0);
      for (let index = 0; index < lastWrittenIndex; index++) this.#files.dropIfIdle(segments[index]!.path);
    }
  }
}
