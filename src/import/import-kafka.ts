// Builds a single node's data directory from a Kafka cluster whose clients have stopped.
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import fs from 'node:fs/promises';
import path from 'node:path';
import { RestoreTarget } from '../../storage/backup/index.ts';
import { ImportedLogs } from '../../storage/import/index.ts';
import type { ConfigValues } from '../hub/topics/configs.ts';
import { ruleWarnings } from './access.ts';
import { copyTopics, type ImportProgress } from './copy-topics.ts';
import { ImportError } from './errors.ts';
import { writeGroups, writeMetadata } from './hub-state.ts';
import { type ImportPlan, planImport } from './plan.ts';
import type { SourceGroup } from './positions.ts';
import { KafkaSource, type SourceOptions } from './source.ts';

export interface ImportOptions extends SourceOptions {
  /** An absolute path. */
  readonly directory: string;
  readonly nodeId: number;
  readonly topics?: readonly string[] | undefined;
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
  readonly bytes?: number | undefined;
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
    const plan = await planImport(source, options.topics);
    await source.wait(options.watchMs);
    if (options.isDryRun) return { ...reportOf(plan, plan.topics), refusals: await plan.findActivity() };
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
  const topics = await copyTopics(source, logs, plan.topics, onProgress);
  const nowMs = Date.now();
  const stateTopics = plan.groups.length === 0 ? [] : [await writeGroups(logs, plan, nowMs)];
  const redirectKeys = topics.flatMap(({ redirects }) => redirects.keys());
  await writeMetadata(target.metaDirectory, [...topics, ...stateTopics], plan.rules, redirectKeys, nowMs);
  await target.writeClock(undefined, nowMs);
  await refuseActivity(plan);
  await target.commit({ clusterId: randomUUID(), nodeId, diskId: randomUUID(), previousStopWasClean: true });
  return reportOf(
    plan,
    topics,
    topics.flatMap(({ warnings }) => warnings),
  );
}

async function refuseActivity(plan: ImportPlan): Promise<void> {
  const reasons = await plan.findActivity();
  if (reasons.length > 0) throw new ImportError('in-use', reasons.join(' '));
}

async function withTarget<Result>(
  directory: string,
  use: (target: RestoreTarget) => Promise<Result>,
): Promise<Result> {
  const created: string[] = [];
  for (let at = directory; !existsSync(at) && !created.includes(at); at = path.dirname(at)) created.push(at);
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
  { groups, rules, omitted }: ImportPlan,
  topics: ImportReport['topics'],
  warnings: readonly string[] = [],
): ImportReport {
  return {
    topics: topics.map(({ name, config, partitions }) => ({
      name,
      config,
      partitions: partitions.map(({ startOffset, endOffset, records, bytes }) => ({
        startOffset,
        endOffset,
        records,
        bytes,
      })),
    })),
    groups: groups.map(({ groupId, offsets }) => ({ groupId, offsets })),
    aclCount: rules.length,
    omitted,
    warnings: [...warnings, ...ruleWarnings(rules)],
    refusals: [],
  };
}
