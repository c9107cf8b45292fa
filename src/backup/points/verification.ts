// Checks that points are complete. Each pack is downloaded once, however many points need it.
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { BackupError, DamagedObject } from '../format.ts';
import { TargetError } from '../targets/target.ts';
import { contentOf, splitBlocks } from './blocks.ts';
import type { CatalogChanges, Gap, Section } from './documents.ts';
import { type PointName, reportKey } from './object-names.ts';
import type { Repository } from './repository.ts';

export const CONCURRENT_DOWNLOADS = 4;

export class Verification {
  /** The gaps of each checked point whose manifest is readable. A running hub may prune the point at any time. */
  readonly gaps = new Map<PointName, readonly Gap[]>();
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
    return (await this.#problemsOf(point))[0];
  }

  /** Leaves a report for the hub about each damaged object of the point. Returns their number. @throws TargetError */
  async report(point: PointName): Promise<number> {
    const { target, signal } = this.#repository;
    const damaged = (await this.#problemsOf(point)).filter((problem) => problem instanceof DamagedObject);
    for (const { key } of damaged) {
      await target.put(reportKey(point.generation, key), Buffer.from(key), signal).catch((error: unknown) => {
        if (!(error instanceof TargetError && error.code === 'exists')) throw error;
      });
    }
    return damaged.length;
  }

  async #problemsOf(point: PointName): Promise<BackupError[]> {
    const { generation } = point;
    let sections: Section[] = [];
    const unreadable = await problemOf(async () => {
      const manifest = await this.#repository.readManifest(point);
      this.gaps.set(point, manifest.gaps);
      sections = (
        await this.#repository.readCatalog(generation, manifest.catalog, this.#changes)
      ).dataSections();
    });
    const problems = await mapConcurrently(sections, CONCURRENT_DOWNLOADS, async (section) => {
      const id = `${generation}/${section.pack}`;
      if (!this.#results.has(id)) {
        const problem = await problemOf(async () => {
          for (const block of splitBlocks(await this.#repository.readSection(generation, section)))
            await contentOf(block);
        });
        this.#results.set(id, problem);
        this.#onRead(section.length);
      }
      return this.#results.get(id);
    });
    return [unreadable, ...problems].filter((problem) => problem !== undefined);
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
