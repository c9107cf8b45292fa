// Collects blocks into packs and uploads them. A pack stays in memory until its upload succeeds, so the catalog never
// refers to a lost block, and a failed attempt keeps its progress. At most one pack waits while the next one fills.
import { TargetError } from '../targets/target.ts';
import type { Catalog } from './catalog.ts';
import type { Section } from './documents.ts';
import { packName, packPrefix } from './object-names.ts';
import type { Repository } from './repository.ts';

const PACK_BYTES = 8 * 1024 * 1024;

export class PackWriter {
  /** The sequence number of the point that is being built. */
  sequence: number;
  readonly #repository: Repository;
  readonly #generation: string;
  readonly #writer: string;
  readonly #catalog: Catalog;
  readonly #onUploaded: (bytes: number) => void;
  #packCount = 0;
  #blocks: Buffer[] = [];
  #blockBytes = 0;
  #blockGroup = 0;
  readonly #unsent: { readonly key: string; readonly bytes: Buffer }[] = [];
  #sending: Promise<void> | undefined;

  constructor(options: {
    readonly repository: Repository;
    readonly generation: string;
    readonly writer: string;
    readonly catalog: Catalog;
    readonly sequence: number;
    onUploaded(bytes: number): void;
  }) {
    this.sequence = options.sequence;
    this.#repository = options.repository;
    this.#generation = options.generation;
    this.#writer = options.writer;
    this.#catalog = options.catalog;
    this.#onUploaded = options.onUploaded;
  }

  /** Call before each {@link add}. If it rejects, nothing has changed. */
  async makeRoom(group: number): Promise<void> {
    if (this.#blockBytes >= PACK_BYTES || group !== this.#blockGroup) await this.closePack();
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
    const name = this.#nextName();
    this.#send(name, await this.#takeData(name));
  }

  /** Closes the last pack of a point. It also holds the catalog's changes, which `encodeChanges` returns. */
  async closePoint(encodeChanges: () => Promise<Buffer>): Promise<Section> {
    await this.flush();
    const name = this.#nextName();
    const data = await this.#takeData(name);
    const changes = await encodeChanges();
    const { section, bytes } = await this.#repository.encodeSection(
      this.#generation,
      name,
      data.length,
      changes,
    );
    this.#send(name, Buffer.concat([data, bytes]));
    return section;
  }

  /** Resolves when every closed pack is in the target. */
  flush(): Promise<void> {
    this.#sending ??= this.#sendAll().finally(() => {
      this.#sending = undefined;
    });
    return this.#sending;
  }

  /** Only this writer uses the key, so an existing object comes from an attempt whose response was lost. */
  async put(key: string, bytes: Buffer): Promise<void> {
    await this.#repository.target.put(key, bytes, this.#repository.signal).catch((error: unknown) => {
      if (!(error instanceof TargetError && error.code === 'exists')) throw error;
    });
    this.#onUploaded(bytes.length);
  }

  #nextName(): string {
    return packName(this.sequence, this.#writer, this.#packCount++);
  }

  async #takeData(name: string): Promise<Buffer> {
    const content = Buffer.concat(this.#blocks);
    if (content.length === 0) return content;
    const { section, bytes } = await this.#repository.encodeSection(this.#generation, name, 0, content);
    this.#catalog.packs.set(name, {
      group: this.#blockGroup,
      length: section.length,
      sha256: section.sha256,
    });
    this.#blocks = [];
    this.#blockBytes = 0;
    return bytes;
  }

  #send(name: string, bytes: Buffer): void {
    this.#unsent.push({ key: packPrefix(this.#generation) + name, bytes });
    this.flush().catch(() => {}); // the next flush tries again, and reports
  }

  async #sendAll(): Promise<void> {
    for (let pack = this.#unsent[0]; pack !== undefined; pack = this.#unsent[0]) {
      await this.put(pack.key, pack.bytes);
      this.#unsent.shift();
    }
  }
}
