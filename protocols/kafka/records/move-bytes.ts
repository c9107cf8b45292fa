// Copies bytes within one buffer. Short runs use a loop, because a call of `copyWithin` takes about 45 ns.

const LOOP_BYTES_LIMIT = 160;

/** Cached, because looking the method up on a Buffer costs a quarter as much as moving 100 bytes. */
const { copyWithin } = Uint8Array.prototype;

/** Returns the end of the copy, which must not overlap its source. @param view a view of all of `bytes` */
export function moveBytes(
  bytes: Buffer,
  view: DataView,
  to: number,
  from: number,
  byteLength: number,
): number {
  if (byteLength >= LOOP_BYTES_LIMIT) copyWithin.call(bytes, to, from, from + byteLength);
  else if (byteLength >= 8) moveInt64s(view, to, from, byteLength);
  else
    for (let index = 0; index < byteLength; index++) view.setUint8(to + index, view.getUint8(from + index));
  return (to + byteLength) | 0;
}

/** Copies at least eight bytes. V8 compiles the BigInt accesses to plain loads and stores, and `| 0` spares it the overflow checks. */
export function moveInt64s(view: DataView, to: number, from: number, byteLength: number): void {
  const distance = (to - from) | 0;
  const last = (from + byteLength - 8) | 0;
  let at = from | 0;
  for (; ((at + 24) | 0) < last; at = (at + 32) | 0) {
    const target = (at + distance) | 0;
    view.setBigInt64(target, view.getBigInt64(at, true), true);
    view.setBigInt64((target + 8) | 0, view.getBigInt64((at + 8) | 0, true), true);
    view.setBigInt64((target + 16) | 0, view.getBigInt64((at + 16) | 0, true), true);
    view.setBigInt64((target + 24) | 0, view.getBigInt64((at + 24) | 0, true), true);
  }
  for (; at < last; at = (at + 8) | 0)
    view.setBigInt64((at + distance) | 0, view.getBigInt64(at, true), true);
  // The last word may overlap the previous one.
  view.setBigInt64((last + distance) | 0, view.getBigInt64(last, true), true);
}
