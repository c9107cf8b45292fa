// Lends a record reader to each open range, so that a merge can alternate between ranges without rescanning them.
import type { RecordRange } from '../../../port/index.ts';
import type { RecordReader } from './record-reader.ts';

/** Kept small, because an idle reader still references its last range's buffer. */
const IDLE_READERS_MAX = 16;

export class ReaderPool {
  readonly #createReader: () => RecordReader;
  readonly #idleReaders: RecordReader[] = [];

  constructor(createReader: () => RecordReader) {
    this.#createReader = createReader;
  }

  open(range: RecordRange): RecordReader {
    const reader = this.#idleReaders.pop() ?? this.#createReader();
    reader.open(range);
    return reader;
  }

  close(reader: RecordReader, range: RecordRange): void {
    reader.close(range);
    if (this.#idleReaders.length < IDLE_READERS_MAX) this.#idleReaders.push(reader);
  }
}
