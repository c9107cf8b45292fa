// A set of packet IDs as a bitmap, which has the same size however many it holds. ID n is bit n % 8 of byte n / 8.
import { RecordUnreadable } from './record-bytes.ts';

const BITMAP_BYTES = 65_536 / 8;

export class PacketIdSet {
  readonly #bitmap = new Uint8Array(BITMAP_BYTES);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  add(packetId: number): void {
    if (!hasBit(this.#bitmap, packetId)) this.#size++;
    this.#bitmap[packetId >> 3]! |= 1 << (packetId & 7);
  }

  delete(packetId: number): void {
    if (hasBit(this.#bitmap, packetId)) this.#size--;
    this.#bitmap[packetId >> 3]! &= ~(1 << (packetId & 7));
  }

  /** Returns a copy. */
  toBitmap(): Uint8Array {
    return this.#bitmap.slice();
  }
}

export function packetIdsOf(bitmap: Uint8Array): number[] {
  if (bitmap.length !== BITMAP_BYTES)
    throw new RecordUnreadable(`Packet ID bitmap has ${bitmap.length} bytes instead of ${BITMAP_BYTES}`);
  const packetIds: number[] = [];
  for (let packetId = 1; packetId < 8 * BITMAP_BYTES; packetId++)
    if (hasBit(bitmap, packetId)) packetIds.push(packetId);
  return packetIds;
}

function hasBit(bitmap: Uint8Array, packetId: number): boolean {
  return (bitmap[packetId >> 3]! & (1 << (packetId & 7))) !== 0;
}
