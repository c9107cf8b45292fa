// `polylog restore`. It needs no running hub and no configuration.

import fs from 'node:fs/promises';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { readArchive } from '../../backup/archive.ts';
import type { LedgerOutcome } from '../../backup/ledger/restore.ts';
import type { LoginOutcome } from '../../backup/ledger/restore-logins.ts';
import { type RestoreOptions, restoreBackup } from '../../backup/restore.ts';
import { overlappingVolumes } from '../../config/volumes.ts';
import { CommandError } from '../command-error.ts';
import { formatByteCount, print } from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';
import { describeBackup } from './describe.ts';
import { restoreFromTarget } from './restore-point.ts';
import { type TargetFlags, withRepository } from './target.ts';

const LOGIN_STEPS = `A device or user that was removed after the backup may log in again, and a newer password may be refused.
Start the hub, and run these commands beside devices.csv before devices can reach it:
  polylog devices remove --repeat
  polylog devices add --from devices.csv --restore
They can miss a removal in the dashboard or the API. The old hub's audit log lists each one as user-removed.
Also repeat every later change to an access rule, and every deletion of a user or a token.
`;

export interface RestoreFlags extends TargetFlags {
  readonly at?: number;
  readonly trial?: boolean;
  readonly oldLogins?: boolean;
  readonly skipOffsets?: number;
  readonly acceptShorterRetention?: boolean;
  readonly verifyOnly?: boolean;
  readonly allowCorruptLogs?: boolean;
  readonly volume?: readonly { readonly name: string; readonly path: string }[] | undefined;
}

/** The fewest and the most of any partition. */
interface SkippedOffsets {
  readonly min: number;
  readonly max: number;
}

/** Only verifies the backup if `directory` is undefined. */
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
  let outputs: readonly string[] | undefined;
  let logins: LoginOutcome | undefined;
  let ledger: LedgerOutcome | undefined;
  let skippedOffsets: SkippedOffsets | undefined;
  const options: RestoreOptions = {
    isTrial: flags.trial,
    skippedOffsets: flags.skipOffsets,
    onSkipped: (count) => {
      const { min = count, max = count } = skippedOffsets ?? {};
      skippedOffsets = { min: Math.min(min, count), max: Math.max(max, count) };
    },
    acceptsShorterRetention: flags.acceptShorterRetention,
    onOutputs: (names) => {
      outputs = names;
    },
    keepsOldLogins: flags.oldLogins,
    onLogins: (outcome) => {
      logins = outcome;
    },
    onLedger: (outcome) => {
      ledger = outcome;
    },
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
  const report = (backup: {
    clusterId: string;
    nodeId: number;
    nodeCount?: number | undefined;
    createdAt: string;
    point?: string;
  }): number => {
    const name = `${describeBackup(backup)}${backup.point ? ` (point ${backup.point})` : ''}`;
    print(
      io,
      flags,
      { ...backup, directory, isTrial: flags.trial, outputs, skippedOffsets, logins, assignments: ledger },
      () =>
        directory === undefined
          ? `The backup of ${name} matches its checksums.\n`
          : `Restored ${name} to ${directory}${backup.nodeCount === undefined ? '' : `, as node ${backup.nodeId}`}.\n${describeSkip(skippedOffsets)}${describeLogins(logins)}${describeLedger(ledger)}${describeTakeover(flags, outputs)}`,
    );
    if (logins?.isRolledBack)
      io.err(
        'warning: the logins are those of the backup. Repeat each later revocation that was no mistake, before clients can reach the hub. Run polylog devices readmit NAME --force for each device that was removed by mistake, and then polylog devices remove --repeat.\n',
      );
    else if (logins?.doubt !== undefined) {
      io.err(`warning: later changes to users, tokens and rules may be missing: ${logins.doubt}.\n`);
      for (const user of logins.disputedUsers)
        io.err(`User ${JSON.stringify(user)} differs between the point and the stored logins.\n`);
      io.err(LOGIN_STEPS);
    }
    if (ledger?.doubt !== undefined)
      io.err(
        `warning: later assignments of devices may be missing: ${ledger.doubt}.\nCustomers see no device until you have checked polylog devices logins, and run polylog devices assign --confirm.\n`,
      );
    return EXIT.done;
  };
  if (/^[a-z][a-z0-9]+:\/\//i.test(file)) {
    const destination = directory && path.resolve(io.workingDirectory, directory);
    return withRepository(file, flags, io, (repository) =>
      restoreFromTarget(repository, destination, flags, options, { io, progress })
        .finally(() => progress.end())
        .then(report),
    );
  }
  const source = path.resolve(io.workingDirectory, file);
  if (file !== '-' && (await fs.stat(source).catch(() => undefined))?.isDirectory()) {
    io.err(`polylog: ${file} is a directory; if it holds restore points, write ${pathToFileURL(source)}\n`);
    return EXIT.failed;
  }
  if ((flags.at ?? flags.from ?? flags.keyFile) !== undefined) {
    io.err('polylog: --at, --from and --key-file need a file:// or s3:// URL, not an archive\n');
    return EXIT.usage;
  }
  let handle: fs.FileHandle | undefined;
  try {
    if (file !== '-') handle = await fs.open(source);
    const input = withProgress(handle?.createReadStream() ?? io.input, progress);
    const work =
      directory === undefined
        ? readArchive(input)
        : restoreBackup(input, path.resolve(io.workingDirectory, directory), options);
    const { clusterId, nodeId, nodeCount, createdAt } = await work.finally(() => progress.end());
    return report({ clusterId, nodeId, nodeCount, createdAt });
  } catch (error) {
    if (!(error instanceof Error && 'code' in error)) throw error;
    io.err(`polylog: ${error.message}\n`);
    return EXIT.failed;
  } finally {
    await handle?.close();
  }
}

function describeSkip({ min, max }: SkippedOffsets = { min: 0, max: 0 }): string {
  if (max === 0) return '';
  return `Each partition skips ${min === max ? max : `${min} to ${max}`} offsets, so that new records do not reuse those of lost ones.\n`;
}

function describeLogins(logins: LoginOutcome | undefined): string {
  if (logins === undefined || (logins.doubt !== undefined && logins.changedCount === 0)) return '';
  const { changedCount, isRolledBack, gainedRoles } = logins;
  return [
    `Later changes to users, tokens and rules ${isRolledBack ? 'undone' : 'applied'}: ${changedCount}.\n`,
    ...gainedRoles.map(({ name, role }) => `User ${JSON.stringify(name)} has gained the role ${role}.\n`),
  ].join('');
}

function describeLedger(ledger: LedgerOutcome | undefined): string {
  return ledger?.appliedCount ? `Later changes of devices' customers applied: ${ledger.appliedCount}.\n` : '';
}

function describeTakeover(
  { trial }: RestoreFlags,
  outputs: readonly string[] = ['any bridges, sinks and backup target'],
): string {
  if (trial) return 'It is a trial, so its hub runs no bridge, sink or backup.\n';
  if (outputs.length === 0) return '';
  return `With the original configuration, its hub takes over ${outputs.join(', ')}.\nIf the original hub still runs, restore with --trial instead.\n`;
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
