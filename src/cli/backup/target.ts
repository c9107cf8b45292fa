// Opens the target of `polylog backups` and `polylog restore URL`.
import { existsSync } from 'node:fs';
import path from 'node:path';
import { openRepository } from '../../backup/open-repository.ts';
import type { Repository } from '../../backup/points/repository.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';

const RETRY_MINUTES = 10;

export interface TargetFlags {
  readonly keyFile?: string;
  readonly endpoint?: string;
  readonly addressing?: string;
  readonly allVersions?: boolean;
  readonly region?: string;
  readonly ca?: string;
  readonly from?: string;
  readonly output: 'table' | 'json';
}

/** Runs `use` and returns its exit code, or prints its error. */
export async function withRepository(
  url: string,
  flags: TargetFlags,
  io: CliIo,
  use: (repository: Repository) => Promise<number>,
): Promise<number> {
  const { environment } = io;
  // The second form configures a hub, so the commands work in its environment.
  const variable = (key: string) =>
    environment[`POLYLOG_BACKUP_${key}`] || environment[`POLYLOG__BACKUP__${key}`] || undefined;
  const absolute = (file: string | undefined) => file && path.resolve(io.workingDirectory, file);
  let repository: Repository | undefined;
  try {
    const location = {
      url,
      keyFile: absolute(flags.keyFile ?? variable('KEY_FILE')),
      caFile: absolute(flags.ca ?? variable('CA')),
      endpoint: flags.endpoint ?? variable('ENDPOINT'),
      addressing: flags.addressing ?? variable('ADDRESSING'),
      oldVersions: flags.allVersions ? ('delete' as const) : undefined,
      region: flags.region ?? variable('REGION'),
      credentials: variable('CREDENTIALS') === 'aws' ? ('aws' as const) : undefined,
      accessKeyId: variable('ACCESS_KEY_ID'),
      secretAccessKey: variable('SECRET_ACCESS_KEY'),
      sessionToken: variable('SESSION_TOKEN'),
    };
    if (location.keyFile && !existsSync(location.keyFile)) {
      io.err(`polylog: the key file ${location.keyFile} does not exist\n`);
      return EXIT.failed;
    }
    if (/^s3:/i.test(url) && !location.credentials && !(location.accessKeyId && location.secretAccessKey)) {
      io.err(
        'polylog: an s3:// URL needs POLYLOG_BACKUP_ACCESS_KEY_ID and POLYLOG_BACKUP_SECRET_ACCESS_KEY, or POLYLOG_BACKUP_CREDENTIALS=aws for a role\n',
      );
      return EXIT.usage;
    }
    repository = openRepository(location, io.interrupted, {
      retryMs: RETRY_MINUTES * 60_000,
      onRetry: (reason) => io.err(`warning: ${reason}; retrying for up to ${RETRY_MINUTES} minutes\n`),
    });
    return await use(repository);
  } catch (error) {
    if (!(error instanceof Error && 'code' in error)) throw error;
    io.err(`polylog: ${io.interrupted?.aborted ? 'interrupted' : error.message}\n`);
    return error.code === 'invalid' ? EXIT.usage : EXIT.failed;
  } finally {
    await repository?.target.close();
  }
}
