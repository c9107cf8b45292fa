import { expect, it } from 'vitest';
import { moveBytes, moveInt64s } from '../../../../protocols/kafka/records/move-bytes.ts';
import { viewOf } from '../../../../storage/format/frame.ts';

const filled = () => Buffer.from(Uint8Array.from({ length: 500 }, (_, index) => index % 251));

it('moves a run of any length from the end of a buffer, and changes no other byte', () => {
  for (let length = 0; length <= 200; length++) {
    const bytes = filled();
    expect(moveBytes(bytes, viewOf(bytes), 3, bytes.length - length, length)).toBe(3 + length);
    expect(bytes.equals(filled().copyWithin(3, bytes.length - length)), `${length} bytes`).toBe(true);
  }
});

it('moves 64-bit words to the end of a buffer on every Node version', () => {
  for (let length = 8; length <= 200; length++) {
    const bytes = filled();
    moveInt64s(viewOf(bytes), bytes.length - length, 0, length);
    expect(bytes.equals(filled().copyWithin(bytes.length - length, 0)), `${length} bytes`).toBe(true);
  }
});
