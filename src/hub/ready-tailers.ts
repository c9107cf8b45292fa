// The tailers that have new records, in the order in which their partitions advanced. One microtask serves them all, so
// a flush of many partitions costs no promise per partition, and no callback runs in the middle of the flush.

interface ReadyTailer {
  /** Never throws. */
  run(): void;
}

export class ReadyTailers {
  #tailers: ReadyTailer[] = [];

  add(tailer: ReadyTailer): void {
    if (this.#tailers.push(tailer) === 1) void RESOLVED.then(this.#runAll);
  }

  readonly #runAll = (): void => {
    const tailers = this.#tailers;
    this.#tailers = [];
    for (const tailer of tailers) tailer.run();
  };
}

/** Cheaper than `queueMicrotask`, which creates an async resource. */
const RESOLVED = Promise.resolve();
