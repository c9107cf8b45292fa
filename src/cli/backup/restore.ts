// `polylog restore`. It needs no running hub and no configuration.
import fs from 'node:fs/promises';
import path from 'node:path';
import { readArchive } from '../../backup/archive.ts';
import { type RestoreOptions, restoreBackup } from '../../backup/restore.ts';
import { overlappingVolumes } from '../../config/volumes.ts';
import { CommandError } from '../command-error.ts';
import { formatByteCount, print } from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';

export interface RestoreFlags {
  readonly verifyOnly?: boolean;
  readonly allowCorruptLogs?: boolean;
  readonly volume?: readonly { readonly name: string; readonly path: string }[] | undefined;
  readonly output: 'table' | 'json';
}

/** Only verifies the archive if `directory` is undefined. */
export async function restore(
  file: string,
  directory: string | undefined,
  flags: RestoreFlags,
  io: CliIo,
): Promise<number> {
  const progress = new Progress(io);
  const volumes = (flags.volume ?? []).map((volume) => ({
    ...volume,
    path: path.resolve(io.workingDirectory, volume.path),
  }));
  const [overlap] = overlappingVolumes(volumes, {
    'the data directory': directory && path.resolve(io.workingDirectory, directory),
  });
  if (overlap !== undefined) {
    io.err(`polylog: a --volume ${overlap.message}\n`);
    return EXIT.usage;
  }
  const options: RestoreOptions = {
    volumes: new Map(volumes.map((volume) => [volume.name, volume.path])),
    onVerifying: (bytes) => progress.update(() => `verified ${formatByteCount(bytes)}`),
    onCorruptLog(finding) {
      const problem = `${finding.path}: ${finding.message}`;
      if (!flags.allowCorruptLogs)
        throw new CommandError(
          `${problem}. Use an older backup, or --allow-corrupt-logs to restore the log as it is.`,
        );
      progress.end();
      io.err(`warning: ${problem}\n`);
    },
  };
  let handle: fs.FileHandle | undefined;
  try {
    if (file !== '-') handle = await fs.open(path.resolve(io.workingDirectory, file));
    const input = withProgress(handle?.createReadStream() ?? io.input, progress);
    const work =
      directory === undefined
        ? readArchive(input)
        : restoreBackup(input, path.resolve(io.workingDirectory, directory), options);
    const { clusterId, nodeId, createdAt } = await work.finally(() => progress.end());
    print(io, flags, { clusterId, nodeId, createdAt, directory }, () =>
      directory === undefined
        ? `The backup of node ${nodeId} as of ${createdAt} matches its checksums.\n`
        : `Restored node ${nodeId} as of ${createdAt} to ${directory}.\n`,
    );
    return EXIT.done;
  } catch (error) {
    if (!(error instanceof Error && 'code' in error)) throw error;
    io.err(`polylog: ${error.message}\n`);
    return EXIT.failed;
  } finally {
    await handle?.close();
  }
}

async function* withProgress(
  input: AsyncIterable<Uint8Array> | undefined,
  progress: Progress,
): AsyncGenerator<Uint8Array> {
  let bytes = 0;
  for await (const chunk of input ?? []) {
    bytes += chunk.length;
    progress.update(() => `read ${formatByteCount(bytes)}`);
    yield chunk;
  }
}
