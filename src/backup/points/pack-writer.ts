// Collects blocks into packs and uploads them. A pack stays in memory until its upload succeeds, so the catalog never
// refers to a lost block, and a failed attempt keeps its progress. At most one pack waits while the next one fills.

import { assert } from '../../../storage/base/assert.ts';
import type { MemoryBudget } from '../../../storage/base/memory-budget.ts';
import { TargetError, TransferInterrupted } from '../targets/target.ts';
import { halveSection } from './blocks.ts';
import type { Catalog } from './catalog.ts';
import type { Section } from './documents.ts';
import { packName, packPrefix } from './object-names.ts';
import type { Repository } from './repository.ts';

const PACK_BYTES_MAX = 8 * 1024 * 1024;
const PACK_BYTES_MIN = 128 * 1024;
/** The size of packs doubles again after this many uploads without an interruption. */
const UPLOADS_BEFORE_GROWTH = 64;
const COMPARED_BYTES = 32;

interface UnsentPack {
  readonly name: string;
  readonly bytes: Buffer;
  /** Its blocks, unless it also holds a catalog. No point names such a pack yet, so it can still be divided. */
  readonly content?: Buffer;
}

export class PackWriter {
  /** The sequence number of the point that is being built. */
  sequence: number;
  /** The size at which a pack is closed. It shrinks when the link interrupts uploads. */
  packBytes: number;
  readonly #packBytesMax: number;
  readonly #repository: Repository;
  readonly #generation: string;
  readonly #writer: string;
  readonly #catalog: Catalog;
  readonly #onUploaded: (key: string, bytes: number) => void;
  #packCount = 0;
  #blocks: Buffer[] = [];
  #blockBytes = 0;
  #blockGroup = 0;
  readonly #unsent: UnsentPack[] = [];
  #uploadsAtSize = 0;
  #sending: Promise<void> | undefined;

  constructor(options: {
    readonly repository: Repository;
    readonly generation: string;
    readonly writer: string;
    readonly catalog: Catalog;
    readonly sequence: number;
    readonly memory?: MemoryBudget | undefined;
    onUploaded(key: string, bytes: number): void;
  }) {
    this.#packBytesMax = options.memory?.scale(PACK_BYTES_MAX) ?? PACK_BYTES_MAX;
    this.packBytes = this.#packBytesMax;
    this.sequence = options.sequence;
    this.#repository = options.repository;
    this.#generation = options.generation;
    this.#writer = options.writer;
    this.#catalog = options.catalog;
    this.#onUploaded = options.onUploaded;
  }

  /** Call before each {@link add}. If it rejects, nothing has changed. */
  async makeRoom(group: number): Promise<void> {
    if (this.#blockBytes >= this.packBytes || group !== this.#blockGroup) await this.closePack();
    this.#blockGroup = group;
  }

  add(block: Buffer): void {
    this.#blocks.push(block);
    this.#blockBytes += block.length;
  }

  /** Enters the waiting blocks into the catalog as a pack, and starts its upload. */
  async closePack(): Promise<void> {
    if (this.#blocks.length === 0) return;
    await this.flush();
    this.#send(await this.#takeData());
  }

  /** Closes the last pack of a point. It also holds the catalog's changes, which `encodeChanges` returns. */
  async closePoint(encodeChanges: () => Promise<Buffer>): Promise<Section> {
    if (this.#blockBytes > PACK_BYTES_MIN) await this.closePack();
    await this.flush();
    const { name, bytes: data } = await this.#takeData();
    const changes = await encodeChanges();
    const { section, bytes } = await this.#repository.encodeSection(
      this.#generation,
      name,
      data.length,
      changes,
    );
    this.#send({ name, bytes: Buffer.concat([data, bytes]) });
    return section;
  }

  /** Resolves when no upload is in progress. */
  async whenIdle(): Promise<void> {
    await this.#sending?.catch(() => {}); // the next flush tries again, and reports
  }

  get isFlushed(): boolean {
    return this.#blocks.length === 0 && this.#unsent.length === 0;
  }

  /** Resolves when every closed pack is in the target. */
  flush(): Promise<void> {
    this.#sending ??= this.#sendAll().finally(() => {
      this.#sending = undefined;
    });
    return this.#sending;
  }

  /** Only this writer uses the key, so an existing object comes from an earlier attempt. Some servers keep a partial one. */
  async put(key: string, bytes: Buffer): Promise<void> {
    const { target, signal } = this.#repository;
    await target.put(key, bytes, signal).catch(async (error: unknown) => {
      if (!(error instanceof TargetError && error.code === 'exists')) throw error;
      const offset = Math.max(0, bytes.length - COMPARED_BYTES);
      if ((await target.get(key, { offset, length: COMPARED_BYTES }, signal)).equals(bytes.subarray(offset)))
        return;
      await target.delete(key, signal);
      await target.put(key, bytes, signal);
    });
    this.#onUploaded(key, bytes.length);
  }

  async #takeData(): Promise<UnsentPack> {
    const pack = await this.#enter(Buffer.concat(this.#blocks), this.#blockGroup);
    this.#blocks = [];
    this.#blockBytes = 0;
    return pack;
  }

  async #enter(content: Buffer, group: number): Promise<UnsentPack> {
    const name = packName(this.sequence, this.#writer, this.#packCount++);
    if (content.length === 0) return { name, bytes: content };
    const { section, bytes } = await this.#repository.encodeSection(this.#generation, name, 0, content);
    this.#catalog.packs.set(name, { group, length: section.length, sha256: section.sha256 });
    return { name, bytes, content };
  }

  #send(pack: UnsentPack): void {
    this.#unsent.push(pack);
    this.flush().catch(() => {}); // the next flush tries again, and reports
  }

  async #sendAll(): Promise<void> {
    for (let pack = this.#unsent[0]; pack !== undefined; pack = this.#unsent[0]) {
      const { name, bytes } = pack;
      if (bytes.length > 1.5 * this.packBytes && (await this.#divide(pack))) continue;
      try {
        await this.put(packPrefix(this.#generation) + name, bytes);
      } catch (error) {
        if (!(error instanceof TransferInterrupted) || bytes.length <= PACK_BYTES_MIN) throw error;
        this.#resize(Math.min(this.packBytes, bytes.length / 2));
        if (!(await this.#divide(pack))) throw error;
        continue;
      }
      this.#unsent.shift();
      if (++this.#uploadsAtSize >= UPLOADS_BEFORE_GROWTH) this.#resize(2 * this.packBytes);
    }
  }

  #resize(packBytes: number): void {
    this.packBytes = Math.min(Math.max(packBytes, PACK_BYTES_MIN), this.#packBytesMax);
    this.#uploadsAtSize = 0;
  }

  /** Replaces the first unsent pack with its halves, if it has any. */
  async #divide({ name, content }: UnsentPack): Promise<boolean> {
    const { packs } = this.#catalog;
    const halves = content && (await halveSection(content));
    if (halves === undefined) return false;
    const group = packs.get(name)?.group;
    assert(group !== undefined && packs.getStored(name) === undefined, 'a divided pack is in no point');
    this.#unsent.splice(0, 1, ...(await Promise.all(halves.map((half) => this.#enter(half, group)))));
    packs.set(name, undefined);
    return true;
  }
}
