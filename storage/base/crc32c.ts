// CRC-32C (Castagnoli, RFC 3720 appendix B.4). A native call has 300 to 600 ns of overhead, so short inputs use lookup
// tables ("slicing by 8", Kounavis and Berry).
import { selectNativeCrc32c } from './native-crc32c.ts';

export const POLYNOMIAL_REFLECTED = 0x82f63b78;
/** Shortest input passed to the native implementation, which overtakes the lookup tables at about 350 bytes. */
const NATIVE_BYTES_MIN = 320;

const TABLES = makeTables();
const nativeCrc32c = selectNativeCrc32c();

/**
 * @param view a view of all of `bytes`, if the caller has one. It speeds up short inputs, but not enough to pay for creating it.
 * @param seed checksum of the preceding bytes
 */
export function crc32c(
  bytes: Buffer,
  view: DataView | undefined,
  start: number,
  end: number,
  seed = 0,
): number {
  if (end - start >= NATIVE_BYTES_MIN) return nativeCrc32c(bytes.subarray(start, end), seed);
  let crc = ~seed;
  let at = start;
  for (; at + 8 <= end; at += 8) {
    const low = crc ^ int32At(bytes, view, at);
    const high = int32At(bytes, view, at + 4);
    crc =
      TABLES[1792 + (low & 255)]! ^
      TABLES[1536 + ((low >>> 8) & 255)]! ^
      TABLES[1280 + ((low >>> 16) & 255)]! ^
      TABLES[1024 + (low >>> 24)]! ^
      TABLES[768 + (high & 255)]! ^
      TABLES[512 + ((high >>> 8) & 255)]! ^
      TABLES[256 + ((high >>> 16) & 255)]! ^
      TABLES[high >>> 24]!;
  }
  for (; at < end; at++) crc = (crc >>> 8) ^ TABLES[(crc ^ bytes[at]!) & 255]!;
  return ~crc >>> 0;
}

function int32At(bytes: Buffer, view: DataView | undefined, at: number): number {
  if (view !== undefined) return view.getInt32(at, true);
  return bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24);
}

/** Table k starts at 256·k and holds the CRC of one byte followed by k zero bytes. */
function makeTables(): Int32Array {
  const tables = new Int32Array(8 * 256);
  for (let byte = 0; byte < 256; byte++) {
    let crc = byte;
    for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ POLYNOMIAL_REFLECTED : crc >>> 1;
    tables[byte] = crc;
  }
  for (let index = 256; index < tables.length; index++) {
    const crc = tables[index - 256]!;
    tables[index] = (crc >>> 8) ^ tables[crc & 255]!;
  }
  return tables;
}
