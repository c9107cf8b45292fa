// Handles the --config and --set options.
import { existsSync } from 'node:fs';
import path from 'node:path';
import { type LoadedConfig, type LoadOptions, loadConfig } from '../../config/load.ts';
import { checkPaths } from '../../config/paths.ts';
import { formatIssue } from '../../config/sources.ts';
import { packageFile } from '../../package-files.ts';
import type { CliIo } from '../terminal/cli-io.ts';

export interface ConfigOptions {
  readonly config?: string;
  readonly set?: readonly string[];
}

export function toLoadOptions({ config, set }: ConfigOptions, io: CliIo): LoadOptions {
  const { environment, workingDirectory } = io;
  return {
    file: config ?? defaultFile(workingDirectory),
    environment,
    settings: set ?? [],
    workingDirectory,
  };
}

/** Prints the errors and returns undefined if the configuration is invalid. */
export async function configFromOptions(options: LoadOptions, io: CliIo): Promise<LoadedConfig | undefined> {
  const result = await loadConfig(options);
  const issues = result.issues ?? (await checkPaths(result.config));
  if (result.config && issues.length === 0) return result.config;
  for (const issue of issues) io.err(`${formatIssue(issue)}\n`);
  return undefined;
}

function defaultFile(workingDirectory: string): string {
  if (existsSync(path.join(workingDirectory, 'polylog.toml'))) return 'polylog.toml';
  const packagedPath = packageFile('config', 'polylog.toml');
  const relativePath = path.relative(workingDirectory, packagedPath);
  return relativePath.startsWith('..') ? packagedPath : relativePath;
}
