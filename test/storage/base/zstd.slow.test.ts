import { randomBytes } from 'node:crypto';
import { zstdCompressSync } from 'node:zlib';
import { describe, expect, it } from 'vitest';
import { freeBuffer } from '../../../storage/base/free-buffer.ts';
import {
  decodeZstd,
  decodeZstdSync,
  encodeZstd,
  encodeZstdSync,
  isInvalidZstd,
  ZstdEncoder,
} from '../../../storage/base/zstd.ts';
import { BlockTable } from '../../../storage/zstd-files/compressed-format.ts';

const text = (bytes) => Buffer.alloc(bytes, '{"device":"pump-7","celsius":21.5}');
const mixed = (bytes) => Buffer.concat([randomBytes(bytes >> 1), text(bytes - (bytes >> 1))]);

describe.each([
  ['on the thread pool', encodeZstd, decodeZstd],
  [
    'on the calling thread',
    async (...args) => encodeZstdSync(...args),
    async (...args) => decodeZstdSync(...args),
  ],
])('%s', (_, encode, decode) => {
  it.each([0, 1, 70_000, 3 << 20])('round-trips %i bytes', async (bytes) => {
    for (const content of [randomBytes(bytes), mixed(bytes)])
      expect((await decode(await encode(content, 1), bytes)).equals(content)).toBe(true);
  });

  it.each([1, 255, 256, 1_025, 65_535, 65_536])(
    'writes a block of %i bytes as segments require',
    async (byteSize) => {
      for (const content of [
        text(byteSize),
        mixed(byteSize),
        randomBytes(byteSize),
        Buffer.alloc(byteSize),
      ]) {
        const frame = await encode(content, 1);
        const table = new BlockTable({ blockBytes: 65_536, byteSize });
        table.add(0, frame);
        expect(table.matches(0, frame)).toBe(true);
      }
    },
  );

  it('decodes consecutive frames, and skips skippable ones', async () => {
    const frame = zstdCompressSync(text(1_000));
    const skippable = Buffer.from('502a4d1802000000abcd', 'hex');
    const decoded = await decode(Buffer.concat([frame, skippable, frame]), 1 << 17);
    expect(decoded).toEqual(Buffer.concat([text(1_000), text(1_000)]));
  });

  it('returns results that can be freed', async () => {
    const frame = await encode(mixed(65_536), 1);
    const content = await decode(frame, 1 << 17);
    for (const result of [frame, content]) freeBuffer(result);
    expect([frame.buffer.detached, content.buffer.detached]).toEqual([true, true]);
  });

  const frame = zstdCompressSync(text(1_000));
  it.each([
    ['excess content', frame, 999],
    ['a truncated frame', frame.subarray(0, -1), 1_000],
    ['trailing junk', Buffer.concat([frame, Buffer.from('junk')]), 1_000],
    ['one trailing byte', Buffer.concat([frame, frame.subarray(0, 1)]), 1_000],
    ['another format', text(100), 1_000],
  ])('refuses %s as invalid', async (_, frames, contentBytesMax) => {
    await expect(decode(frames, contentBytesMax)).rejects.toSatisfy(isInvalidZstd);
  });

  it('does not blame the input for a lack of memory', async () => {
    expect(isInvalidZstd(await decode(frame, 2 ** 52).catch((error) => error))).toBe(false);
  });
});

it('an encoder makes the same independent frames as single calls', async () => {
  using encoder = new ZstdEncoder(1);
  for (const content of [
    text(65_536),
    randomBytes(65_536),
    text(65_536),
    text(1),
    mixed(65_535),
    text(5_000),
  ])
    expect((await encoder.encode(content)).equals(encodeZstdSync(content, 1))).toBe(true);
});
