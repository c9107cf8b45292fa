// Remembers which configuration a single node last ran with. A default file has other retention and no logins, so it
// must not open that node's data by accident.
import { existsSync } from 'node:fs';
import path from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Logger } from '../../protocols/port/index.ts';
import type { MetaStore } from '../../storage/index.ts';
import type { BrokerConfig } from '../config/broker-config.ts';
import { BrokerError } from './broker-error.ts';
import {
  type RetentionSettings,
  retentionSettingsOf,
  warnOfShortenedRetention,
} from './retention-changes.ts';

const KEY = 'last-config';

export interface ConfigOrigin {
  readonly kind: 'file' | 'packaged' | 'embedded';
  /** An absolute path. Absent for an embedded hub. */
  readonly file?: string;
  /** Set if the user named no file. */
  readonly isFallback?: boolean;
}

interface LastConfig extends Pick<ConfigOrigin, 'kind' | 'file'> {
  /** From the data directory, which identifies the file after both were copied. */
  readonly relativeFile?: string;
  readonly retention: RetentionSettings;
}

/** Logs a retention that is shorter than in the last run. @throws BrokerError if a fallback must not open the data */
export async function checkLastConfig(
  metaStore: MetaStore,
  config: BrokerConfig,
  origin: ConfigOrigin,
  log: Logger,
): Promise<void> {
  const last = (await metaStore.get(KEY))?.value as LastConfig | undefined;
  if (last === undefined) return;
  const next = describe(config, origin);
  if (origin.isFallback && !mayFallBack(last, next)) {
    const [user, remedy] =
      last.file === undefined
        ? ['by an embedded hub', 'Start that application']
        : [`with ${last.file}`, `Start with --config ${last.file}`];
    throw new BrokerError(
      'data-directory',
      `${config.dataDirectory} was last used ${user}, and the default file may keep less data or need no login. ` +
        `${remedy}, or switch with --config ${origin.file}`,
    );
  }
  warnOfShortenedRetention(last.retention, next.retention, log);
}

/** After a failed write, the next start or reload stores the record. */
export async function storeLastConfig(
  metaStore: MetaStore,
  config: BrokerConfig,
  origin: ConfigOrigin,
): Promise<void> {
  const value = describe(config, origin);
  if (!isDeepStrictEqual((await metaStore.get(KEY))?.value, value))
    await metaStore.transact({ put: [{ key: KEY, value }] });
}

function mayFallBack(last: LastConfig, next: LastConfig): boolean {
  if (last.kind === 'packaged') return true;
  if (last.file === undefined || next.kind === 'packaged') return false;
  // A file that is gone has been renamed or moved.
  return last.file === next.file || last.relativeFile === next.relativeFile || !existsSync(last.file);
}

function describe(config: BrokerConfig, { kind, file }: ConfigOrigin): LastConfig {
  return {
    kind,
    ...(file !== undefined && { file, relativeFile: path.relative(config.dataDirectory, file) }),
    retention: retentionSettingsOf(config),
  };
}
