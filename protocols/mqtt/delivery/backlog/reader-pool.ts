// Lends a record reader to each open range, so that a merge can alternate between ranges without rescanning them.
import type { RecordRange } from '../../../port/index.ts';
import type { DeliveryReader } from './record-reader.ts';

/** Kept small, because an idle reader still references its last range's buffer. */
const IDLE_READERS_MAX = 16;

export class ReaderPool {
  readonly #createReader: () => DeliveryReader;
  readonly #idleReaders: DeliveryReader[] = [];

  constructor(createReader: () => DeliveryReader) {
    this.#createReader = createReader;
  }

  open(range: RecordRange): DeliveryReader {
    const reader = this.#idleReaders.pop() ?? this.#createReader();
    reader.open(range);
    return reader;
  }

  close(reader: DeliveryReader, range: RecordRange): void {
    reader.close(range);
    if (this.#idleReaders.length < IDLE_READERS_MAX) this.#idleReaders.push(reader);
  }
}
