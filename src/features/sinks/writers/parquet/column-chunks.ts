// Collects one column of a row group, and writes it as a column chunk with one data page.
//
// The library's column writer takes an object for each cell, and collecting those cost more than all other work of the
// sink. These chunks keep their cells in typed arrays, and leave the encodings and the metadata to the library.
import { ByteWriter, type ParquetWriter } from 'hyparquet-writer';
import { writePageHeader } from 'hyparquet-writer/src/datapage.js';
import { deltaBinaryPack } from 'hyparquet-writer/src/delta.js';
import { writeRleBitPackedHybrid } from 'hyparquet-writer/src/encoding.js';
import { writePlain } from 'hyparquet-writer/src/plain.js';
import { freeBuffer } from '../../../../../storage/base/free-buffer.ts';
import { encodeZstdSync } from '../../../../../storage/base/zstd.ts';
import type { Cell } from './cells.ts';
import { ELEMENTS, type FileColumn } from './columns.ts';

type Chunk = ParquetWriter['row_groups'][number]['columns'][number];
type Encoding = NonNullable<Chunk['meta_data']>['encodings'][number];
type Scalar = Exclude<Cell, Uint8Array | null>;

interface EncodedValues {
  readonly encoding: Encoding;
  readonly bytes: Uint8Array;
  readonly dictionary?: { readonly count: number; readonly bytes: Uint8Array };
  readonly bounds?: { readonly min_value: Scalar; readonly max_value: Scalar } | undefined;
}

const ZSTD_LEVEL = 3;
/** The estimated memory of a dictionary entry, without its text. */
const ENTRY_BYTES = 64;
/** The bounds of every row group stay in memory, whole, until the file ends. */
const BOUNDED_LENGTH_MAX = 512;
const SURROGATE = /[\ud800-\udfff]/;
/** A `Map` does not tell -0 from 0. */
const NEGATIVE_ZERO = Symbol();

export function createChunk(column: FileColumn): ColumnChunk {
  if (column.hasBytes) return new BytesChunk(column);
  return column.isSequence ? new SequenceChunk(column) : new DictionaryChunk(column);
}

export abstract class ColumnChunk {
  protected readonly column: FileColumn;
  /** The definition level of each row: 0 for null, otherwise 1. */
  #levels = new Uint8Array();
  #rowCount = 0;
  /** The cells that are not null, in the form that the subclass chooses. */
  protected buffer = new ArrayBuffer(0);
  protected valueCount = 0;

  constructor(column: FileColumn) {
    this.column = column;
  }

  /** Appends this column's cell of each row. Returns the memory that they take. */
  append(rows: readonly Cell[][], index: number): number {
    this.#levels = new Uint8Array(reserve(this.#levels.buffer, this.#rowCount + rows.length));
    const values = new Array<NonNullable<Cell>>(rows.length);
    let count = 0;
    for (let at = 0; at < rows.length; at++) {
      const cell = rows[at]![index]!;
      if (cell === null) continue;
      this.#levels[this.#rowCount + at] = 1;
      values[count++] = cell;
    }
    values.length = count;
    this.#rowCount += rows.length;
    const byteLength = this.appendValues(values);
    this.valueCount += values.length;
    return rows.length + byteLength;
  }

  /** Frees the cells, so it must be the last call. */
  write(output: ByteWriter): Chunk {
    const { encoding, bytes, dictionary, bounds } = this.encode();
    const [rowCount, nullCount] = [this.#rowCount, this.#rowCount - this.valueCount];
    const startOffset = output.offset;
    let savedBytes = 0;
    if (dictionary !== undefined)
      savedBytes += writePage(output, new Uint8Array(), dictionary.bytes, {
        type: 'DICTIONARY_PAGE',
        dictionary_page_header: { num_values: dictionary.count, encoding: 'PLAIN' },
      });
    const dataOffset = output.offset;
    const levels = encoded((page) => writeRleBitPackedHybrid(page, this.#levels.subarray(0, rowCount), 1));
    savedBytes += writePage(output, levels, bytes, {
      type: 'DATA_PAGE_V2',
      data_page_header_v2: {
        num_values: rowCount,
        num_nulls: nullCount,
        num_rows: rowCount,
        encoding,
        definition_levels_byte_length: levels.length,
        repetition_levels_byte_length: 0,
        is_compressed: true,
      },
    });
    freeBuffer(this.#levels);
    if (!this.buffer.detached) this.buffer.transfer(0);
    return {
      file_offset: BigInt(startOffset),
      meta_data: {
        type: ELEMENTS[this.column.type].type,
        encodings: dictionary === undefined ? [encoding] : ['PLAIN', encoding],
        path_in_schema: [this.column.name],
        codec: 'ZSTD',
        num_values: BigInt(rowCount),
        total_compressed_size: BigInt(output.offset - startOffset),
        total_uncompressed_size: BigInt(output.offset - startOffset + savedBytes),
        data_page_offset: BigInt(dataOffset),
        ...(dictionary !== undefined && { dictionary_page_offset: BigInt(startOffset) }),
        statistics: { null_count: BigInt(nullCount), ...bounds },
      },
    };
  }

  /** Returns the memory that the values take. */
  protected abstract appendValues(values: readonly NonNullable<Cell>[]): number;

  protected abstract encode(): EncodedValues;
}

/** Keeps payloads, which rarely repeat, in the PLAIN encoding. They get no bounds. */
class BytesChunk extends ColumnChunk {
  #length = 0;

  protected appendValues(values: readonly Uint8Array[]): number {
    let byteLength = 0;
    for (const { length } of values) byteLength += 4 + length;
    this.buffer = reserve(this.buffer, this.#length + byteLength);
    const bytes = Buffer.from(this.buffer);
    for (const value of values) {
      bytes.set(value, bytes.writeUInt32LE(value.length, this.#length));
      this.#length += 4 + value.length;
    }
    return byteLength;
  }

  protected encode(): EncodedValues {
    return { encoding: 'PLAIN', bytes: new Uint8Array(this.buffer, 0, this.#length) };
  }
}

/** Keeps integers, whose differences it encodes. */
class SequenceChunk extends ColumnChunk {
  protected appendValues(values: readonly number[]): number {
    this.buffer = reserve(this.buffer, 8 * (this.valueCount + values.length));
    new Float64Array(this.buffer).set(values, this.valueCount);
    return 8 * values.length;
  }

  protected encode(): EncodedValues {
    const values = new Float64Array(this.buffer, 0, this.valueCount);
    let [min, max] = [Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY];
    for (let at = 0; at < values.length; at++) {
      min = Math.min(min, values[at]!);
      max = Math.max(max, values[at]!);
    }
    return {
      encoding: 'DELTA_BINARY_PACKED',
      bytes: encoded((page) => deltaBinaryPack(page, values, 'INT64')),
      bounds: min > max ? undefined : { min_value: BigInt(min), max_value: BigInt(max) },
    };
  }
}

/** Keeps each distinct value once, and for each cell the index of that entry. */
class DictionaryChunk extends ColumnChunk {
  readonly #entries: Scalar[] = [];
  readonly #entryIndexes = new Map<Scalar | symbol, number>();

  protected appendValues(values: readonly Scalar[]): number {
    this.buffer = reserve(this.buffer, 4 * (this.valueCount + values.length));
    const indexes = new Int32Array(this.buffer, 4 * this.valueCount);
    let byteLength = 4 * values.length;
    for (let at = 0; at < values.length; at++) {
      const value = values[at]!;
      const key = Object.is(value, -0) ? NEGATIVE_ZERO : value;
      let index = at > 0 && Object.is(value, values[at - 1]) ? indexes[at - 1] : this.#entryIndexes.get(key);
      if (index === undefined) {
        // A substring would keep the text of its whole batch in memory.
        const copy = typeof value === 'string' ? Buffer.from(value).toString() : undefined;
        index = this.#entries.push(copy ?? value) - 1;
        this.#entryIndexes.set(copy ?? key, index);
        byteLength += ENTRY_BYTES + (copy?.length ?? 0);
      }
      indexes[at] = index;
    }
    return byteLength;
  }

  protected encode(): EncodedValues {
    const { type } = ELEMENTS[this.column.type];
    const indexes = new Int32Array(this.buffer, 0, this.valueCount);
    const entries = this.#entries.map((entry) => (typeof entry === 'string' ? Buffer.from(entry) : entry));
    const plain = (values: unknown[]) => encoded((page) => writePlain(page, values, type, undefined));
    const bounds = boundsOf(this.#entries);
    // Parquet has no dictionary of booleans. Repeated strings always get one, because they may be long.
    if (type === 'BOOLEAN' || entries.length * (type === 'BYTE_ARRAY' ? 1 : 2) >= indexes.length)
      return { encoding: 'PLAIN', bytes: plain(Array.from(indexes, (index) => entries[index])), bounds };
    const bitWidth = Math.ceil(Math.log2(entries.length));
    const bytes = encoded((page) => {
      page.appendUint8(bitWidth);
      writeRleBitPackedHybrid(page, indexes, bitWidth);
    });
    const dictionary = { count: entries.length, bytes: plain(entries) };
    return { encoding: 'RLE_DICTIONARY', bytes, dictionary, bounds };
  }
}

/** Returns the buffer, or a larger one that takes over its content. */
function reserve(buffer: ArrayBuffer, byteLength: number): ArrayBuffer {
  return byteLength <= buffer.byteLength
    ? buffer
    : buffer.transfer(Math.max(byteLength, 2 * buffer.byteLength));
}

/** The library's writer would leave each buffer that it outgrows to a full collection. */
export class Output extends ByteWriter {
  override ensure(size: number): void {
    if (this.index + size <= this.view.byteLength) return;
    this.buffer = reserve(this.buffer, this.index + size);
    this.view = new DataView(this.buffer);
  }
}

function encoded(write: (page: ByteWriter) => void): Uint8Array {
  const page = new Output();
  write(page);
  return page.getBytes();
}

/** Frees the values. Returns the number of bytes that compression has saved. */
function writePage(
  output: ByteWriter,
  levels: Uint8Array,
  { buffer, length }: Uint8Array,
  header: Omit<Parameters<typeof writePageHeader>[1], `${string}_page_size`>,
): number {
  const compressed = encodeZstdSync(Buffer.from(buffer, 0, length), ZSTD_LEVEL);
  freeBuffer(new Uint8Array(buffer));
  writePageHeader(output, {
    ...header,
    uncompressed_page_size: levels.length + length,
    compressed_page_size: levels.length + compressed.length,
  });
  output.appendBytes(levels);
  output.appendBytes(compressed);
  const savedBytes = length - compressed.length;
  freeBuffer(compressed);
  return savedBytes;
}

/** Undefined if a string is long. Also if there is a NaN, which readers would otherwise skip in a search for large values. */
function boundsOf(values: readonly Scalar[]): EncodedValues['bounds'] {
  let [min, max]: (Scalar | undefined)[] = [];
  for (const value of values) {
    if (typeof value === 'string' ? value.length > BOUNDED_LENGTH_MAX : Number.isNaN(value)) return undefined;
    if (min === undefined || isBefore(value, min)) min = value;
    if (max === undefined || isBefore(max, value)) max = value;
  }
  if (min === undefined || max === undefined) return undefined;
  // The format requires bounds that include both zeros.
  return { min_value: min === 0 ? -0 : min, max_value: max === 0 ? 0 : max };
}

/** JavaScript sorts a string with a surrogate differently from UTF-8. */
function isBefore(a: Scalar, b: Scalar): boolean {
  if (typeof a === 'string' && typeof b === 'string' && (SURROGATE.test(a) || SURROGATE.test(b)))
    return Buffer.compare(Buffer.from(a), Buffer.from(b)) < 0;
  return a < b;
}
