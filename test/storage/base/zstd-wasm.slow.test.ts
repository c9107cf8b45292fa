// The WebAssembly build of zstd against the native one.
import { randomBytes } from 'node:crypto';
import { Decoder, Encoder } from '@toondepauw/node-zstd';
import { expect, it } from 'vitest';
import { loadWasmZstd } from '../../../storage/base/zstd-wasm.ts';
import { BlockTable } from '../../../storage/zstd-files/compressed-format.ts';

const wasm = loadWasmZstd();
const text = (bytes) => Buffer.alloc(bytes, '{"device":"pump-7","celsius":21.5}');

it.each([0, 1, 70_000, 20 << 20])('exchanges %i bytes with the native library', async (bytes) => {
  const content = Buffer.concat([randomBytes(bytes >> 6), text(bytes - (bytes >> 6))]);
  expect(new Decoder().decodeSync(await wasm.encode(content, 1)).equals(content)).toBe(true);
  expect((await wasm.decode(new Encoder(3).encodeSync(content), bytes)).equals(content)).toBe(true);
});

it.each([1, 255, 256, 1_025, 65_535, 65_536, 131_072])(
  'writes a block of %i bytes as segments require',
  (byteSize) => {
    const frame = wasm.encodeSync(text(byteSize), 1);
    const table = new BlockTable({ blockBytes: 131_072, byteSize });
    table.add(0, frame);
    expect(table.matches(0, frame)).toBe(true);
    expect(new Decoder().decodeSync(frame).equals(text(byteSize))).toBe(true);
  },
);

it('decodes consecutive frames, and skips skippable ones', () => {
  const frame = new Encoder(1).encodeSync(text(1_000));
  const skippable = Buffer.from('502a4d1802000000abcd', 'hex');
  const decoded = wasm.decodeSync(Buffer.concat([frame, skippable, frame]), 1 << 17);
  expect(decoded).toEqual(Buffer.concat([text(1_000), text(1_000)]));
});

it('refuses invalid frames and excess content, and keeps working', () => {
  const frame = wasm.encodeSync(text(1_000), 1);
  expect(() => wasm.decodeSync(frame, 999)).toThrow(/zstd error/);
  expect(() => wasm.decodeSync(frame.subarray(0, -1), 1_000)).toThrow(/zstd error/);
  expect(() => wasm.decodeSync(frame, 2 ** 32)).toThrow(RangeError);
  expect(wasm.decodeSync(frame, 1_000)).toEqual(text(1_000));
});
