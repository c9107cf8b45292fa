// Hands a flush's records to live delivery as one list, in the order in which their partitions advanced. One microtask
// delivers them all, so a flush of many partitions costs no promise per partition, and no callback runs in the middle of
// the flush.
import type { RecordRange } from '../../protocols/port/index.ts';

interface ReadyTailer {
  /** Takes over the range. Never throws. */
  run(range: RecordRange | undefined): void;
}

export class ReadyTailers {
  #tailers: ReadyTailer[] = [];
  #ranges: (RecordRange | undefined)[] = [];

  /** @param range the tailer's new records, or undefined if it has to read them itself */
  add(tailer: ReadyTailer, range: RecordRange | undefined): void {
    this.#ranges.push(range);
    if (this.#tailers.push(tailer) === 1) void RESOLVED.then(this.#runAll);
  }

  readonly #runAll = (): void => {
    const tailers = this.#tailers;
    const ranges = this.#ranges;
    this.#tailers = [];
    this.#ranges = [];
    for (let index = 0; index < tailers.length; index++) tailers[index]!.run(ranges[index]);
  };
}

/** Cheaper than `queueMicrotask`, which creates an async resource. */
const RESOLVED = Promise.resolve();
