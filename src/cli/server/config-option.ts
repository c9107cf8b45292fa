// Handles the --config and --set options.

import { existsSync, realpathSync } from 'node:fs';
import path from 'node:path';
import { expandHome } from '../../config/data-directory.ts';
import { type LoadedConfig, type LoadOptions, loadConfig } from '../../config/load.ts';
import { findUnresponsive } from '../../config/mount-probe.ts';
import { checkPaths } from '../../config/paths.ts';
import { formatIssue } from '../../config/sources.ts';
import type { ConfigOrigin } from '../../lifecycle/last-config.ts';
import { reportAt } from '../../logging/journal.ts';
import { packageFile } from '../../package-files.ts';
import type { CliIo } from '../terminal/cli-io.ts';

export interface ConfigOptions {
  readonly config?: string;
  readonly set?: readonly string[];
}

export interface StartOptions extends ConfigOptions {
  readonly acceptShorterRetention?: boolean;
}

export function toLoadOptions({ config, set }: ConfigOptions, io: CliIo): LoadOptions {
  const { environment, workingDirectory } = io;
  return {
    file: config ?? (environment['POLYLOG_CONFIG'] || defaultFile(workingDirectory)),
    environment,
    settings: set ?? [],
    workingDirectory,
  };
}

/** @param file the file that {@link toLoadOptions} selected */
export function originOf(
  { config, acceptShorterRetention }: StartOptions,
  file: string,
  { environment, workingDirectory }: CliIo,
): ConfigOrigin {
  const absolute = path.resolve(workingDirectory, expandHome(file));
  const isPackaged = realPathOf(absolute) === realPathOf(packageFile('config', 'polylog.toml'));
  // The script of `npm start` names the packaged file, although the user has not.
  const isNpmDefault =
    isPackaged && environment['npm_lifecycle_event'] === 'start' && config === 'config/polylog.toml';
  const isFallback = isNpmDefault || (config === undefined && !environment['POLYLOG_CONFIG']);
  return {
    kind: isPackaged ? 'packaged' : 'file',
    file: absolute,
    isFallback,
    acceptsShorterRetention: acceptShorterRetention,
  };
}

/** A pipe, as in `--config <(...)`, has no real path. */
function realPathOf(file: string): string {
  try {
    return realpathSync(file);
  } catch {
    return file;
  }
}

/** Prints the errors and returns undefined if the configuration is invalid. */
export async function configFromOptions(options: LoadOptions, io: CliIo): Promise<LoadedConfig | undefined> {
  const result = await loadConfig(options);
  const issues =
    result.issues ?? (await checkPaths(result.config, await unresponsiveSharedPool(result.config)));
  if (result.config && issues.length === 0) return result.config;
  for (const issue of issues) reportAt('error', io, `${formatIssue(issue)}\n`);
  return undefined;
}

/** A node starts without these volumes, so the check of their mount options must not wait for them. */
function unresponsiveSharedPool({ broker }: LoadedConfig): Promise<ReadonlySet<string>> {
  const { cluster, logDirs = [] } = broker;
  return findUnresponsive(cluster?.sharedDirectory === undefined ? [] : logDirs.map((dir) => dir.path));
}

function defaultFile(workingDirectory: string): string {
  if (existsSync(path.join(workingDirectory, 'polylog.toml'))) return 'polylog.toml';
  const packagedPath = packageFile('config', 'polylog.toml');
  const relativePath = path.relative(workingDirectory, packagedPath);
  return relativePath.startsWith('..') ? packagedPath : relativePath;
}
