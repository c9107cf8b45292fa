// Reads and writes scrub.json. Without a valid file, the scrubber starts a new pass.
import { join } from 'node:path';
import { SCRUB_FILE } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { asFields, isOffset, readJsonFile, writeJsonFile } from '../files/metadata-file.ts';

export interface ScrubPosition {
  /** `<topic id>/<partition>` */
  readonly log: string;
  readonly offset: number;
}

export interface ScrubState {
  /** The start of the latest pass, and the end of the latest complete one. */
  startedAtMs: number | undefined;
  completedAtMs: number | undefined;
  /** Where the pass continues. Undefined between passes. */
  position: ScrubPosition | undefined;
  /** The base offsets of damaged segments, which are verified again when their log is reopened. */
  damaged: readonly ScrubPosition[];
}

export async function readScrubState(fileSystem: FileSystem, directory: string): Promise<ScrubState> {
  const content = await readJsonFile(fileSystem, join(directory, SCRUB_FILE));
  const { startedAtMs, completedAtMs, position, damaged } = asFields(content) ?? {};
  return {
    startedAtMs: isOffset(startedAtMs) ? startedAtMs : undefined,
    completedAtMs: isOffset(completedAtMs) ? completedAtMs : undefined,
    position: isPosition(position) ? position : undefined,
    damaged: Array.isArray(damaged) ? damaged.filter(isPosition) : [],
  };
}

export function writeScrubState(fileSystem: FileSystem, directory: string, state: ScrubState): Promise<void> {
  return writeJsonFile(fileSystem, join(directory, SCRUB_FILE), state);
}

function isPosition(value: unknown): value is ScrubPosition {
  const { log, offset } = asFields(value) ?? {};
  return typeof log === 'string' && isOffset(offset);
}
