// Repairs the metadata after etcd was restored from a backup. It runs once on each stopped node, and can be repeated:
//
//   1. The first run marks the cluster record, which keeps nodes from starting.
//   2. Each run imports its node's copy of the layout if that is the newest so far, and stores a survey of its logs.
//   3. The last run chooses the leaders, raises epochs and counters, and removes the mark.
import { counterKeyOf, type LogStore } from '../../../storage/index.ts';
import { readNodeIdentity } from '../../../storage/replica/index.ts';
import { LEASE_EXPIRY_MARGIN_MS } from '../membership/admission.ts';
import { isLayoutKey, layoutRevisionOf } from '../membership/layout.ts';
import { findRollback } from '../membership/revision-floor.ts';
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
import { readClusterId } from '../metadata/initialize.ts';
import { partitionKey } from '../metadata/records.ts';
import { settingsOf } from '../metadata/settings.ts';
import { MetadataView } from '../metadata/view.ts';
import { someNames } from '../operations/changes.ts';
import { type Entry, ExclusiveWriter } from './exclusive-writer.ts';
import { type OfflineContext, withStore } from './offline-context.ts';
import { recoverPartition, type SurveyedLog, surveyLogs } from './survey.ts';

const SURVEY_PREFIX = 'survey/';
const LOGS_PER_KEY = 1000;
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
}

/** Returns undefined if this node finds nothing to recover. @throws ClusterError or StorageError */
export async function recoverCluster(
  context: OfflineContext,
  options: RecoveryOptions = {},
): Promise<RecoveryResult | undefined> {
  const { config, metadata, clock, fileSystem } = context;
  const clusterId = readClusterId(metadata, config.cluster);
  if (options.without?.length && !options.loseData)
    throw new ClusterError(
      'a node that is left out may hold the only copy of some records; add --lose-data to accept that',
    );
  if ((await readNodeIdentity(fileSystem, config.dataDirectory)) === undefined)
    throw new ClusterError(
      `${config.dataDirectory} holds no data; if this node's disk is lost, use --without ${config.nodeId} on another node`,
    );
  const view = new MetadataView(metadata, clock);
  return withStore(context, clusterId, (store) => new Recovery(context, view, store, options).run()).finally(
    view.close,
  );
}

class Recovery {
  readonly #context: OfflineContext;
  readonly #view: MetadataView;
  readonly #store: LogStore;
  readonly #options: RecoveryOptions;
  readonly #writer: ExclusiveWriter;
  readonly #cluster: ClusterRecord;
  #state: RecoveryState;

  constructor(context: OfflineContext, view: MetadataView, store: LogStore, options: RecoveryOptions) {
    this.#context = context;
    this.#view = view;
    this.#store = store;
    this.#options = options;
    this.#writer = new ExclusiveWriter(context.metadata, CLUSTER_KEY, context.onProgress);
    this.#cluster = context.metadata.cached(CLUSTER_KEY)!.value as ClusterRecord;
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
    await this.#checkNodesAreStopped();
    if (this.#options.dryRun)
      return { awaited: this.#awaited().filter((id) => id !== nodeId), unknownTopics: [] };
    await this.#update({
      started: [...new Set([...this.#state.started, nodeId])],
      surveyed: this.#state.surveyed.filter((id) => id !== nodeId),
    });
    await this.#importLayout();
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
      unknownTopics: (await this.#store.topicsOnDisk()).filter((name) => !this.#view.topics.has(name)),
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

  #awaited(): number[] {
    const { started, surveyed } = this.#state;
    return [...new Set([...this.#view.nodes.keys(), ...started])]
      .filter((id) => !surveyed.includes(id) && !this.#options.without?.includes(id))
      .sort((a, b) => a - b);
  }

  #update(fields: Partial<RecoveryState>): Promise<void> {
    this.#state = { ...this.#state, ...fields };
    return this.#writer.write([{ key: CLUSTER_KEY, value: { ...this.#cluster, recovery: this.#state } }]);
  }

  async #importLayout(): Promise<void> {
    const copy = await this.#store.metadataRevision.readLayout();
    if (copy === undefined) return;
    const { entries, generation, revision } = copy;
    const { imported } = this.#state;
    if ((generation - imported.generation || revision - imported.revision) <= 0) return;
    await this.#update({ imported: nothingImported(this.#cluster) });
    await this.#writer.replace('restoring topics', isLayoutKey, entries);
    await this.#update({ imported: { generation, revision } });
  }

  async #storeSurvey(): Promise<void> {
    const { config, onProgress } = this.#context;
    const prefix = `${SURVEY_PREFIX}${config.nodeId}/`;
    const logs = await surveyLogs(this.#store, this.#view, onProgress);
    const entries: Entry[] = [];
    while (logs.length > 0)
      entries.push({ key: prefix + entries.length, value: logs.splice(0, LOGS_PER_KEY) });
    await this.#writer.replace('storing the survey', (key) => key.startsWith(prefix), entries);
  }

  async #finish(): Promise<void> {
    const { metadata, config, random } = this.#context;
    const { surveyed, imported } = this.#state;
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
    await this.#writer.write([
      { key: CLUSTER_KEY, value: { ...cluster, generation: imported.generation + 1 } },
      // The backup's settings could have a shorter retention than the one in effect since.
      { key: SETTINGS_KEY, value: settingsOf(config) },
      CATALOG_WRITE,
    ]);
    await this.#writer.replace('deleting the surveys', (key) => key.startsWith(SURVEY_PREFIX), []);
  }

  #recoverPartitions(): Entry[] {
    const logsByKey = new Map<string, SurveyedLog[]>();
    const surveys = this.#state.surveyed.flatMap((id) =>
      this.#context.metadata.cachedList(`${SURVEY_PREFIX}${id}/`),
    );
    for (const log of surveys.flatMap(({ value }) => value as SurveyedLog[]))
      logsByKey.set(log.key, [...(logsByKey.get(log.key) ?? []), log]);
    const partitions = [...this.#view.allPartitions()].map(({ topic, partition, record }) => {
      const key = partitionKey(this.#view.topics.get(topic)!.value.topicId, partition);
      return { topic, partition, key, ...recoverPartition(record, logsByKey.get(key) ?? []) };
    });
    const incomplete = partitions.filter(({ mayLoseData }) => mayLoseData);
    if (incomplete.length > 0 && !this.#options.loseData)
      throw new ClusterError(
        `no in-sync replica of ${someNames(incomplete)} is intact; add --lose-data to continue from the longest remaining logs`,
      );
    return partitions.map(({ key, record }) => ({ key, value: record }));
  }
}
