import { expect, it } from 'vitest';
import { SLAB_VIEW_BYTES_MAX, Slabs } from '../../../storage/base/slabs.ts';

it('makes copies that do not overlap, across slabs and at every size limit', () => {
  const slabs = new Slabs();
  const lengths = [0, SLAB_VIEW_BYTES_MAX, SLAB_VIEW_BYTES_MAX, 1, 1000, 1000, 48, SLAB_VIEW_BYTES_MAX + 1];
  const originals = lengths.map((length, index) => Buffer.alloc(length, index));
  expect(originals.map((bytes) => slabs.copy(bytes))).toEqual(originals);
});

it("packs kept buffers together, outside Node's pool", () => {
  const slabs = new Slabs();
  const pooled = Buffer.from('offline');
  const [first, second] = [slabs.keep(pooled), slabs.keep(pooled)];
  expect(first.buffer).toBe(second.buffer);
  expect(first.buffer).not.toBe(pooled.buffer);
});
