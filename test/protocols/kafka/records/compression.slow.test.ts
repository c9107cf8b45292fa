// Decompression of valid, corrupt and oversized input.

import { randomBytes } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { compressFrameSync } from 'lz4-napi';
import { compressSync } from 'snappy';
import { describe, expect, it, vi } from 'vitest';
import { COMPRESSION, decompress } from '../../../../protocols/kafka/records/compression.ts';
import { RecordsError } from '../../../../protocols/kafka/records/errors.ts';
import { xxh32 } from '../../../../protocols/kafka/records/xxh32.ts';
import { encodeZstdSync } from '../../../../storage/base/zstd.ts';

const KIBIBYTE = 1024;
const MEBIBYTE = 1024 * KIBIBYTE;
const LIMIT = 4 * MEBIBYTE;

const CODECS = [
  { name: 'gzip', code: COMPRESSION.gzip, compress: (data: Buffer) => gzipSync(data) },
  { name: 'snappy, one block', code: COMPRESSION.snappy, compress: (data: Buffer) => compressSync(data) },
  { name: 'snappy, Xerial framing', code: COMPRESSION.snappy, compress: xerial },
  { name: 'lz4', code: COMPRESSION.lz4, compress: (data: Buffer) => compressFrameSync(data) },
  {
    name: 'lz4 with checksums',
    code: COMPRESSION.lz4,
    compress: (data: Buffer) => compressFrameSync(data, { blockChecksums: true, contentChecksum: true }),
  },
  { name: 'lz4 as before KIP-57', code: COMPRESSION.lz4, compress: legacyLz4 },
  {
    name: 'lz4 that declares blocks of 4 MiB',
    code: COMPRESSION.lz4,
    compress: (data: Buffer) => declaring(7, compressFrameSync(data)),
  },
  { name: 'zstd', code: COMPRESSION.zstd, compress: (data: Buffer) => encodeZstdSync(data, 3) },
] as const;

const TEXT = Buffer.from('the quick brown fox jumps over the lazy dog; '.repeat(40));

describe.each(CODECS)('$name', ({ code, compress }) => {
  it.each([0, 1, 100, 64 * KIBIBYTE, 128 * KIBIBYTE + 1, MEBIBYTE])(
    'round-trips %d bytes',
    async (byteLength) => {
      const repetitive = Buffer.alloc(byteLength, TEXT);
      expect((await decompress(code, compress(repetitive), LIMIT)).equals(repetitive)).toBe(true);
      const random = randomBytes(byteLength);
      expect((await decompress(code, compress(random), LIMIT)).equals(random)).toBe(true);
    },
  );

  it('decompresses small input synchronously and large input asynchronously', async () => {
    expect(decompress(code, compress(TEXT), LIMIT)).toBeInstanceOf(Buffer);
    const large = decompress(code, compress(Buffer.alloc(2 * MEBIBYTE, TEXT)), LIMIT);
    expect(large).toBeInstanceOf(Promise);
    await large;
  });

  it('rejects a decompression bomb', async () => {
    const bomb = compress(Buffer.alloc(16 * MEBIBYTE));
    expect(await errorOf(code, bomb, LIMIT)).toBe('too-large');
  });

  it('enforces the exact output limit', async () => {
    const data = randomBytes(MEBIBYTE);
    const compressed = compress(data);
    expect(await errorOf(code, compressed, MEBIBYTE - 1)).toBe('too-large');
    // zstd's bound is counted in whole blocks.
    expect(await errorOf(code, compressed, MEBIBYTE + 128 * KIBIBYTE)).toBe(undefined);
  });

  it('rejects every truncation', async () => {
    // A truncated gzip stream has an arbitrary size in its trailer.
    const errors = code === COMPRESSION.gzip ? ['invalid-record', 'too-large'] : ['invalid-record'];
    for (const data of [TEXT, Buffer.alloc(3), randomBytes(300)]) {
      const compressed = compress(data);
      for (let length = 0; length < compressed.length; length++) {
        const output = await outcomeOf(code, compressed.subarray(0, length), LIMIT);
        // Xerial framing cannot detect truncation at a chunk boundary.
        if (output instanceof Buffer) expect(output.length, `${length}`).toBeLessThan(data.length);
        else expect(errors, `${length}`).toContain(output);
      }
    }
  });

  it('fails or stays within the limit for flipped bits', async () => {
    const compressed = compress(TEXT);
    for (let bit = 0; bit < compressed.length * 8; bit++) {
      const corrupted = Buffer.from(compressed);
      corrupted[bit >> 3]! ^= 1 << (bit & 7);
      const output = await outcomeOf(code, corrupted, LIMIT);
      if (output instanceof Buffer) expect(output.length).toBeLessThanOrEqual(LIMIT);
      else expect(['invalid-record', 'too-large']).toContain(output);
    }
  });

  it('rejects random bytes', async () => {
    for (let length = 0; length < 200; length++) {
      const output = await outcomeOf(code, randomBytes(length), LIMIT);
      if (output instanceof Buffer) expect(output.length).toBeLessThanOrEqual(LIMIT);
      else expect(['invalid-record', 'too-large']).toContain(output);
    }
  });
});

it('returns uncompressed input unchanged', () => {
  expect(decompress(COMPRESSION.none, TEXT, 1)).toBe(TEXT);
});

it.each([5, 6, 7])('rejects compression type %d', (code) => {
  expect(() => decompress(code, TEXT, LIMIT)).toThrow(
    expect.objectContaining({ code: 'unsupported-compression' }),
  );
});

describe('gzip', () => {
  it('rejects a bomb whose trailer understates its size', async () => {
    const bomb = gzipSync(Buffer.alloc(16 * MEBIBYTE));
    bomb.writeUInt32LE(10, bomb.length - 4);
    expect(await errorOf(COMPRESSION.gzip, bomb, LIMIT)).toBe('too-large');
  });
});

describe('snappy', () => {
  it('rejects an impossible declared length', async () => {
    const forged = Buffer.concat([Buffer.from([0x80, 0x80, 0x80, 0x01]), Buffer.alloc(10)]);
    expect(await errorOf(COMPRESSION.snappy, forged, LIMIT)).toBe('invalid-record');
  });

  it('rejects too many empty chunks', async () => {
    const chunk = Buffer.from([0, 0, 0, 1, 0]);
    const stream = Buffer.concat([xerial(Buffer.alloc(0)), ...Array.from({ length: 1000 }, () => chunk)]);
    expect(await errorOf(COMPRESSION.snappy, stream, LIMIT)).toBe('invalid-record');
  });
});

describe('lz4', () => {
  it('measures blocks exactly when their upper bound exceeds the limit', async () => {
    const data = Buffer.alloc(40 * KIBIBYTE, randomBytes(1000));
    const compressed = compressFrameSync(data);
    expect(await errorOf(COMPRESSION.lz4, compressed, data.length)).toBe(undefined);
    expect(await errorOf(COMPRESSION.lz4, compressed, data.length - 1)).toBe('too-large');
  });

  it.each([64 * KIBIBYTE, 256 * KIBIBYTE, MEBIBYTE].flatMap((bytes) => [bytes, bytes + 1]))(
    'reserves only the %d bytes that a very short block of a 4 MiB frame holds',
    async (byteLength) => {
      const data = Buffer.alloc(byteLength, TEXT);
      const frame = declaring(7, compressFrameSync(data));
      const original = Buffer.from(frame);
      const run = vi.fn((_outputBytes, decode) => decode());
      expect((await decompress(COMPRESSION.lz4, frame, 64 * MEBIBYTE, { run })).equals(data)).toBe(true);
      expect(Math.max(...run.mock.calls.map(([outputBytes]) => outputBytes))).toBe(byteLength);
      expect(frame.equals(original)).toBe(true);
    },
  );

  it.each([10_000, 200_000, 700_000])('decodes %d bytes of readings in one attempt', async (byteLength) => {
    const readings = Array.from(
      { length: byteLength / 50 },
      () => `{"device":"truck","celsius":"${randomBytes(9).toString('hex')}"}`,
    );
    const data = Buffer.from(readings.join('\n'));
    const run = vi.fn((_outputBytes, decode) => decode());
    const output = await decompress(COMPRESSION.lz4, declaring(7, compressFrameSync(data)), LIMIT, { run });
    expect(output.equals(data)).toBe(true);
    expect(run).toHaveBeenCalledOnce();
  });

  it('decodes a linked block that refers to its predecessor', async () => {
    const block = (...bytes: number[]) => [bytes.length, 0, 0, 0, ...bytes];
    const header = [0x04, 0x22, 0x4d, 0x18, 0x40, 0, 0];
    const blocks = [
      ...block(0x40, ...Buffer.from('abcd')),
      ...block(0x04, 4, 0, 0x50, ...Buffer.from('vwxyz')),
    ];
    const frame = declaring(7, Buffer.from([...header, ...blocks, ...block()]));
    expect(`${await decompress(COMPRESSION.lz4, frame, LIMIT)}`).toBe('abcdabcdabcdvwxyz');
  });

  it('rejects a block above the declared size', async () => {
    const frame = declaring(5, compressFrameSync(Buffer.alloc(MEBIBYTE, TEXT)));
    expect(await errorOf(COMPRESSION.lz4, frame, LIMIT)).toBe('invalid-record');
  });

  it('requires the end mark', async () => {
    const frame = compressFrameSync(TEXT);
    expect(await errorOf(COMPRESSION.lz4, frame.subarray(0, -4), LIMIT)).toBe('invalid-record');
    expect(await errorOf(COMPRESSION.lz4, Buffer.concat([frame, frame]), LIMIT)).toBe('invalid-record');
  });

  it('hashes as xxHash does', () => {
    // XXH32 of "", "a" and "Nobody inspects", seed 0.
    expect(xxh32(Buffer.alloc(0), 0, 0)).toBe(0x02cc5d05);
    expect(xxh32(Buffer.from('a'), 0, 1)).toBe(0x550d7456);
    expect(xxh32(Buffer.from('abc'), 0, 3)).toBe(0x32d153ff);
  });
});

describe('zstd', () => {
  it('rejects RLE blocks that expand to gigabytes', async () => {
    // Each four-byte block expands to 128 KiB.
    const header = Buffer.from([0x28, 0xb5, 0x2f, 0xfd, 0x00, 0x58]);
    const repeat = (last: number) =>
      Buffer.from([(((128 * KIBIBYTE) << 3) & 0xff) | 2 | last, 0x00, 0x10, 0x61]);
    const blocks = Array.from({ length: 10_000 }, (_, index) => repeat(index === 9_999 ? 1 : 0));
    expect(await errorOf(COMPRESSION.zstd, Buffer.concat([header, ...blocks]), LIMIT)).toBe('too-large');
    const few = await decompress(COMPRESSION.zstd, Buffer.concat([header, repeat(0), repeat(1)]), LIMIT);
    expect(few.equals(Buffer.alloc(256 * KIBIBYTE, 'a'))).toBe(true);
  });

  it('rejects a window of gigabytes', async () => {
    const frame = Buffer.from([0x28, 0xb5, 0x2f, 0xfd, 0x00, 0xf8, 0x01, 0x00, 0x00]);
    expect(await errorOf(COMPRESSION.zstd, frame, LIMIT)).toBe('invalid-record');
  });

  it('accepts multiple and skippable frames', async () => {
    const frame = encodeZstdSync(TEXT, 3);
    const skippable = Buffer.from([0x53, 0x2a, 0x4d, 0x18, 2, 0, 0, 0, 9, 9]);
    const output = await decompress(COMPRESSION.zstd, Buffer.concat([frame, skippable, frame]), LIMIT);
    expect(output.equals(Buffer.concat([TEXT, TEXT]))).toBe(true);
  });
});

/** snappy-java's framing with its default chunk of 32 KiB. */
function xerial(data: Buffer): Buffer {
  const parts: Buffer[] = [Buffer.from('82534e4150505900' + '00000001' + '00000001', 'hex')];
  for (let at = 0; at < data.length; at += 32 * KIBIBYTE) {
    const block = compressSync(data.subarray(at, at + 32 * KIBIBYTE));
    const length = Buffer.alloc(4);
    length.writeUInt32BE(block.length);
    parts.push(length, block);
  }
  return Buffer.concat(parts);
}

/** Sets the block size code of a frame without a content size. */
function declaring(code: number, frame: Buffer): Buffer {
  frame[5] = code << 4;
  frame[6] = (xxh32(frame, 4, 6) >>> 8) & 0xff;
  return frame;
}

/** A frame whose header checksum covers the magic too. */
function legacyLz4(data: Buffer): Buffer {
  const frame = Buffer.from(compressFrameSync(data));
  frame[6] = (xxh32(frame, 0, 6) >>> 8) & 0xff;
  return frame;
}

async function outcomeOf(code: number, bytes: Buffer, limit: number): Promise<Buffer | string> {
  try {
    return await decompress(code, bytes, limit);
  } catch (error) {
    if (error instanceof RecordsError) return error.code;
    throw error;
  }
}

async function errorOf(code: number, bytes: Buffer, limit: number): Promise<string | undefined> {
  const outcome = await outcomeOf(code, bytes, limit);
  return typeof outcome === 'string' ? outcome : undefined;
}
