// Repairs the metadata after etcd was restored from a backup or lost. It runs once on each stopped node, and can be repeated:
//
//   1. The first run marks the cluster record, or creates it marked, which keeps nodes from starting.
//   2. Each run imports its node's copy of the layout if that is the newest so far, and stores a survey of its logs.
//   3. The last run chooses the leaders, raises epochs and counters, and removes the mark.

import { counterKeyOf, type LogStore } from '../../../storage/index.ts';
import { type LayoutCopy, readNodeIdentity, StoredTopics } from '../../../storage/replica/index.ts';
import { isSecured } from '../../config/security-mode.ts';
import { NO_RETENTION_CUTOFF } from '../../hub/retention-cutoff.ts';
import { LEDGER_PREFIX, UNCONFIRMED_KEY } from '../../security/ledger.ts';
import { LEASE_EXPIRY_MARGIN_MS } from '../membership/admission.ts';
import { isLayoutKey, isSupplementKey, layoutRevisionOf } from '../membership/layout.ts';
import { findRollback, UNCONFIRMED_MESSAGE } from '../membership/revision-floor.ts';
import {
  CATALOG_WRITE,
  CLUSTER_KEY,
  ClusterError,
  type ClusterRecord,
  nodeKey,
  type RecoveryState,
  SETTINGS_KEY,
} from '../metadata/cluster-records.ts';
import { waitForMetadata } from '../metadata/context.ts';
import { checkClusterRecord, readClusterId } from '../metadata/initialize.ts';
import { partitionKey } from '../metadata/records.ts';
import { cachedSettings, hasSecurity, settingsOf } from '../metadata/settings.ts';
import { MetadataView } from '../metadata/view.ts';
import { someNames } from '../operations/changes.ts';
import { type Entry, ExclusiveWriter } from './exclusive-writer.ts';
import { type OfflineContext, withStore } from './offline-context.ts';
import {
  describeLosses,
  hasCurrentSupplement,
  isNewer,
  NO_COPY,
  partitionsIn,
  rebuiltClusterRecord,
} from './rebuild.ts';
import { recoverPartition, type SurveyedLog, surveyLogs } from './survey.ts';

const SURVEY_PREFIX = 'survey/';
/** Lists the partitions that had files on a node but no metadata when it was surveyed. */
const UNSURVEYED_PREFIX = `${SURVEY_PREFIX}unknown/`;
const ITEMS_PER_KEY = 1000;
/** Far more IDs than can have been issued since the newest copy of the layout. */
const COUNTER_MARGINS = { 'producer-id': 1e9, 'log-id': 1e6 };

/** A layout from before an earlier recovery is never imported. */
const nothingImported = ({ generation = 0 }: ClusterRecord) => ({ generation, revision: 0 });

export interface RecoveryOptions {
  readonly dryRun?: boolean | undefined;
  /** Nodes that cannot be surveyed. */
  readonly without?: readonly number[] | undefined;
  readonly loseData?: boolean | undefined;
}

export interface RecoveryResult {
  /** The nodes that have yet to be surveyed. The recovery is complete if there are none. */
  readonly awaited: readonly number[];
  /** Topics that have files on this node but no metadata. */
  readonly unknownTopics: readonly string[];
  /** Descriptions of the metadata that was not restored. Set after a recovery without a snapshot. */
  readonly losses?: readonly string[];
}

/** Returns undefined if this node finds nothing to recover. @throws ClusterError or StorageError */
export async function recoverCluster(
  context: OfflineContext,
  options: RecoveryOptions = {},
): Promise<RecoveryResult | undefined> {
  const { config, metadata, clock, fileSystem } = context;
  if (!(await metadata.confirm())) throw new ClusterError(UNCONFIRMED_MESSAGE);
  const identity = await readNodeIdentity(fileSystem, config.dataDirectory);
  const isLost = identity?.isClusterMember && metadata.cached(CLUSTER_KEY) === undefined;
  if (options.without?.length && !options.loseData)
    throw new ClusterError(
      'a node that is left out may hold the only copy of some records; add --lose-data to accept that',
    );
  if (identity === undefined)
    throw new ClusterError(
      `${config.dataDirectory} holds no data; if this node's disk is lost, use --without ${config.nodeId} on another node`,
    );
  const clusterId = isLost ? identity.clusterId : readClusterId(metadata, config.cluster);
  const view = new MetadataView(metadata, clock);
  return withStore(context, clusterId, async (store) =>
    new Recovery(context, view, store, await store.metadataRevision.readLayout(), options).run(),
  ).finally(view.close);
}

class Recovery {
  readonly #context: OfflineContext;
  readonly #view: MetadataView;
  readonly #store: LogStore;
  readonly #copy: LayoutCopy | undefined;
  readonly #options: RecoveryOptions;
  readonly #writer: ExclusiveWriter;
  readonly #cluster: ClusterRecord;
  #state: RecoveryState;

  constructor(
    context: OfflineContext,
    view: MetadataView,
    store: LogStore,
    copy: LayoutCopy | undefined,
    options: RecoveryOptions,
  ) {
    this.#context = context;
    this.#view = view;
    this.#store = store;
    this.#copy = copy;
    this.#options = options;
    this.#writer = new ExclusiveWriter(context.metadata, CLUSTER_KEY, context.onProgress);
    this.#cluster =
      (context.metadata.cached(CLUSTER_KEY)?.value as ClusterRecord | undefined) ??
      rebuiltClusterRecord(context, store.identity.clusterId, copy);
    this.#state = this.#cluster.recovery ?? {
      imported: nothingImported(this.#cluster),
      started: [],
      surveyed: [],
    };
  }

  async run(): Promise<RecoveryResult | undefined> {
    const { metadata, config } = this.#context;
    const { nodeId } = config;
    const file = this.#store.metadataRevision;
    if (
      this.#cluster.recovery === undefined &&
      findRollback(metadata, nodeId, await file.read()) === undefined
    )
      return undefined;
    const evidence = this.#checkEvidence();
    await this.#checkNodesAreStopped();
    if (this.#options.dryRun)
      return { awaited: this.#awaited().filter((id) => id !== nodeId), unknownTopics: [] };
    await this.#update({
      ...evidence,
      started: [...new Set([...this.#state.started, nodeId])],
      surveyed: this.#state.surveyed.filter((id) => id !== nodeId),
    });
    await this.#importLayout();
    await this.#importSupplement();
    await this.#storeSurvey();
    await file.write({
      revision: metadata.cachedRevision,
      layoutRevision: layoutRevisionOf(metadata.cachedList('')),
      markedRevision: 0,
    });
    await this.#update({ surveyed: [...this.#state.surveyed, nodeId] });
    const awaited = this.#awaited();
    if (awaited.length === 0) await this.#finish();
    return {
      awaited,
      ...(awaited.length === 0 && this.#state.supplement && { losses: describeLosses(this.#state) }),
      unknownTopics: (await this.#store.topicsOnDisk()).filter((name) => !this.#view.topics.has(name)),
    };
  }

  /** Adds what this node knows about the cluster to what etcd and earlier runs know. */
  #checkEvidence(): Partial<RecoveryState> {
    const { config, metadata } = this.#context;
    const supplement = this.#copy?.supplement;
    if (!isSecured(config) && (this.#state.isSecured || supplement?.isSecured || hasSecurity(metadata)))
      throw new ClusterError(
        'the cluster had security on, but no listener in this file has "auth"; use the file that the node runs with',
      );
    const { featureLevel: knownLevel = this.#cluster.featureLevel, brokerEpochs = [] } = this.#state;
    const featureLevel = Math.max(knownLevel, supplement?.featureLevel ?? 0);
    checkClusterRecord({ ...this.#cluster, featureLevel }, config.cluster);
    const leaders = partitionsIn(this.#copy).map(({ leaderBrokerEpoch }) => leaderBrokerEpoch);
    return {
      isSecured: isSecured(config),
      featureLevel,
      brokerEpochs: [...new Set([...brokerEpochs, ...leaders, ...(supplement?.brokerEpochs ?? [])])],
    };
  }

  /** A snapshot contains the leases of its time, which must expire first. */
  async #checkNodesAreStopped(): Promise<void> {
    const { live } = this.#view;
    const timeoutMs = this.#context.config.cluster.leaseTtlMs + 2 * LEASE_EXPIRY_MARGIN_MS;
    if (await waitForMetadata(this.#context, () => live.size === 0, timeoutMs)) return;
    throw new ClusterError(
      `these nodes are running: ${[...live.keys()].join(', ')}; stop all nodes first, or empty this node's data directory if it was left out of a finished recovery`,
    );
  }

  /** A node is surveyed again if a later run has imported a partition that it holds. */
  #awaited(): number[] {
    const { metadata } = this.#context;
    const { started, surveyed } = this.#state;
    const isSurveyed = (id: number) =>
      surveyed.includes(id) &&
      !this.#readItems<string>(UNSURVEYED_PREFIX, id).some((key) => metadata.cached(key) !== undefined);
    // A dry run has not imported the copy.
    const copied = this.#options.dryRun ? (this.#copy?.entries ?? []) : [];
    const copiedIds = copied.flatMap(({ key }) =>
      key.startsWith('node/') ? [Number(key.split('/')[1])] : [],
    );
    return [...new Set([...this.#view.nodes.keys(), ...copiedIds, ...started])]
      .filter((id) => !isSurveyed(id) && !this.#options.without?.includes(id))
      .sort((a, b) => a - b);
  }

  #update(fields: Partial<RecoveryState>): Promise<void> {
    const { metadata, config } = this.#context;
    this.#state = { ...this.#state, ...fields };
    // Without settings, a starting node would not get far enough to report the recovery.
    const settings = cachedSettings(metadata) ? [] : [{ key: SETTINGS_KEY, value: settingsOf(config) }];
    return this.#writer.write([
      { key: CLUSTER_KEY, value: { ...this.#cluster, recovery: this.#state } },
      ...settings,
    ]);
  }

  async #importLayout(): Promise<void> {
    if (this.#copy === undefined || !isNewer(this.#copy, this.#state.imported)) return;
    const { entries, generation, revision } = this.#copy;
    await this.#update({ imported: nothingImported(this.#cluster) });
    await this.#writer.replace('restoring topics', isLayoutKey, entries);
    await this.#update({ imported: { generation, revision } });
  }

  async #importSupplement(): Promise<void> {
    if (this.#copy?.supplement === undefined || this.#state.supplement === undefined) return;
    const { entries, revision } = this.#copy.supplement;
    const version = { generation: this.#copy.generation, revision };
    if (!isNewer(version, this.#state.supplement)) return;
    await this.#update({ supplement: NO_COPY });
    await this.#writer.replace('restoring settings', isSupplementKey, entries);
    await this.#update({ supplement: version });
  }

  async #storeSurvey(): Promise<void> {
    const { config, metadata, fileSystem, onProgress } = this.#context;
    await this.#storeItems(SURVEY_PREFIX, await surveyLogs(this.#store, this.#view, onProgress));
    const stored = await (await StoredTopics.open(fileSystem, config.dataDirectory)).partitions();
    const keys = stored.map(({ topicId, partition }) => partitionKey(topicId, partition));
    await this.#storeItems(
      UNSURVEYED_PREFIX,
      keys.filter((key) => metadata.cached(key) === undefined),
    );
  }

  /** Replaces this node's list under the prefix. Empties `items`. */
  #storeItems(listPrefix: string, items: unknown[]): Promise<void> {
    const prefix = `${listPrefix}${this.#context.config.nodeId}/`;
    const entries: Entry[] = [];
    while (items.length > 0)
      entries.push({ key: prefix + entries.length, value: items.splice(0, ITEMS_PER_KEY) });
    return this.#writer.replace('storing the survey', (key) => key.startsWith(prefix), entries);
  }

  #readItems<Item>(listPrefix: string, nodeId: number): Item[] {
    return this.#context.metadata
      .cachedList(`${listPrefix}${nodeId}/`)
      .flatMap(({ value }) => value as Item[]);
  }

  async #finish(): Promise<void> {
    const { metadata, config, random } = this.#context;
    const { surveyed, imported, featureLevel, brokerEpochs } = this.#state;
    const counters = Object.entries(COUNTER_MARGINS).map(([counter, margin]) => {
      const key = counterKeyOf(counter);
      return { key, value: Number(metadata.cached(key)?.value ?? 0) + margin };
    });
    // Another disk ID keeps the logs of a node that was left out from being trusted.
    const leftOut = [...this.#view.nodes]
      .filter(([id]) => !surveyed.includes(id))
      .map(([id, { value }]) => ({ key: nodeKey(id), value: { ...value, diskId: random.uuid() } }));
    await this.#writer.writeInBatches('choosing leaders', [
      ...this.#recoverPartitions(),
      ...counters,
      ...leftOut,
    ]);
    const { recovery: _, ...cluster } = this.#cluster;
    // A snapshot's settings could have a shorter retention than the one in effect since.
    const settings = hasCurrentSupplement(this.#state) ? cachedSettings(metadata)! : settingsOf(config);
    const generation = imported.generation + 1;
    await this.#writer.write([
      {
        key: CLUSTER_KEY,
        value: { ...cluster, featureLevel, generation, retiredBrokerEpochs: brokerEpochs },
      },
      { key: SETTINGS_KEY, value: { ...settings, isSecured: isSecured(config) } },
      // A snapshot of etcd can have a device's former customer.
      ...(metadata.cachedList(LEDGER_PREFIX).length > 0 ? [{ key: UNCONFIRMED_KEY, value: true }] : []),
      ...(metadata.cached(NO_RETENTION_CUTOFF.key) === undefined ? [NO_RETENTION_CUTOFF] : []),
      CATALOG_WRITE,
    ]);
    await this.#writer.replace('deleting the surveys', (key) => key.startsWith(SURVEY_PREFIX), []);
  }

  #recoverPartitions(): Entry[] {
    const logs = this.#state.surveyed.flatMap((id) => this.#readItems<SurveyedLog>(SURVEY_PREFIX, id));
    const logsByKey = Map.groupBy(logs, ({ key }) => key);
    const leftOut = this.#options.without?.filter((id) => !this.#state.surveyed.includes(id));
    const partitions = [...this.#view.allPartitions()].map(({ topic, partition, record }) => {
      const key = partitionKey(this.#view.topics.get(topic)!.value.topicId, partition);
      return { topic, partition, key, ...recoverPartition(record, logsByKey.get(key) ?? [], leftOut) };
    });
    const incomplete = partitions.filter(({ mayLoseData }) => mayLoseData);
    if (incomplete.length > 0 && !this.#options.loseData)
      throw new ClusterError(
        `no in-sync replica of ${someNames(incomplete)} is intact; add --lose-data to continue from the longest remaining logs`,
      );
    return partitions.map(({ key, record }) => ({ key, value: record }));
  }
}
