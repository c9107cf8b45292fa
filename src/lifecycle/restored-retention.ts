// Keeps the first start after a restore from deleting the restored records by a shorter retention.
import type { MetaStore } from '../../storage/index.ts';
import type { BrokerConfig } from '../config/broker-config.ts';
import { RESTORED_RETENTION_KEY } from '../hub/restore-records.ts';
import { readTopicEntry, TOPIC_PREFIX } from '../hub/topics/meta-records.ts';
import { BrokerError } from './broker-error.ts';
import {
  describeShortening,
  findShortenedRetention,
  type RetentionSettings,
  retentionSettingsOf,
} from './retention-changes.ts';

/** A cluster's backup has no sizes, because each node has its own. */
export type RestoredRetention = Pick<RetentionSettings, 'defaults'> &
  Partial<Pick<RetentionSettings, 'sizes'>>;

/** @throws BrokerError if the configuration keeps less than the hub that was backed up */
export async function checkRestoredRetention(metaStore: MetaStore, config: BrokerConfig): Promise<void> {
  const restored = (await metaStore.get(RESTORED_RETENTION_KEY))?.value as RestoredRetention | undefined;
  if (restored === undefined) return;
  const next = retentionSettingsOf(config);
  const topics = (await metaStore.list(TOPIC_PREFIX)).map(readTopicEntry);
  const overrides = new Map(topics.map(({ name, record }) => [name, record.config]));
  const changes = findShortenedRetention(
    { defaults: restored.defaults, sizes: restored.sizes ?? next.sizes, declared: [...overrides] },
    { ...next, declared: next.declared.filter(([name]) => overrides.has(name)) },
  );
  if (changes.length === 0) return;
  throw new BrokerError(
    'data-directory',
    `it was restored from a hub that kept more data: ${changes.map(describeShortening).join('; ')}. ` +
      'Set the old value, or delete the difference with `polylog start --accept-shorter-retention`',
  );
}

/** After a failed write, the next start checks again. */
export async function forgetRestoredRetention(metaStore: MetaStore): Promise<void> {
  if ((await metaStore.get(RESTORED_RETENTION_KEY)) !== undefined)
    await metaStore.transact({ delete: [RESTORED_RETENTION_KEY] });
}
