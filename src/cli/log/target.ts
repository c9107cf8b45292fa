// Resolves the DIR and TOPIC[:PARTITION] arguments of the `polylog log` commands.
import path from 'node:path';
import { nodeFileSystem, StorageError } from '../../../storage/index.ts';
import {
  findInspectionTarget,
  type InspectionTarget,
  parseLogSelection,
} from '../../../storage/inspect/index.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';

export interface LogLocation {
  readonly path: string;
  /** TOPIC[:PARTITION] */
  readonly selection: string | undefined;
}

/** Runs `work` on the resolved target and reports a StorageError on stderr. */
export async function withLogTarget(
  location: LogLocation,
  io: CliIo,
  work: (target: InspectionTarget) => Promise<number>,
): Promise<number> {
  const selection = location.selection === undefined ? undefined : parseLogSelection(location.selection);
  if (location.selection !== undefined && selection === undefined) {
    io.err(`polylog: ${location.selection} is not TOPIC or TOPIC:PARTITION\n`);
    return EXIT.usage;
  }
  try {
    const absolutePath = path.resolve(io.workingDirectory, location.path);
    return await work(await findInspectionTarget(nodeFileSystem, absolutePath, selection));
  } catch (error) {
    if (!(error instanceof StorageError)) throw error;
    io.err(`polylog: ${error.message.replace(/\s*\n\s*/g, ' ')}\n`);
    return EXIT.failed;
  }
}

/** Returns a relative path for a file under the working directory, otherwise the absolute path. */
export function displayPath(file: string, io: CliIo): string {
  const relative = path.relative(io.workingDirectory, file);
  return relative === '' || relative.startsWith('..') ? file : relative;
}
