// Remembers which configuration a single node last ran with. A default file has other retention and no logins, so it
// must not open that node's data by accident.
import { existsSync } from 'node:fs';
import path from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Logger } from '../../protocols/port/index.ts';
import type { MetaStore } from '../../storage/index.ts';
import type { BrokerConfig } from '../config/broker-config.ts';
import { isSecured } from '../config/security-mode.ts';
import { LAST_CONFIG_KEY } from '../hub/restore-records.ts';
import { BrokerError } from './broker-error.ts';
import {
  findShortenedRetention,
  type RetentionSettings,
  retentionSettingsOf,
  warnOfShortenedRetention,
} from './retention-changes.ts';

export interface ConfigOrigin {
  readonly kind: 'file' | 'packaged' | 'embedded';
  /** An absolute path. Absent for an embedded hub. */
  readonly file?: string;
  /** Set if the user named no file. */
  readonly isFallback?: boolean;
  /** Set by `--accept-shorter-retention`. */
  readonly acceptsShorterRetention?: boolean | undefined;
}

interface LastConfig extends Pick<ConfigOrigin, 'kind' | 'file'> {
  readonly isSecured: boolean;
  readonly retention: RetentionSettings;
}

/** Logs a retention that is shorter than in the last run. @throws BrokerError if a fallback must not open the data */
export async function checkLastConfig(
  metaStore: MetaStore,
  config: BrokerConfig,
  origin: ConfigOrigin,
  log: Logger,
): Promise<void> {
  const last = (await metaStore.get(LAST_CONFIG_KEY))?.value as LastConfig | undefined;
  if (last === undefined) return;
  const next = describe(config, origin);
  if (origin.isFallback && !mayFallBack(last, next, origin)) {
    const [user, remedy] =
      last.file === undefined
        ? ['by an embedded hub', 'Start that application']
        : [`with ${last.file}`, 'Name that file or its copy with --config'];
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
  if (!isDeepStrictEqual((await metaStore.get(LAST_CONFIG_KEY))?.value, value))
    await metaStore.transact({ put: [{ key: LAST_CONFIG_KEY, value }] });
}

function mayFallBack(last: LastConfig, next: LastConfig, { acceptsShorterRetention }: ConfigOrigin): boolean {
  if (last.file === undefined || next.file === undefined) return false;
  if (last.file === next.file) return true;
  // `polylog init` may follow a first start, but the packaged file never replaces a user's.
  if (last.kind !== next.kind) return last.kind === 'packaged';
  // A restore, an upgrade or a deployment changes the path. The file may also be a new one with the defaults.
  const mayBeCopy = path.basename(last.file) === path.basename(next.file) || !existsSync(last.file);
  const keepsData =
    acceptsShorterRetention || findShortenedRetention(last.retention, next.retention).length === 0;
  return mayBeCopy && keepsData && (next.isSecured || !last.isSecured);
}

function describe(config: BrokerConfig, { kind, file }: ConfigOrigin): LastConfig {
  return {
    kind,
    ...(file !== undefined && { file }),
    isSecured: isSecured(config),
    retention: retentionSettingsOf(config),
  };
}
