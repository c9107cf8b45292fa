// Opens the stores and the hub of a node without `[cluster]`.

import fs from 'node:fs/promises';
import path from 'node:path';
import {
  affectedTopics,
  type EarlierRules,
  extendHistory,
  HISTORY_KEY,
  RULES_KEY,
} from '../../protocols/mapping/history.ts';
import { type MappingSettings, Mappings } from '../../protocols/mapping/mappings.ts';
import type { Logger } from '../../protocols/port/index.ts';
import {
  findTopicsOnDisk,
  hasTrialMark,
  type LogStore,
  levelDatabaseExists,
  type MetaStore,
  nodeFileSystem,
  openLogStore,
  openMetaStore,
  StorageError,
  UNKNOWN_BACKLOGS,
  UNTRACKED_FEATURES,
} from '../../storage/index.ts';
import { Backups } from '../backup/backups.ts';
import { TRIAL_NOTICE, withoutOutputs } from '../backup/outputs.ts';
import type { BrokerConfig } from '../config/broker-config.ts';
import { mappingSettingsOf } from '../config/mapping-settings.ts';
import { isSecured } from '../config/security-mode.ts';
import { type LocalHub, openHub } from '../hub/hub.ts';
import { readTopicEntry, TOPIC_PREFIX } from '../hub/topics/meta-records.ts';
import { missingTopicsProblem } from '../hub/topics/missing-topics.ts';
import { checkForLostMeta } from '../hub/topics/topic-store.ts';
import { type MappingRules, warnOfOpenedHistory } from '../security/rules/opened-history.ts';
import { openSecurity } from '../security/security.ts';
import { type ConfigOrigin, checkLastConfig, storeLastConfig } from './last-config.ts';
import type { NodeEnvironment, OnClose, OpenNode } from './node.ts';
import { checkRestoredRetention, forgetRestoredRetention } from './restored-retention.ts';

export async function openSingleNode(
  config: BrokerConfig,
  environment: NodeEnvironment,
  onClose: OnClose,
  origin?: ConfigOrigin,
): Promise<OpenNode> {
  const { dataDirectory, nodeId, rack, storage } = config;
  let openedMetaStore: MetaStore | undefined;
  let isTrial = false as boolean; // set by onOwned
  // The log store opens first, because it locks and validates the data directory.
  const store = await openLogStore({
    directory: dataDirectory,
    formatFeatures: UNTRACKED_FEATURES,
    onOwned: async () => {
      openedMetaStore ??= await openCheckedMetaStore(config, environment.log);
      await requireTopicDirectories(openedMetaStore, dataDirectory);
      // Retention deletes nothing in a trial, so its check waits until the trial has ended.
      isTrial = await hasTrialMark(environment.fileSystem ?? nodeFileSystem, dataDirectory);
      if (!isTrial && !origin?.acceptsShorterRetention) await checkRestoredRetention(openedMetaStore, config);
      if (origin) await checkLastConfig(openedMetaStore, config, origin, environment.log);
    },
    partitionCounts: async () => {
      openedMetaStore = await openCheckedMetaStore(config, environment.log);
      const topics = (await openedMetaStore.list(TOPIC_PREFIX)).map(readTopicEntry);
      // A topic that is being deleted needs none of its partitions.
      return new Map(
        topics.map(({ name, record }) => [name, record.state === 'live' ? record.logIds.length : 0]),
      );
    },
    nodeId,
    ...environment,
    ...storage,
    logDirs: config.logDirs,
    backlogGuard: UNKNOWN_BACKLOGS,
  }).catch(async (error: unknown) => {
    await openedMetaStore?.close();
    throw error;
  });
  let resume: (() => void) | undefined = store.pauseMetadataWrites();
  const resumeMetadataWrites = async (): Promise<void> => {
    resume?.();
    resume = undefined;
  };
  const endStartup = holdRemovals(store);
  const closeStore = async (): Promise<void> => {
    endStartup('failed');
    await resumeMetadataWrites();
    await store.close();
  };
  onClose('log store', closeStore, 'store');
  const metaStore = openedMetaStore!; // set by onOwned
  onClose('meta store', () => metaStore.close(), 'store');
  const mappings = new Mappings(mappingSettingsOf(config));
  const security = await openSecurity(
    { metaStore, mappings, requireFormat: (feature) => store.requireFormat(feature), ...environment },
    config,
  );
  onClose('security', async () => security.close());
  const hub = await openHub({
    security: security.port,
    mappings,
    store,
    metaStore,
    nodeId,
    rack,
    memory: config.memory,
    ...hubSettingsOf(config),
    ...environment,
  });
  onClose('hub', () => {
    hub.close();
    return hub.topicIndex.close();
  });
  await store.resumeClock();
  const stored = {
    rules: ((await metaStore.get(RULES_KEY))?.value ?? []) as MappingRules,
    history: ((await metaStore.get(HISTORY_KEY))?.value ?? []) as EarlierRules[],
  };
  let history = await storeRules(hub, metaStore, stored, config.mqtt.mappings);
  mappings.configure({ history });
  if (origin) await storeLastConfig(metaStore, config, origin);
  warnOfOpenedHistory(hub, stored.rules, config.mqtt.mappings);
  const backups = new Backups(hub, store, metaStore);
  onClose('backup', () => backups.close());
  if (isTrial) environment.log.warn('trial-hub', { reason: TRIAL_NOTICE });
  return {
    ...(isTrial && { isTrial, config: withoutOutputs(config), restrict: withoutOutputs }),
    backups,
    openPointSource: async () =>
      (await import('../backup/local-source.ts')).localSource(hub, store, metaStore),
    store,
    metaStore,
    hub,
    security,
    onListening: async () => {
      endStartup('started');
      await resumeMetadataWrites();
      if (!isTrial) await forgetRestoredRetention(metaStore);
    },
    reconfigure: async (next) => {
      await hub.reconfigure(hubSettingsOf(next));
      history = await storeRules(hub, metaStore, mappings.settings, next.mqtt.mappings);
      if (origin) await storeLastConfig(metaStore, next, origin);
    },
    mappingHistory: () => history,
    faults: () => hub.faults(),
  };
}

/** Delays the removal of records until the front ends have recovered their state from them. Only the first outcome counts. */
function holdRemovals(store: LogStore): (outcome: 'started' | 'failed') => void {
  const { promise: outcome, resolve: end } = Promise.withResolvers<'started' | 'failed'>();
  store.context.removalGuards.add(async (_log, endOffset) => ((await outcome) === 'started' ? endOffset : 0));
  return end;
}

/** Stores the rules and the history that includes the replaced ones. After a failed write, the next start does so. */
async function storeRules(
  hub: LocalHub,
  metaStore: MetaStore,
  before: Pick<MappingSettings, 'rules' | 'history'>,
  rules: MappingRules,
): Promise<readonly EarlierRules[]> {
  if (JSON.stringify(before.rules) === JSON.stringify(rules)) return before.history;
  const affected = affectedTopics(hub.topics.list(), before.rules, rules);
  const history = extendHistory(hub, before.history, before.rules, affected);
  await metaStore.transact({
    put: [
      { key: RULES_KEY, value: JSON.parse(JSON.stringify(rules)) },
      { key: HISTORY_KEY, value: history },
    ],
  });
  return history;
}

/** Rejects missing or corrupt metadata before anything in the data directory is changed. */
async function openCheckedMetaStore(config: BrokerConfig, log: Logger): Promise<MetaStore> {
  const { dataDirectory } = config;
  const directory = path.join(dataDirectory, 'meta');
  if (!(await levelDatabaseExists(nodeFileSystem, directory))) {
    const names = (await findTopicsOnDisk(nodeFileSystem, dataDirectory)).map(({ name }) => name);
    checkForLostMeta(dataDirectory, names);
  }
  const metaStore = await openMetaStore(directory);
  if (isSecured(config)) {
    // The metadata holds password hashes, and an existing data directory may be world-readable.
    await fs
      .chmod(directory, 0o700)
      .catch((error: Error) => log.warn('meta-not-restricted', { directory, reason: error.message }));
  }
  return metaStore;
}

async function requireTopicDirectories(metaStore: MetaStore, dataDirectory: string): Promise<void> {
  const live = (await metaStore.list(TOPIC_PREFIX))
    .map(readTopicEntry)
    .filter(({ record }) => record.state === 'live');
  const problem = await missingTopicsProblem(
    dataDirectory,
    new Map(live.map(({ name, record }) => [name, record])),
  );
  if (problem !== undefined) throw new StorageError('data-directory', problem);
}

function hubSettingsOf({ topics, declaredTopics, listeners }: BrokerConfig) {
  const advertised = new Map(
    listeners.flatMap(({ name, advertised }) => (advertised === undefined ? [] : [[name, advertised]])),
  );
  return { topics, declaredTopics, advertised };
}
