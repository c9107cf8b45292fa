// Expands `~` in `server.data_dir`, without abandoning data that is stored under the literal name.
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';
import { type Environment, substitute } from './interpolation.ts';
import { type ConfigIssue, isTable, type RawConfig, sourceOf } from './sources.ts';

export const DATA_DIR_PATH = ['server', 'data_dir'];

/** Replaces a leading `~` path component with the user's home directory. */
export function expandHome(file: string): string {
  return file.replace(/^~(?=$|[/\\])/, () => homedir());
}

/**
 * Sets the final `server.data_dir` in place and returns warnings. The data of `~/data` can be in `./~/data`, and that of
 * `${UNSET:-data}` in `./-data`. If such a directory holds data it stays in use, so that an upgrade does not start empty.
 * @param template the value in the file, before interpolation
 */
export function expandDataDirectory(
  tree: RawConfig,
  template: unknown,
  { environment, workingDirectory }: { readonly environment: Environment; readonly workingDirectory: string },
): ConfigIssue[] {
  const server = tree.values['server'];
  if (!isTable(server) || typeof server['data_dir'] !== 'string') return [];
  const source = sourceOf(tree, DATA_DIR_PATH);
  const expanded = expandHome(server['data_dir']);
  const literal =
    source.kind === 'file' && typeof template === 'string'
      ? substitute(template, environment, tree.variables, { keepDash: true }).text
      : server['data_dir'];
  const literalPath = path.resolve(workingDirectory, literal);
  const hasOldData = literal !== expanded && existsSync(path.join(literalPath, 'meta'));
  server['data_dir'] = hasOldData ? literal : expanded;
  if (!hasOldData) return [];
  return [
    {
      source,
      key: DATA_DIR_PATH.join('.'),
      message: `using ${literalPath}, where an earlier version stored its data`,
      hint: `stop the hub and move that directory to ${path.resolve(workingDirectory, expanded)}`,
    },
  ];
}
