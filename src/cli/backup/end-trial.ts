// `polylog backups end-trial`. It rewrites `node.json`, so the hub must be stopped.
import path from 'node:path';
import { hasTrialMark, lockDirectory, nodeFileSystem, removeTrialMark } from '../../../storage/index.ts';
import { unlistFeature } from '../../../storage/inspect/index.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';

export async function endTrial(directory: string, io: CliIo): Promise<number> {
  const absolute = path.resolve(io.workingDirectory, directory);
  try {
    if (!(await hasTrialMark(nodeFileSystem, absolute))) {
      io.err(`polylog: ${directory} is not the data directory of a trial\n`);
      return EXIT.failed;
    }
    const lock = await lockDirectory(absolute, 'tool');
    try {
      // The mark goes last, so that an interrupted command can be repeated.
      await unlistFeature(nodeFileSystem, absolute, 'trial');
      await removeTrialMark(nodeFileSystem, absolute);
    } finally {
      await lock.close();
    }
  } catch (error) {
    if (!(error instanceof Error && 'code' in error)) throw error;
    const message = error.code === 'locked' ? `${directory} is in use; stop its hub first` : error.message;
    io.err(`polylog: ${message}\n`);
    return EXIT.failed;
  }
  io.out(
    `Ended the trial. From its next start, the hub in ${directory} runs its bridges, sinks and backup, and applies retention.\n`,
  );
  return EXIT.done;
}
