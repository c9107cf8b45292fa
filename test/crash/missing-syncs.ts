// Checks that the storage programs depend on every sync of the commit path and of compression:
// `node test/crash/missing-syncs.ts [NAME]`.
// Each sync in turn is replaced by a no-op, and seeds run until a program fails that passes with the sync in place.
import type { FileSystem } from '../../storage/files/file-system.ts';
import { runMoveProgram } from './move-program.ts';
import { runProgram } from './program.ts';
import { runSharedMoveProgram } from './shared-move-program.ts';

const SEEDS_MAX = 5000;

type Operation = 'datasync' | 'O_DSYNC' | 'syncDirectory';
/** `caller` is matched against the stack trace. */
type Sync = readonly [operation: Operation, path: RegExp, caller?: RegExp];

const SYNCS: Readonly<Record<string, Sync>> = {
  'journal block, fdatasync': ['datasync', /\.journal$/],
  'journal block, O_DSYNC': ['O_DSYNC', /\.journal$/],
  'journal directory, after creating a file': ['syncDirectory', /journal$/, /JournalFile\.append/],
  'journal directory, after removing files': ['syncDirectory', /journal$/, /#remove/],
  'journal directory, at startup': ['syncDirectory', /journal$/, /Journal\.load/],
  'format features, file': ['datasync', /node\.json\.new$/],
  'format features, directory': ['syncDirectory', /^\/data$/, /writeWholeFile/],
  'segment, after replay': ['datasync', /\.log$/, /applyPatch/],
  'segment, fdatasync': ['datasync', /\.log$/, /ActiveFile\.datasync/],
  'segment, O_DSYNC': ['O_DSYNC', /\.log$/],
  'partition directory, after creating a segment': ['syncDirectory', /\/0$/, /createSegment/],
  'compression, compressed file': ['datasync', /\.converted\.cleaned$/, /segment-compressor|open-files/],
  'compression, decompressed file': ['datasync', /\.converted\.cleaned$/, /copyContent/],
  'compression, directory after decompressing': ['syncDirectory', /\/0$/, /expandSegment/],
  'compression, directory before decompressing': [
    'syncDirectory',
    /\/0$/,
    /^(?!.*expandSegment).*decompressLog/s,
  ],
};

const MOVE_SYNCS: Readonly<Record<string, Sync>> = {
  'move, copied file': ['datasync', /./, /directory-copy/],
  'move, target directory': ['syncDirectory', /./, /directory-copy/],
  "move, target's parent": ['syncDirectory', /./, /createDirectory/],
  'move, volumes.json': ['datasync', /volumes\.json\.new$/],
  'move, directory of volumes.json': ['syncDirectory', /^\/data$/, /placement-file/],
  "move, source's parent": ['syncDirectory', /\/events$/, /^(?!.*createDirectory).*local-placement/s],
  'move, identity file': ['datasync', /pool-volume\.json\.new$/],
};

const SHARED_MOVE_SYNCS: Readonly<Record<string, Sync>> = {
  'shared move, copied file': ['datasync', /./, /file-copy/],
  'shared move, target directory before a mark': ['syncDirectory', /\/0$/, /copyFile /],
  "shared move, target's parents": ['syncDirectory', /(?<!\/0)$/, /file-copy/],
};

function without([operation, paths, caller]: Sync, fileSystem: FileSystem): FileSystem {
  const skips = (attempted: Operation, path: string): boolean =>
    attempted === operation && paths.test(path) && (caller?.test(new Error().stack ?? '') ?? true);
  return {
    ...fileSystem,
    syncDirectory: (path) =>
      skips('syncDirectory', path) ? Promise.resolve() : fileSystem.syncDirectory(path),
    async open(path, mode, synchronous) {
      const pretends = synchronous === true && skips('O_DSYNC', path);
      const file = await fileSystem.open(path, mode, synchronous && !pretends);
      return {
        ...file,
        isSynchronous: pretends || file.isSynchronous === true,
        datasync: () => (skips('datasync', path) ? Promise.resolve() : file.datasync()),
      };
    },
  };
}

async function firstFailure(sync: Sync, run: typeof runProgram): Promise<string | undefined> {
  for (let seed = 1; seed <= SEEDS_MAX; seed++) {
    try {
      await run(seed, new Map(), (fileSystem) => without(sync, fileSystem));
    } catch (error) {
      const [message = ''] = (error as Error).message.split('\n');
      // A skipped sync cannot hang, which says nothing about durability.
      if (message.includes('watchdog')) continue;
      await run(seed);
      return message;
    }
  }
  return undefined;
}

for (const [syncs, run] of [
  [SYNCS, runProgram],
  [MOVE_SYNCS, runMoveProgram],
  [SHARED_MOVE_SYNCS, runSharedMoveProgram],
] as const) {
  for (const [name, sync] of Object.entries(syncs)) {
    if (!name.includes(process.argv[2] ?? '')) continue;
    const failure = await firstFailure(sync, run);
    console.log(`${name}: ${failure ?? `NOT DETECTED in ${SEEDS_MAX} seeds`}`);
    if (failure === undefined) process.exitCode = 1;
  }
}
