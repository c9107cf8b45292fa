// Verifies the checksums in a LevelDB directory without opening or changing it.
//
// LevelDB stores a CRC with every table block and log record, but classic-level cannot enable `verify_checksums` or
// `paranoid_checks`. Opening a corrupt database therefore trusts bad blocks, skips bad log records and then deletes
// the log. The formats are in LevelDB's doc/log_format.md, doc/table_format.md and db/version_edit.cc.
import { join } from 'node:path';
import { crc32c } from '../base/crc32c.ts';
import { errorCodeOf } from '../errors.ts';
import type { FileSystem } from '../files/file-system.ts';
import { readWholeFile } from '../files/metadata-file.ts';
import { viewOf } from '../format/frame.ts';
import { corruptError, fromLevelError } from './errors.ts';

const FILE_BYTES_MAX = 1024 ** 3;
const SECTOR_BYTES = 512;
const LOG_BLOCK_BYTES = 32 * 1024;
/** CRC (4 bytes), payload length (2), fragment type (1). */
const LOG_HEADER_BYTES = 7;
const FRAGMENT_TYPE = { full: 1, first: 2, last: 4 } as const;
const TABLE_FOOTER_BYTES = 48;
const TABLE_MAGIC = 0xdb4775248b80fb57n;
/** Compression type (1 byte), CRC (4). */
const BLOCK_TRAILER_BYTES = 5;
const VERSION_EDIT_TAG = {
  comparator: 1,
  logNumber: 2,
  compactPointer: 5,
  deletedFile: 6,
  newFile: 7,
} as const;

const MISSING_LOG_HINT =
  '; if a release after 0.1.0 last stopped cleanly, it was empty and can be recreated empty';

class FormatError extends Error {}

/** False if the directory is missing, empty, or was left by an interrupted creation. @throws StorageError */
export async function levelDatabaseExists(fileSystem: FileSystem, directory: string): Promise<boolean> {
  try {
    return (await fileSystem.readdir(directory)).some((name) => /^(?:CURRENT|\d+\.(?:ldb|log))$/.test(name));
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return false;
    throw fromLevelError(error, directory);
  }
}

/**
 * Checks every live file of a database whose writes were all synced. Accepts what a crash can leave behind: a torn
 * last record, and files that the manifest does not list.
 * @throws StorageError corrupt, io
 */
export async function verifyLevelFiles(fileSystem: FileSystem, directory: string): Promise<void> {
  async function parseFile<T>(name: string, parse: (bytes: Buffer) => T | Promise<T>): Promise<T> {
    try {
      const bytes = await readWholeFile(fileSystem, join(directory, name), FILE_BYTES_MAX);
      check(bytes !== undefined, `the file is missing${name.endsWith('.log') ? MISSING_LOG_HINT : ''}`);
      return await parse(bytes);
    } catch (error) {
      if (error instanceof FormatError) throw corruptError(directory, `${name}: ${error.message}`);
      throw fromLevelError(error, directory);
    }
  }

  const { logNumber, tableSizes } = await parseFile(await parseFile('CURRENT', parseCurrent), parseManifest);
  for (const [number, size] of tableSizes) {
    await parseFile(fileName(number, 'ldb'), (bytes) => verifyTable(bytes, size));
  }
  // The first manifest of a new database has log number 0 and no log.
  if (logNumber > 0) await parseFile(fileName(logNumber, 'log'), parseLog);
  for (const name of await fileSystem.readdir(directory)) {
    if (/^\d+\.log$/.test(name) && Number.parseInt(name, 10) > logNumber) await parseFile(name, parseLog);
  }
}

function fileName(number: number, extension: string): string {
  return `${String(number).padStart(6, '0')}.${extension}`;
}

function parseCurrent(bytes: Buffer): string {
  const text = bytes.toString();
  check(/^MANIFEST-\d+\n$/.test(text), 'invalid manifest name');
  return text.trimEnd();
}

function parseManifest(bytes: Buffer): { logNumber: number; tableSizes: Map<number, number> } {
  let logNumber: number | undefined;
  const tableSizes = new Map<number, number>();
  const edits = new Reader(parseLog(bytes));
  while (!edits.done) {
    switch (edits.varint()) {
      case VERSION_EDIT_TAG.comparator:
        edits.skipString();
        break;
      case VERSION_EDIT_TAG.logNumber:
        logNumber = edits.varint();
        break;
      case VERSION_EDIT_TAG.compactPointer:
        edits.varint(); // level
        edits.skipString();
        break;
      case VERSION_EDIT_TAG.deletedFile:
        edits.varint(); // level
        tableSizes.delete(edits.varint());
        break;
      case VERSION_EDIT_TAG.newFile:
        edits.varint(); // level
        tableSizes.set(edits.varint(), edits.varint());
        edits.skipString(); // smallest key
        edits.skipString(); // largest key
        break;
      default:
        edits.varint(); // every other field is one number
    }
  }
  check(logNumber !== undefined, 'the file is truncated');
  return { logNumber, tableSizes };
}

/** Returns the concatenated payloads of all complete records. */
function parseLog(bytes: Buffer): Buffer {
  const payloads: Buffer[] = [];
  let completeCount = 0;
  for (let at = 0; at + LOG_HEADER_BYTES <= bytes.length;) {
    if (!isValidFragment(bytes, at)) {
      check(isTornWrite(bytes, at), `checksum mismatch in the record at byte ${at}`);
      break;
    }
    const type = bytes[at + 6];
    const end = fragmentEnd(bytes, at);
    payloads.push(bytes.subarray(at + LOG_HEADER_BYTES, end));
    if (type === FRAGMENT_TYPE.full || type === FRAGMENT_TYPE.last) completeCount = payloads.length;
    const restOfBlock = LOG_BLOCK_BYTES - (end % LOG_BLOCK_BYTES);
    at = restOfBlock < LOG_HEADER_BYTES ? end + restOfBlock : end;
  }
  return Buffer.concat(payloads.slice(0, completeCount));
}

function fragmentEnd(bytes: Buffer, at: number): number {
  return at + LOG_HEADER_BYTES + bytes.readUInt16LE(at + 4);
}

function isValidFragment(bytes: Buffer, at: number, end = fragmentEnd(bytes, at)): boolean {
  return end <= bytes.length && maskedCrc(bytes, at + 6, end) === bytes.readUInt32LE(at);
}

/** A torn write affects only the last record, and leaves it cut short or with an unwritten (zeroed) sector. */
function isTornWrite(bytes: Buffer, at: number): boolean {
  for (let next = at + 1; next + LOG_HEADER_BYTES <= bytes.length; next++) {
    const type = bytes[next + 6];
    if ((type === FRAGMENT_TYPE.full || type === FRAGMENT_TYPE.first) && isValidFragment(bytes, next))
      return false;
  }
  // The record is complete and only its length field is corrupt.
  if (isValidFragment(bytes, at, bytes.length)) return false;
  const end = fragmentEnd(bytes, at);
  if (end > bytes.length) return true;
  for (let sector = at - (at % SECTOR_BYTES); sector < end; sector += SECTOR_BYTES) {
    if (bytes.subarray(Math.max(sector, at), sector + SECTOR_BYTES).every((byte) => byte === 0)) return true;
  }
  return false;
}

async function verifyTable(table: Buffer, expectedSize: number): Promise<void> {
  check(table.length === expectedSize, `expected ${expectedSize} bytes, found ${table.length}`);
  check(table.readBigUInt64LE(table.length - 8) === TABLE_MAGIC, 'invalid footer');
  const footer = new Reader(table.subarray(-TABLE_FOOTER_BYTES));
  // The footer points to the metaindex and index blocks, whose values point to all other blocks.
  for (const { stored, isCompressed } of [readBlock(table, footer), readBlock(table, footer)]) {
    const block = isCompressed ? Buffer.from((await import('snappy')).uncompressSync(stored)) : stored;
    const restartCount = block.readUInt32LE(block.length - 4);
    const entries = new Reader(block.subarray(0, -4 * (restartCount + 1)));
    while (!entries.done) {
      entries.varint(); // length of the shared key prefix
      const keyBytes = entries.varint();
      entries.varint(); // value length
      entries.skip(keyBytes);
      readBlock(table, entries);
    }
  }
}

/** Reads a block's offset and size from `handle` and verifies the block. */
function readBlock(table: Buffer, handle: Reader): { stored: Buffer; isCompressed: boolean } {
  const start = handle.varint();
  const end = start + handle.varint();
  check(
    end + BLOCK_TRAILER_BYTES <= table.length &&
      maskedCrc(table, start, end + 1) === table.readUInt32LE(end + 1),
    `checksum mismatch in the block at byte ${start}`,
  );
  return { stored: table.subarray(start, end), isCompressed: table[end] !== 0 };
}

/** CRC-32C as LevelDB stores it (util/crc32c.h). */
function maskedCrc(bytes: Buffer, start: number, end: number): number {
  const crc = crc32c(bytes, viewOf(bytes), start, end, 0);
  return (((crc >>> 15) | (crc << 17)) + 0xa282ead8) >>> 0;
}

function check(condition: boolean, problem: string): asserts condition {
  if (!condition) throw new FormatError(problem);
}

class Reader {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get done(): boolean {
    return this.#at >= this.#bytes.length;
  }

  varint(): number {
    for (let value = 0, scale = 1; ; scale *= 128) {
      const byte = this.#bytes[this.#at++];
      check(byte !== undefined, 'truncated number');
      value += (byte & 127) * scale;
      if (byte < 128) return value;
    }
  }

  skip(byteCount: number): void {
    this.#at += byteCount;
  }

  skipString(): void {
    this.skip(this.varint());
  }
}
