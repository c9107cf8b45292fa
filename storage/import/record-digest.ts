// A SHA-256 digest of records that does not depend on their encoding or batching.
import { createHash } from 'node:crypto';
import type { ImportedRecords } from './batches.ts';

/** Fields are buffered, because a hash update per field is slow. */
const BUFFER_BYTES = 64 * 1024;
const NUMBER_BYTES = 8;

export class RecordDigest {
  count = 0;
  readonly #hash = createHash('sha256');
  readonly #buffer = Buffer.allocUnsafe(BUFFER_BYTES);
  readonly #view = new DataView(this.#buffer.buffer, this.#buffer.byteOffset, BUFFER_BYTES);
  #length = 0;

  /** Adds the cursor's current record, whose headers must be unread. */
  add(record: ImportedRecords): void {
    const { bytes } = record;
    this.count++;
    this.#number(record.offset);
    this.#number(record.timestampMs);
    this.#number(Number(record.batchIsLogAppendTime));
    this.#field(bytes, record.keyStart, record.keyEnd);
    this.#field(bytes, record.valueStart, record.valueEnd);
    this.#number(record.headerCount);
    while (record.nextHeader()) {
      this.#field(bytes, record.nameStart, record.nameEnd);
      this.#field(bytes, record.itemStart, record.itemEnd);
    }
  }

  finish(): string {
    this.#flush();
    return this.#hash.digest('hex');
  }

  #number(value: number): void {
    if (this.#length + NUMBER_BYTES > BUFFER_BYTES) this.#flush();
    this.#view.setFloat64(this.#length, value);
    this.#length += NUMBER_BYTES;
  }

  #field(bytes: Buffer, start: number, end: number): void {
    const length = start < 0 ? -1 : end - start;
    this.#number(length);
    if (this.#length + length > BUFFER_BYTES) {
      this.#flush();
      this.#hash.update(bytes.subarray(start, end));
    } else if (length > 0) {
      this.#length += bytes.copy(this.#buffer, this.#length, start, end);
    }
  }

  #flush(): void {
    this.#hash.update(this.#buffer.subarray(0, this.#length));
    this.#length = 0;
  }
}
