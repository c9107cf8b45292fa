// Builds a single node's data directory from a Kafka cluster whose clients have stopped.
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import fs from 'node:fs/promises';
import path from 'node:path';
import { RestoreTarget } from '../../storage/backup/index.ts';
import { ImportedLogs } from '../../storage/import/index.ts';
import type { ConfigValues } from '../hub/topics/configs.ts';
import { copyTopics, type ImportProgress } from './copy-topics.ts';
import { ImportError } from './errors.ts';
import { reserveSchemaIds, writeGroups, writeMetadata } from './hub-state.ts';
import { type ImportPlan, type PlanOptions, planImport } from './plan.ts';
import type { SourceGroup } from './positions.ts';
import { sampleTopics } from './sample-topics.ts';
import { SchemaIds } from './schema-ids.ts';
import { KafkaSource, type SourceOptions } from './source.ts';

export interface ImportOptions extends SourceOptions, PlanOptions {
  /** An absolute path. */
  readonly directory: string;
  readonly nodeId: number;
  readonly isDryRun: boolean;
  /** How long the source's offsets must stay unchanged before the copy starts. */
  readonly watchMs: number;
  readonly signal?: AbortSignal | undefined;
  readonly onProgress?: (progress: ImportProgress) => void;
}

export interface ReportedPartition {
  readonly startOffset: number;
  readonly endOffset: number;
  /** A dry run has no counts. */
  readonly records?: number | undefined;
  /** Before compression. */
  readonly bytes?: number | undefined;
  readonly diskBytes?: number | undefined;
  /** A dry run's prediction of `diskBytes`. */
  readonly estimatedBytes?: number | undefined;
}

export interface ImportReport {
  readonly topics: readonly {
    readonly name: string;
    readonly config: ConfigValues;
    readonly partitions: readonly ReportedPartition[];
  }[];
  readonly groups: readonly Pick<SourceGroup, 'groupId' | 'offsets'>[];
  readonly aclCount: number;
  readonly omitted: readonly string[];
  readonly warnings: readonly string[];
  /** The parts of the source that the login may not read, or that Kafka may hide from it. */
  readonly unread: readonly string[];
  /** The brokers' settings in the form of the hub's configuration file. Empty if the defaults match. */
  readonly toml: string;
  /** New schemas get higher IDs than this. Absent in a dry run. */
  readonly reservedSchemaId?: number;
  /** Only in a dry run. */
  readonly space?: Readonly<Record<'estimatedBytes' | 'estimatedPeakBytes' | 'freeBytes', number>>;
  /** In a dry run, the reasons why the import would be refused. */
  readonly refusals: readonly string[];
}

/** On failure, removes what it has written. @throws ImportError, StorageError or a file system error */
export async function importKafka(options: ImportOptions): Promise<ImportReport> {
  const { directory, signal } = options;
  const source = new KafkaSource(options);
  const close = (): void => source.close();
  signal?.addEventListener('abort', close);
  try {
    if (existsSync(directory) && !(await RestoreTarget.isEmpty(directory)))
      throw new ImportError('failed', `${directory} is not empty. Import into a new or empty directory.`);
    const plan = await planImport(source, options);
    await source.wait(options.watchMs);
    if (options.isDryRun) return await dryRun(source, plan, directory);
    await refuseActivity(plan);
    return await withTarget(directory, (target) => fill(target, source, plan, options));
  } finally {
    signal?.removeEventListener('abort', close);
    close();
  }
}

async function fill(
  target: RestoreTarget,
  source: KafkaSource,
  plan: ImportPlan,
  { nodeId, onProgress }: ImportOptions,
): Promise<ImportReport> {
  const logs = new ImportedLogs(target);
  const schemaIds = new SchemaIds();
  if (plan.skipsRegistry) await schemaIds.readRegistry(source);
  const topics = await copyTopics(source, logs, plan.topics, schemaIds, onProgress);
  const { lastId } = schemaIds;
  const nowMs = Date.now();
  const stateTopics = plan.groups.length === 0 ? [] : [await writeGroups(logs, plan, nowMs)];
  if (lastId > 0) stateTopics.push(await reserveSchemaIds(logs, lastId, nowMs));
  const redirectKeys = topics.flatMap(({ redirects }) => redirects.keys());
  await writeMetadata(target.metaDirectory, [...topics, ...stateTopics], plan.rules, redirectKeys, nowMs);
  await target.writeClock(undefined, nowMs);
  await refuseActivity(plan);
  const isCompressed = topics.some(({ partitions }) => partitions.some((log) => log.diskBytes < log.bytes));
  await target.commit({
    clusterId: randomUUID(),
    nodeId,
    diskId: randomUUID(),
    previousStopWasClean: true,
    ...(isCompressed && { features: ['compression'] }),
  });
  const warnings = topics.flatMap((topic) => topic.warnings);
  if (lastId > 0)
    warnings.push(
      `Schema IDs up to ${lastId} are reserved, because Kafka's records may use them. If you have a registry, run polylog schemas import before producers start.`,
    );
  return { ...reportOf(plan, topics, warnings), reservedSchemaId: lastId };
}

async function dryRun(source: KafkaSource, plan: ImportPlan, directory: string): Promise<ImportReport> {
  const { topics, refusals, ...estimates } = await sampleTopics(source, plan.topics);
  const outermost = missingDirectories(directory).at(-1);
  const { bavail, bsize } = await fs.statfs(outermost === undefined ? directory : path.dirname(outermost));
  const freeBytes = bavail * bsize;
  const warnings =
    estimates.estimatedPeakBytes > freeBytes ? [`The copy may not fit on the disk of ${directory}.`] : [];
  return {
    ...reportOf(plan, topics, warnings),
    space: { ...estimates, freeBytes },
    refusals: [...refusals, ...(await plan.findActivity())],
  };
}

/** The innermost comes first. */
function missingDirectories(directory: string): string[] {
  const missing: string[] = [];
  for (let at = directory; !existsSync(at) && !missing.includes(at); at = path.dirname(at)) missing.push(at);
  return missing;
}

async function refuseActivity(plan: ImportPlan): Promise<void> {
  const reasons = await plan.findActivity();
  if (reasons.length > 0) throw new ImportError('in-use', reasons.join(' '));
}

async function withTarget<Result>(
  directory: string,
  use: (target: RestoreTarget) => Promise<Result>,
): Promise<Result> {
  const created = missingDirectories(directory);
  let target: RestoreTarget | undefined;
  try {
    target = await RestoreTarget.open(directory);
    return await use(target);
  } catch (error) {
    await target?.discard();
    // A directory stays if another process has put something into it.
    for (const empty of created) await fs.rmdir(empty).catch(() => undefined);
    throw error;
  } finally {
    await target?.close();
  }
}

function reportOf(
  { groups, rules, omitted, unread, toml, warnings: planWarnings }: ImportPlan,
  topics: ImportReport['topics'],
  warnings: readonly string[],
): ImportReport {
  return {
    topics: topics.map(({ name, config, partitions }) => ({
      name,
      config,
      partitions: partitions.map(({ startOffset, endOffset, records, bytes, diskBytes, estimatedBytes }) => ({
        startOffset,
        endOffset,
        records,
        bytes,
        diskBytes,
        estimatedBytes,
      })),
    })),
    groups: groups.map(({ groupId, offsets }) => ({ groupId, offsets })),
    aclCount: rules.length,
    omitted,
    warnings: [...warnings, ...planWarnings],
    unread,
    toml,
    refusals: [],
  };
}
