// The file that ties a data directory to its generation of restore points.
import { join } from 'node:path';
import { readJsonFile, writeJsonFile } from '../files/metadata-file.ts';
import type { LogStore } from '../log-store.ts';

const CURSOR_FILE = 'backup-cursor.json';

/** The caller validates the result. */
export function readCursorFile({ context, directory }: LogStore): Promise<unknown> {
  return readJsonFile(context.fileSystem, join(directory, CURSOR_FILE));
}

export function writeCursorFile({ context, directory }: LogStore, cursor: object): Promise<void> {
  return writeJsonFile(context.fileSystem, join(directory, CURSOR_FILE), cursor);
}
