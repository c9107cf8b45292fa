// The last outcomes of each client on this node. A client has one block of a table outside the heap, so recording
// allocates nothing, and a busy client displaces only its own entries. Entries hold log positions instead of topics.
import { createHash } from 'node:crypto';
import { FairShare } from '../../../../storage/base/fair-share.ts';
import type { Owner } from '../../../access/owners.ts';
import type { Origin } from '../subscriptions/log-source.ts';
import { OUTCOMES, type Outcome } from './outcome.ts';

/** A block has two rings, so that QoS 0 traffic does not displace commands. Both sizes are powers of two. */
const MAIN_ENTRIES = 16;
const MINOR_ENTRIES = 4;

// The header: the block's serial number, the next entry of each ring, and the number of packet IDs.
const SERIAL = 0;
const NEXT_MAIN = 4;
const NEXT_MINOR = 5;
const AWAITED = 6;
/** The packet ID of each main entry that awaits an acknowledgement on the current connection; otherwise 0. */
const PACKET_IDS = 8;
const HEADER_BYTES = PACKET_IDS + 2 * MAIN_ENTRIES;

// An entry. STATE is the partition, shifted by a byte that holds the outcome's index plus one.
const OFFSET = 0;
const TIME = 8;
const TOPIC = 16;
const STATE = 20;
const ENTRY_BYTES = 24;

const BLOCK_BYTES = HEADER_BYTES + (MAIN_ENTRIES + MINOR_ENTRIES) * ENTRY_BYTES;
const KEY_LENGTH_MAX = 64;
const EVICTION_STEPS_MAX = 1024;

export interface RecentOutcome {
  /** See {@link topicTag}. */
  readonly topicTag: number;
  readonly partition: number;
  readonly offset: number;
  readonly outcome: Outcome;
  readonly atMs: number;
  /** Set if the connection ended before the acknowledgement, which another node may have received since. */
  readonly isInterrupted?: true;
}

/** A client, with a cache of its block's location. The serial number is 0 until it has one. */
export interface BlockHolder {
  readonly clientId: string;
  readonly owner: Owner;
  blockAt: number;
  blockSerial: number;
}

/** A 32-bit hash of a topic ID. IDs are random, so their last characters suffice. */
export function topicTag(topicId: string): number {
  let tag = 0;
  for (let at = Math.max(0, topicId.length - 12); at < topicId.length; at++)
    tag = Math.imul(tag ^ topicId.charCodeAt(at), 0x0100_0193);
  return tag;
}

export class RecentOutcomes {
  evictions = 0;
  #table = new DataView(new ArrayBuffer(0));
  readonly #blockByKey = new Map<string, number>();
  /** By block number. */
  readonly #keys: string[] = [];
  readonly #owners: Owner[] = [];
  readonly #blocks: FairShare;
  #nextVictim = 0;
  #lastSerial = 0;
  #lastTopicId = '';
  #lastTopicTag = 0;

  constructor(bytesMax: number) {
    this.#blocks = new FairShare(Math.max(1, Math.floor(bytesMax / BLOCK_BYTES)));
  }

  get bytes(): number {
    return this.#keys.length * BLOCK_BYTES;
  }

  /** @param packetId 0 unless an acknowledgement is awaited */
  add(client: BlockHolder, outcome: Outcome, origin: Origin, packetId: number, atMs: number): void {
    if (!this.#holds(client)) this.#assign(client);
    const table = this.#table;
    const { blockAt } = client;
    let index: number;
    if (isMinor(outcome, packetId)) {
      index = table.getUint8(blockAt + NEXT_MINOR);
      table.setUint8(blockAt + NEXT_MINOR, (index + 1) & (MINOR_ENTRIES - 1));
    } else {
      index = table.getUint8(blockAt + NEXT_MAIN);
      table.setUint8(blockAt + NEXT_MAIN, (index + 1) & (MAIN_ENTRIES - 1));
      this.#setPacketId(blockAt, index, packetId);
      index += MINOR_ENTRIES;
    }
    const { topicId, partition } = origin.source;
    if (topicId !== this.#lastTopicId) {
      this.#lastTopicId = topicId;
      this.#lastTopicTag = topicTag(topicId);
    }
    const at = entryAt(blockAt, index);
    table.setFloat64(at + OFFSET, origin.sourceOffset, true);
    table.setFloat64(at + TIME, atMs, true);
    table.setInt32(at + TOPIC, this.#lastTopicTag, true);
    table.setInt32(at + STATE, (partition << 8) | codeOf(outcome), true);
  }

  /** Replaces the outcome of an in-flight message. Returns false if it has no entry. */
  complete(client: BlockHolder, packetId: number, outcome: Outcome, clock: { now(): number }): boolean {
    if (!this.#holds(client) || this.#table.getUint8(client.blockAt + AWAITED) === 0) return false;
    const table = this.#table;
    const { blockAt } = client;
    for (let index = 0; index < MAIN_ENTRIES; index++) {
      if (table.getUint16(blockAt + PACKET_IDS + 2 * index, true) !== packetId) continue;
      this.#setPacketId(blockAt, index, 0);
      const at = entryAt(blockAt, MINOR_ENTRIES + index);
      table.setUint8(at + STATE, codeOf(outcome));
      table.setFloat64(at + TIME, clock.now(), true);
      return true;
    }
    return false;
  }

  /** Call when a connection ends, because the next one may use its packet IDs for other messages. */
  forgetPacketIds(client: BlockHolder): void {
    if (!this.#holds(client)) return;
    for (let index = 0; index < MAIN_ENTRIES; index++) this.#setPacketId(client.blockAt, index, 0);
  }

  /** In no particular order. A message that was resent has several entries. */
  list(clientId: string): RecentOutcome[] {
    const block = this.#blockByKey.get(keyOf(clientId));
    if (block === undefined) return [];
    const table = this.#table;
    const entries: RecentOutcome[] = [];
    for (let index = 0; index < MINOR_ENTRIES + MAIN_ENTRIES; index++) {
      const at = entryAt(block * BLOCK_BYTES, index);
      const state = table.getInt32(at + STATE, true);
      if (state === 0) continue;
      const isInterrupted =
        (state & 0xff) === codeOf('sent') &&
        index >= MINOR_ENTRIES &&
        table.getUint16(block * BLOCK_BYTES + PACKET_IDS + 2 * (index - MINOR_ENTRIES), true) === 0;
      entries.push({
        ...(isInterrupted && { isInterrupted }),
        topicTag: table.getInt32(at + TOPIC, true),
        partition: state >> 8,
        offset: table.getFloat64(at + OFFSET, true),
        outcome: OUTCOMES[(state & 0xff) - 1]!,
        atMs: table.getFloat64(at + TIME, true),
      });
    }
    return entries;
  }

  #holds({ blockAt, blockSerial }: BlockHolder): boolean {
    return blockSerial !== 0 && this.#table.getInt32(blockAt + SERIAL, true) === blockSerial;
  }

  #assign(client: BlockHolder): void {
    const key = keyOf(client.clientId);
    client.blockAt = (this.#blockByKey.get(key) ?? this.#allocate(key, client.owner)) * BLOCK_BYTES;
    client.blockSerial = this.#table.getInt32(client.blockAt + SERIAL, true);
  }

  #allocate(key: string, owner: Owner): number {
    const { total, limit } = this.#blocks;
    const block = total < limit ? total : this.#evict();
    if (block * BLOCK_BYTES === this.#table.byteLength) {
      // Untouched pages take no memory, but both copies of the used ones do. So the last copy is made early.
      const blocks = Math.max(64, 4 * block);
      const grown = new Uint8Array((4 * blocks > limit ? limit : blocks) * BLOCK_BYTES);
      grown.set(new Uint8Array(this.#table.buffer));
      this.#table = new DataView(grown.buffer);
    }
    this.#blockByKey.set(key, block);
    this.#keys[block] = key;
    this.#owners[block] = owner;
    this.#blocks.take(owner);
    this.#lastSerial = (this.#lastSerial % 0x3fff_ffff) + 1;
    this.#table.setInt32(block * BLOCK_BYTES + SERIAL, this.#lastSerial, true);
    return block;
  }

  /** Frees the oldest block of a user who holds at least an equal share. */
  #evict(): number {
    const blocks = this.#blocks;
    const share = blocks.limit / blocks.holdings.size;
    let block = this.#nextVictim;
    for (let step = 0; step < EVICTION_STEPS_MAX && blocks.heldBy(this.#owners[block]) < share; step++)
      block = (block + 1) % blocks.limit;
    this.#nextVictim = (block + 1) % blocks.limit;
    this.#blockByKey.delete(this.#keys[block]!);
    blocks.release(this.#owners[block]);
    new Uint8Array(this.#table.buffer, block * BLOCK_BYTES, BLOCK_BYTES).fill(0);
    this.evictions++;
    return block;
  }

  #setPacketId(blockAt: number, index: number, packetId: number): void {
    const table = this.#table;
    const at = blockAt + PACKET_IDS + 2 * index;
    const change = (packetId === 0 ? 0 : 1) - (table.getUint16(at, true) === 0 ? 0 : 1);
    table.setUint8(blockAt + AWAITED, table.getUint8(blockAt + AWAITED) + change);
    table.setUint16(at, packetId, true);
  }
}

function isMinor(outcome: Outcome, packetId: number): boolean {
  if (outcome === 'sent') return packetId === 0;
  return outcome === 'not-authorized' || outcome === 'offline' || outcome === 'slow';
}

function codeOf(outcome: Outcome): number {
  return outcome === 'sent' ? 1 : OUTCOMES.indexOf(outcome) + 1;
}

function entryAt(blockAt: number, index: number): number {
  return blockAt + HEADER_BYTES + index * ENTRY_BYTES;
}

/** A client ID can take 64 KiB. It cannot contain U+0000, so no ID equals a hashed one. */
function keyOf(clientId: string): string {
  if (clientId.length <= KEY_LENGTH_MAX) return clientId;
  return `\0${createHash('sha256').update(clientId).digest('base64')}`;
}
