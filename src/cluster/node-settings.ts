// Combines a node's configuration file with the cluster-wide settings, and keeps the hub's topic settings current.

import {
  affectedTopics,
  type EarlierRules,
  extendHistory,
  needsExactEnd,
} from '../../protocols/mapping/history.ts';
import { compileRules } from '../../protocols/mapping/rule.ts';
import type { BrokerConfig } from '../config/broker-config.ts';
import { isSecured } from '../config/security-mode.ts';
import { checkDefaults, declareTopic, type LiveSettings, type LocalHub } from '../hub/hub.ts';
import { DeclaredTopics } from '../hub/topics/declared-topics.ts';
import type { HubTopics } from '../hub/topics/topics.ts';
import { ClusterError } from './metadata/cluster-records.ts';
import type { NodeContext } from './metadata/context.ts';
import type { MemberConfig } from './metadata/initialize.ts';
import {
  type ClusterSettings,
  cachedMappingHistory,
  cachedSettings,
  differingSections,
  hasReplaced,
  hasSecurity,
  settingsOf,
  storeSettings,
  withSettings,
} from './metadata/settings.ts';

export interface OutdatedFile {
  readonly sections: readonly string[];
  readonly effective: BrokerConfig;
}

export class NodeSettings {
  readonly live: LiveSettings;
  readonly declared: DeclaredTopics;
  /** This node's own configuration. */
  file: MemberConfig;
  readonly #context: NodeContext;
  #shared: ClusterSettings;
  /** Whether the cluster-wide settings have changed since this node started. */
  #hasSeenChange = false;

  constructor(context: NodeContext, file: MemberConfig) {
    const shared = cachedSettings(context.metadata);
    if (shared === undefined)
      throw new ClusterError('the key "settings" of the cluster is missing from etcd');
    this.#context = context;
    this.#shared = shared;
    this.file = file;
    this.#requireSecurity();
    this.live = { defaults: shared.topics, advertised: new Map() };
    this.declared = new DeclaredTopics(shared.declaredTopics);
    const sections = differingSections(shared, settingsOf(file));
    if (sections.length > 0) context.log.warn('cluster-settings-differ', { sections });
  }

  get effective(): MemberConfig {
    return { ...withSettings(this.file, this.#shared), cluster: this.file.cluster };
  }

  /** Defined if this node would let its clients bypass the cluster's users and access rules. */
  get securityProblem(): string | undefined {
    if (isSecured(this.file)) return undefined;
    if (!this.#shared.isSecured && !hasSecurity(this.#context.metadata)) return undefined;
    return 'the cluster has security on, but no listener of this node has "auth"; set it and restart the node';
  }

  /** Adopts the cached settings, and returns whether they changed. */
  refresh(topics: HubTopics): boolean {
    const shared = cachedSettings(this.#context.metadata);
    if (shared === undefined || shared === this.#shared) return false;
    this.#hasSeenChange ||= differingSections(this.#shared, shared).length > 0;
    this.#shared = shared;
    this.live.defaults = shared.topics;
    this.declared.replace(shared.declaredTopics);
    topics.applyDefaults();
    return true;
  }

  /**
   * Defined if the file's cluster-wide settings have not changed since newer ones were stored. It compares contents,
   * because modification times depend on clocks and change whenever a file is deployed.
   */
  findOutdated(file: BrokerConfig): OutdatedFile | undefined {
    const next = settingsOf(file);
    const sections = differingSections(this.#shared, next);
    const isEdited = differingSections(settingsOf(this.file), next).length > 0;
    if (sections.length === 0 || isEdited) return undefined;
    if (!this.#hasSeenChange && !hasReplaced(this.#shared, next)) return undefined;
    return { sections, effective: withSettings(file, this.#shared) };
  }

  /** The sections that differ both from the running file and from this one, as after an edit that preceded a restart. */
  pendingSections(file: BrokerConfig): string[] {
    const before = differingSections(this.#shared, settingsOf(this.file));
    return differingSections(this.#shared, settingsOf(file)).filter((section) => before.includes(section));
  }

  /** Stores a reloaded file's cluster-wide settings, if they differ. @throws ClusterError or HubError */
  async publish(file: MemberConfig, hub: LocalHub): Promise<void> {
    const { metadata, log } = this.#context;
    this.#requireSecurity();
    const next = settingsOf(file);
    const sections = differingSections(this.#shared, next);
    if (sections.length > 0) {
      checkDefaults(next.topics);
      for (const declared of next.declaredTopics) await declareTopic(hub.topics, declared, log, true);
      await storeSettings(metadata, next, await this.#mappingHistoryFor(next, hub));
      log.info('cluster-settings-stored', { sections });
    }
    this.file = file;
  }

  /** Undefined if the new rules affect no topic. @throws ClusterError */
  async #mappingHistoryFor(
    next: ClusterSettings,
    hub: LocalHub,
  ): Promise<readonly EarlierRules[] | undefined> {
    const { mappings } = this.#shared;
    const findAffected = () => affectedTopics(hub.topics.list(), mappings, next.mappings);
    if (findAffected().length === 0) return undefined;
    const unanswered = await hub.cluster.multiNode!.dataPlane.refreshOffsets();
    const affected = findAffected();
    const rules = compileRules(mappings);
    const exact = new Set(affected.map(({ name }) => name).filter((name) => needsExactEnd(name, rules)));
    const offline = unanswered.find(({ topic }) => exact.has(topic));
    if (offline !== undefined)
      throw new ClusterError(
        `the changed [[mapping]] rules affect ${offline.topic}-${offline.partition}, which has no reachable leader; reload again when it has one`,
      );
    const history = cachedMappingHistory(this.#context.metadata);
    return extendHistory(hub, history, mappings, affected, (partition) => unanswered.includes(partition));
  }

  #requireSecurity(): void {
    const problem = this.securityProblem;
    if (problem !== undefined) throw new ClusterError(problem);
  }
}
