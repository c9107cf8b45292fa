// Checks that points are complete. Each pack is downloaded once, however many points need it.
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { BackupError } from '../format.ts';
import { contentOf, splitBlocks } from './blocks.ts';
import type { CatalogChanges } from './documents.ts';
import type { PointName } from './object-names.ts';
import type { Repository } from './repository.ts';

export const CONCURRENT_DOWNLOADS = 4;

export class Verification {
  readonly #repository: Repository;
  readonly #onRead: (bytes: number) => void;
  readonly #changes = new Map<string, CatalogChanges>();
  /** By `<generation>/<pack>`. Undefined for an intact pack. */
  readonly #results = new Map<string, BackupError | undefined>();

  constructor(repository: Repository, onRead: (bytes: number) => void) {
    this.#repository = repository;
    this.#onRead = onRead;
  }

  /** Returns the reason why the point cannot be restored, if there is one. @throws TargetError */
  async check(point: PointName): Promise<BackupError | undefined> {
    const { generation } = point;
    return problemOf(async () => {
      const manifest = await this.#repository.readManifest(point);
      const catalog = await this.#repository.readCatalog(generation, manifest.catalog, this.#changes);
      await mapConcurrently(catalog.dataSections(), CONCURRENT_DOWNLOADS, async (section) => {
        const id = `${generation}/${section.pack}`;
        if (!this.#results.has(id)) {
          const problem = await problemOf(async () => {
            for (const block of splitBlocks(await this.#repository.readSection(generation, section)))
              await contentOf(block);
          });
          this.#results.set(id, problem);
          this.#onRead(section.length);
        }
        const problem = this.#results.get(id);
        if (problem !== undefined) throw problem;
      });
    });
  }
}

async function problemOf(check: () => Promise<void>): Promise<BackupError | undefined> {
  try {
    await check();
    return undefined;
  } catch (error) {
    if (error instanceof BackupError) return error;
    throw error;
  }
}
