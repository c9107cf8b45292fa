// Checks that the directories and the certificates are usable before startup, so that errors can cite their lines.
import { access, constants, readdir, readFile, realpath, stat } from 'node:fs/promises';
import path from 'node:path';
import { certificateErrors } from './certificate-checks.ts';
import { DATA_DIR_PATH } from './data-directory.ts';
import { CONFIG_DIR_VARIABLE } from './interpolation.ts';
import type { LoadedConfig } from './load.ts';
import { mountProblems } from './mounts.ts';
import { type ConfigIssue, type Source, sourceOf } from './sources.ts';

/** @param unresponsive directories that must not be accessed */
export async function checkPaths(
  config: LoadedConfig,
  unresponsive: ReadonlySet<string> = new Set(),
): Promise<ConfigIssue[]> {
  return [
    ...(unresponsive.has(config.broker.dataDirectory) ? [] : await checkDataDirectory(config)),
    ...(await checkSharedDirectory(config, unresponsive)),
    ...(await checkSharedPool(config, unresponsive)),
    ...certificateErrors(config),
  ];
}

export async function checkSharedDirectory(
  { broker, raw }: LoadedConfig,
  unresponsive: ReadonlySet<string> = new Set(),
): Promise<ConfigIssue[]> {
  const directory = broker.cluster?.sharedDirectory;
  if (directory === undefined) return [];
  const key = ['cluster', 'shared_dir'];
  const problems = await sharedDirectoryProblems(
    directory,
    broker.dataDirectory,
    !unresponsive.has(directory),
  );
  return problems.map((problem) => ({
    source: sourceOf(raw, key),
    key: key.join('.'),
    message: `${directory} ${problem}`,
  }));
}

async function sharedDirectoryProblems(
  directory: string,
  dataDirectory: string,
  responds: boolean,
): Promise<string[]> {
  if (path.join(dataDirectory, path.sep).startsWith(path.join(directory, path.sep)))
    return ['contains server.data_dir, which must be on a local disk'];
  const problem = responds ? await accessProblem(directory) : undefined;
  if (problem !== undefined)
    return [problem === 'missing' ? 'does not exist; mount the volume and create it' : problem];
  return unsafeMountOptions(directory, responds);
}

/** A missing pool volume is no error, because it takes only its own partitions offline. */
async function checkSharedPool(
  { broker, raw }: LoadedConfig,
  unresponsive: ReadonlySet<string>,
): Promise<ConfigIssue[]> {
  const issues: ConfigIssue[] = [];
  if (broker.cluster?.sharedDirectory === undefined) return issues;
  for (const [index, { name, path: directory }] of (broker.logDirs ?? []).entries()) {
    const source = sourceOf(raw, ['volume', index, 'path']);
    for (const problem of await unsafeMountOptions(directory, !unresponsive.has(directory)).catch(() => []))
      issues.push({ source, key: `volume.${name}.path`, message: `${directory} ${problem}` });
  }
  return issues;
}

async function unsafeMountOptions(directory: string, responds: boolean): Promise<string[]> {
  // Only Linux has this file.
  const mountTable = await readFile('/proc/self/mounts', 'utf8').catch(() => '');
  return mountProblems(responds ? await realpath(directory) : directory, mountTable);
}

async function checkDataDirectory(config: LoadedConfig): Promise<ConfigIssue[]> {
  const directory = config.broker.dataDirectory;
  const problem = (await abandonedDataProblem(config)) ?? (await directoryProblem(directory));
  if (problem === undefined) return [];
  const key = DATA_DIR_PATH;
  const isSet = config.raw.values['server'] !== undefined;
  const source: Source = isSet ? sourceOf(config.raw, key) : { kind: 'default' };
  return [{ source, key: key.join('.'), message: `${directory} ${problem}` }];
}

/**
 * The directory of `polylog init` holds its data, until a service or a container runs it from another working directory.
 * A new hub there would know none of the devices. Files without the variable are not meant to move with their data.
 */
async function abandonedDataProblem({ directory, raw, broker }: LoadedConfig): Promise<string | undefined> {
  if (directory === undefined || !raw.variables.has(CONFIG_DIR_VARIABLE)) return undefined;
  if (sourceOf(raw, DATA_DIR_PATH).kind !== 'file') return undefined;
  const beside = path.join(directory, 'data');
  if ((await mayHoldData(broker.dataDirectory)) || !(await mayHoldData(beside))) return undefined;
  return `would start a new, empty hub, but ${beside} has data; move that directory there, or start the hub in ${directory}`;
}

function mayHoldData(directory: string): Promise<boolean> {
  return readdir(directory).then(
    (names) => names.includes('node.json'),
    (error: NodeJS.ErrnoException) => error.code === 'EACCES',
  );
}

/** Returns undefined if the directory is writable or can be created. */
async function directoryProblem(directory: string): Promise<string | undefined> {
  const problem = await accessProblem(directory);
  if (problem !== 'missing') return problem;
  let parent = path.dirname(directory);
  let parentProblem = await accessProblem(parent);
  while (parentProblem === 'missing' && path.dirname(parent) !== parent) {
    parent = path.dirname(parent);
    parentProblem = await accessProblem(parent);
  }
  if (parentProblem !== undefined) return `cannot be created: ${parent} ${parentProblem}`;
  // The store creates the data directory, but not its parents.
  return parent === path.dirname(directory)
    ? undefined
    : 'cannot be created: its parent directory does not exist';
}

export async function accessProblem(directory: string): Promise<string | undefined> {
  try {
    if (!(await stat(directory)).isDirectory()) return 'is not a directory';
    await access(directory, constants.R_OK | constants.W_OK | constants.X_OK);
    return undefined;
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    if (code === 'ENOENT') return 'missing';
    // An ancestor is a file. The caller finds it by walking up the path.
    if (code === 'ENOTDIR') return 'missing';
    if (code === 'EROFS') return 'is on a read-only file system';
    if (code === 'EACCES' || code === 'EPERM') return 'is not writable by this user';
    return `cannot be used: ${error instanceof Error ? error.message : String(error)}`;
  }
}
