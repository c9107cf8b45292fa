// Builds a data directory from a restore point.
import { RestoredLogs } from '../../storage/backup/index.ts';
import { mapConcurrently } from '../../storage/base/concurrently.ts';
import { BackupError, DamagedObject } from './format.ts';
import { contentOf, splitBlocks } from './points/blocks.ts';
import type { Manifest, Section } from './points/documents.ts';
import type { PointName } from './points/object-names.ts';
import type { Repository } from './points/repository.ts';
import { type LostRange, Salvage } from './points/salvage.ts';
import { CONCURRENT_DOWNLOADS } from './points/verification.ts';
import { type RestoreOptions, restoreInto } from './restore.ts';

export interface PointRestoreOptions extends RestoreOptions {
  onWritten?(bytes: number, totalBytes: number): void;
  /** If set, a damaged pack does not fail the restore, and each range of offsets that it costs is reported here. */
  readonly onLost?: ((range: LostRange) => void) | undefined;
}

/** On failure, removes what it has written. @throws BackupError, TargetError, StorageError or a file system error */
export async function restorePoint(
  repository: Repository,
  point: PointName,
  dataDirectory: string,
  options: PointRestoreOptions,
): Promise<Manifest> {
  const manifest = await repository.readManifest(point);
  await restoreInto(
    dataDirectory,
    options,
    async (target) => {
      const catalog = await repository.readCatalog(point.generation, manifest.catalog);
      const placements = [...catalog.logs.entries.values()].flatMap(
        ({ topic, topicId, partition, volume }) =>
          volume === undefined ? [] : { topic, topicId, partition, volume },
      );
      target.pool.plan(placements);
      const logs = new RestoredLogs(target);
      const runIds = catalog.runIdsByLog();
      for (const [id, log] of catalog.logs.entries) {
        const segments = new Map(runIds.get(id)?.map((runId) => [runId, catalog.runs.get(runId)!]));
        const hasGaps = (log.cleanedOffset ?? log.damaged ?? log.erasures) !== undefined;
        await logs.add({ ...log, hasGaps, producers: catalog.producers.get(id) }, segments);
      }
      let writtenBytes = 0;
      const salvage = options.onLost && new Salvage(catalog, logs);
      const damaged: Section[] = [];
      await mapConcurrently(catalog.dataSections(), CONCURRENT_DOWNLOADS, async (section) => {
        const blocks = await repository
          .readSection(point.generation, section)
          .then(splitBlocks, (error: unknown) => {
            if (salvage === undefined || !(error instanceof DamagedObject)) throw error;
            damaged.push(section);
            return [];
          });
        for (const block of blocks) {
          if (catalog.runs.get(block.runId) === undefined) continue;
          const content = await contentOf(block);
          await logs.write(block.runId, block.position, content);
          salvage?.add(block, content);
          writtenBytes += content.length;
          options.onWritten?.(writtenBytes, manifest.logBytes);
        }
      });
      for (const section of damaged) await salvage?.readDamaged(repository, point.generation, section);
      for (const range of (await salvage?.finish()) ?? []) options.onLost?.(range);
      if (logs.incomplete !== undefined)
        throw new BackupError('damaged', `its packs do not hold all of ${logs.incomplete}`);
      const metadata = Array.from(catalog.metadata.entries, ([key, value]) => ({ key, value }));
      const { createdAt, clusterId, nodeId, clock } = manifest;
      return {
        description: { formatVersion: 1, createdAt, clusterId, nodeId, clock, metadata, placements },
        logDirectories: logs.directories,
      };
    },
    { repository, manifest },
  );
  return manifest;
}
