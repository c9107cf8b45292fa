// Assembles one node of a cluster from injected parts.

import { FEATURE_LEVEL } from '../../protocols/cluster/feature-level.ts';
import { Mappings } from '../../protocols/mapping/mappings.ts';
import type { Clock, Endpoint, Logger, MetricSink, Random, Security } from '../../protocols/port/index.ts';
import { withDeadline } from '../../storage/base/timeout.ts';
import type { LogStore } from '../../storage/index.ts';
import type { BrokerConfig } from '../config/broker-config.ts';
import { mappingSettingsOf } from '../config/mapping-settings.ts';
import { createTopics, LocalHub } from '../hub/hub.ts';
import { RESTORE_KEY, readLastRestore } from '../hub/restore-records.ts';
import { SECURITY_DISABLED } from '../hub/security-disabled.ts';
import { LeaderCaptures, type NodeParts } from './backup/leader-captures.ts';
import { Controller } from './controller/controller.ts';
import type { ClusterStore } from './etcd/cluster-store.ts';
import { ClusterDataPlane } from './forwarding/data-plane.ts';
import { collectHealth, countCatchingUp, countTransferable } from './health.ts';
import {
  checkKafkaAddressesAreFree,
  checkNodeIdIsFree,
  checkPeerCredentials,
  checkPeerEncryption,
} from './membership/admission.ts';
import { Heartbeats } from './membership/heartbeats.ts';
import { raiseToMinimumLevel } from './membership/join-rule.ts';
import type { MountWatch } from './membership/mount-watch.ts';
import { NodeHealth } from './membership/node-health.ts';
import { Registration } from './membership/registration.ts';
import { RevisionFloor } from './membership/revision-floor.ts';
import { ClusterError, cachedMoveRate, type NodeRecord } from './metadata/cluster-records.ts';
import { type NodeContext, waitForMetadata } from './metadata/context.ts';
import { conditionsOf, unreachableLeaders } from './metadata/impairment.ts';
import type { MemberConfig } from './metadata/initialize.ts';
import { ProducerIds } from './metadata/producer-ids.ts';
import { cachedMappingHistory } from './metadata/settings.ts';
import { retryAtStartup } from './metadata/startup-retry.ts';
import { isDraining, MetadataView } from './metadata/view.ts';
import { NodeSettings, type OutdatedFile } from './node-settings.ts';
import { openPeerNetwork } from './peers/network.ts';
import type { PeerNetwork } from './peers/peer-network.ts';
import type { PeerTransport } from './peers/transport.ts';
import { createPortCluster } from './port-cluster.ts';
import type { ReplicaHost, Replicas } from './replication/replica-host.ts';
import { createReplicas } from './replication/replicas.ts';
import { Catalog } from './topics/catalog.ts';
import { declarationReconciler } from './topics/declarations.ts';
import { TopicMirror } from './topics/mirror.ts';
import { shareRedirects } from './topics/shared-redirects.ts';
import { attachVolume } from './volume/attach.ts';
import { VolumeReplicas } from './volume/volume-replicas.ts';

/** The caller closes `metadata` and `store` after the node. */
export interface ClusterNodeParts {
  readonly config: MemberConfig;
  /** Opened with the ID that `readClusterId` returns. */
  readonly store: LogStore;
  readonly metadata: ClusterStore;
  readonly transport: PeerTransport;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  /** The release, for `cluster status`. */
  readonly version?: string;
  /** Changes when the machine reboots. If absent, every unclean stop counts as a reboot. */
  readonly bootId?: string | undefined;
  /** Called with the effective configuration once the node is admitted, and again if etcd was unavailable. Default: no security. */
  readonly openSecurity?: (config: MemberConfig, mappings: Mappings) => Promise<Security>;
  /** Called after the cluster-wide part of {@link ClusterNode.config} has changed. */
  readonly onSettingsChanged?: () => void;
  /** Called, possibly repeatedly, once the cluster has security on and this node does not. The owner must stop it. */
  readonly onUnsecured?: (problem: string) => void;
}

const REGISTRATION_TIMEOUT_MS = 30_000;
/** The shares of the shutdown's 5 s. */
const HANDOVER_MS = 1200;
const DEREGISTRATION_MS = 300;

/**
 * Recovers the replicas and registers the node.
 * @throws ClusterError or StorageError, after closing everything it opened
 */
export async function openClusterNode(parts: ClusterNodeParts): Promise<ClusterNode> {
  const node = new ClusterNode(parts);
  try {
    await node.start();
    return node;
  } catch (error) {
    await node.close();
    throw error;
  }
}

export type { ClusterNode };

class ClusterNode {
  readonly context: NodeContext;
  hub!: LocalHub;
  replicas!: Replicas;
  readonly #parts: ClusterNodeParts;
  readonly #settings: NodeSettings;
  /** Run in reverse order. */
  readonly #closeSteps: (() => unknown)[] = [];
  #network!: PeerNetwork;
  #heartbeats!: Heartbeats;
  #registration!: Registration;
  #mount: MountWatch | undefined;
  #health!: NodeHealth;
  #controller!: Controller;
  #dataPlane: ClusterDataPlane | undefined;
  #captures: LeaderCaptures | undefined;
  #onRegistrationOutcome = (): void => {};
  #hasCaughtUp = false;
  #closing = Promise.resolve();

  constructor(parts: ClusterNodeParts) {
    const { config, metadata, clock, random, log } = parts;
    const view = new MetadataView(metadata, clock);
    this.#closeSteps.push(view.close);
    this.#parts = parts;
    this.context = { nodeId: config.nodeId, metadata, view, clock, random, log };
    this.#settings = new NodeSettings(this.context, config);
  }

  /** The configuration in effect: the node's file with the cluster-wide settings. */
  get config(): MemberConfig {
    return this.#settings.effective;
  }

  /** Undefined while the node is not registered. */
  get brokerEpoch(): number | undefined {
    return this.#registration.current?.brokerEpoch;
  }

  get backupParts(): NodeParts {
    return { context: this.context, hub: this.hub, store: this.#parts.store, peers: this.#network };
  }

  async start(): Promise<void> {
    await this.#admit();
    await raiseToMinimumLevel(this.context);
    await this.#openHub();
    await this.#register();
  }

  /** Publishes the addresses of the client listeners, by name. */
  advertise(endpoints: ReadonlyMap<string, Endpoint>): Promise<void> {
    return this.#registration.change({
      endpoints: [...endpoints].map(([listener, { host, port }]) => ({ listener, host, port })),
    });
  }

  findOutdated(file: BrokerConfig): OutdatedFile | undefined {
    return this.#settings.findOutdated(file);
  }

  pendingSections(file: BrokerConfig): string[] {
    return this.#settings.pendingSections(file);
  }

  /** Applies a reloaded file, and with `all` its cluster-wide settings on every node. @throws ClusterError or HubError */
  async reconfigure(config: MemberConfig, scope: 'all' | 'node' = 'all'): Promise<void> {
    if (scope === 'all') await this.#settings.publish(config, this.hub);
    else this.#settings.file = config;
  }

  /** Reasons why the node is not ready, in addition to the hub's. A node that falls behind later stays ready. */
  faults(): readonly string[] {
    if (this.brokerEpoch === undefined)
      return [this.#registration.problem ?? 'the node is not registered in etcd'];
    if (this.#hasStaleMetadata()) return ['the node has lost contact with etcd, and is probably evicted'];
    if (!this.#heartbeats.hasContact) return ['the node hears from no other node'];
    if (this.#health.diskFault !== undefined) return [this.#health.diskFault];
    // A link is reported for some time after it has returned.
    const leaders = unreachableLeaders(this.context.view, this.context.nodeId).filter((id) =>
      this.#heartbeats.suspectedEpochs().includes(this.context.view.live.get(id)!),
    );
    if (leaders.length > 0)
      return leaders.map((id) => `the link to node ${id}, which leads partitions, is cut`);
    if (this.hub.cluster.multiNode?.operations.isDrained) {
      this.#hasCaughtUp = false;
      return ['the node is drained'];
    }
    const count = this.#hasCaughtUp ? 0 : countCatchingUp(this.context);
    this.#hasCaughtUp = count === 0;
    return count === 0 ? [] : [`${count} replicas are catching up with their leaders`];
  }

  collect(sink: MetricSink): void {
    collectHealth(this.context, sink);
    sink.add('cluster_elections_total', this.#controller.elections);
    sink.add('cluster_evictions_total', this.#heartbeats.evictions);
    this.replicas.collect(sink);
    this.#dataPlane?.collect(sink);
    if (this.#captures) sink.addHistogram('cluster_backup_pause_seconds', this.#captures.pauseSeconds);
  }

  /**
   * Asks the controller to move this node's leaderships before a shutdown, and waits a limited time for that.
   * Returns true if there were any to move, and all have moved.
   */
  async handOver(): Promise<boolean> {
    if (this.brokerEpoch === undefined) return false;
    const hadLeaderships = countTransferable(this.context) > 0;
    this.replicas.setHandingOver?.(true);
    void this.#registration.change({ stopping: true });
    const isDone = await waitForMetadata(
      this.context,
      () => countTransferable(this.context) === 0,
      HANDOVER_MS,
    );
    this.replicas.setHandingOver?.(false);
    if (isDone) return hadLeaderships;
    this.context.log.warn('handover-incomplete', { partitions: countTransferable(this.context) });
    return false;
  }

  /** Idempotent. */
  close(): Promise<void> {
    this.#closing = this.#closing.then(async () => {
      for (const step of this.#closeSteps.splice(0).reverse()) await step();
    });
    return this.#closing;
  }

  /** Makes the checks that can refuse the node, without changing logs or metadata. */
  async #admit(): Promise<void> {
    const { context } = this;
    const { config, store, transport, clock, log, version } = this.#parts;
    const floor = await RevisionFloor.open(context, store, config.cluster.name);
    this.#closeSteps.push(() => floor.close());
    const { clusterId, nodeId, diskId } = store.identity;
    const addressOf = (id: number) => context.view.nodes.get(id)?.value.peer;
    const network = await openPeerNetwork({
      transport,
      directory: { clusterId, nodeId, addressOf },
      arrivals: store.context.arrivals,
      clock,
      log,
    });
    this.#closeSteps.push(() => network.close());
    this.#network = network;
    this.#heartbeats = new Heartbeats(context, network, config.cluster, store.context.arrivals);
    const fields = { ...ownRecord(config, diskId, network.address), ...(version && { version }) };
    await checkNodeIdIsFree(context, fields, config.cluster.leaseTtlMs);
    await checkKafkaAddressesAreFree(context, config.listeners, config.cluster.leaseTtlMs);
    checkPeerEncryption(context, fields);
    await checkPeerCredentials(context, network);
    this.#registration = new Registration(context, {
      fields,
      leaseTtlMs: config.cluster.leaseTtlMs,
      checkMetadata: () => floor.check(),
      onChange: () => this.#onBrokerEpochChanged(),
    });
  }

  async #openHub(): Promise<void> {
    const { context } = this;
    const { store, metadata, clock, random, log, openSecurity } = this.#parts;
    const { live, declared } = this.#settings;
    const { volume } = store.context;
    if (volume) this.#mount = await attachVolume(context, store, volume);
    const mappings = new Mappings({
      ...mappingSettingsOf(this.config),
      history: cachedMappingHistory(metadata),
    });
    const security = openSecurity
      ? await retryAtStartup(clock, 'load users, rules and quotas', () => openSecurity(this.config, mappings))
      : SECURITY_DISABLED;
    const producerIds = new ProducerIds(metadata);
    const allocate = () => producerIds.allocate();
    // Each attempt reserves a new block, so a lost reply skips IDs but never reuses them.
    const forwardingIds = {
      initial: await retryAtStartup(clock, 'reserve producer IDs', allocate),
      allocate,
    };
    // Subscribes before replication does, so that an ended registration takes effect before any record that came with it.
    this.#closeSteps.push(metadata.onChange(() => this.#registration.verify()));
    this.#controller = new Controller(context, this.#registration);
    this.#closeSteps.push(() => this.#controller.close());
    const host = this.#replicaHost();
    this.replicas = volume ? new VolumeReplicas(host, context.view, volume) : createReplicas(host);
    this.#closeSteps.push(() => this.replicas.close());
    const mirror = new TopicMirror(context, store, this.replicas, live);
    this.#closeSteps.push(() => mirror.close());
    const topics = createTopics(new Catalog(context, mirror, live, store), declared, live, {
      ...this.#parts,
      memory: this.config.memory,
    });
    const dataPlane = new ClusterDataPlane(
      context,
      this.#network,
      topics,
      forwardingIds,
      this.config.cluster.lingerMs,
      store.context.arrivals,
    );
    this.#dataPlane = dataPlane;
    this.#closeSteps.push(() => dataPlane.close());
    const cluster = createPortCluster(context, {
      dataPlane,
      clusterId: store.identity.clusterId,
      peers: this.#network,
      topics,
      leaseTtlMs: this.config.cluster.leaseTtlMs,
      followerOffsetsOf: this.replicas.followerOffsets.bind(this.replicas),
      isIsolated: () => this.#isIsolated(),
      isCutOff: () => this.#isIsolated() || this.#heartbeats.isCutOff,
      hasStaleMetadata: () => this.#hasStaleMetadata(),
      allocateProducerId: allocate,
    });
    const reopener = { reopen: this.replicas.reopen.bind(this.replicas), close: () => {} };
    this.hub = new LocalHub({
      mappings,
      metaStore: metadata,
      restore: readLastRestore(metadata.cachedList(RESTORE_KEY)),
      memory: this.config.memory,
      reopener,
      topics,
      declared,
      cluster,
      live,
      store,
      security,
      clock,
      random,
      log,
    });
    this.#closeSteps.push(() => this.hub.close());
    this.#closeSteps.push(() => this.hub.topicIndex.close());
    const holdsLease = () => clock.monotonic() < (this.#registration.current?.lease.heldUntilMs ?? 0);
    this.#closeSteps.push(
      shareRedirects(this.hub, this.context, holdsLease, (id) => this.#heartbeats.hears(id)),
    );
    const captures = new LeaderCaptures(this.backupParts);
    this.#captures = captures;
    this.#closeSteps.push(() => captures.close());
    // A replica that may have lost data must leave the ISR and ELR before registration makes it electable.
    await mirror.recovered();
    await store.resumeClock();
    await this.hub.mapping.redirects.recover(this.hub.cacheFiles);
    await this.hub.openCommandState(metadata);
    this.hub.logDirs.start(this.replicas.startPlacements());
  }

  async #register(): Promise<void> {
    const { metadata, store, clock, onSettingsChanged, onUnsecured } = this.#parts;
    const registration = this.#registration;
    this.#health = new NodeHealth(this.context, {
      store,
      heartbeats: this.#heartbeats,
      mount: this.#mount,
      config: () => this.#settings.file.cluster,
      publish: (report) => registration.reportHealth(report),
    });
    const declarations = declarationReconciler(this.context, this.hub.topics);
    const update = (): void => {
      if (registration.problem !== undefined) return;
      registration.update();
      this.#heartbeats.update(this.brokerEpoch);
      this.#controller.update();
      if (this.#settings.refresh(this.hub.topics)) onSettingsChanged?.();
      const { securityProblem } = this.#settings;
      if (securityProblem !== undefined) onUnsecured?.(securityProblem);
      declarations.request();
    };
    this.#closeSteps.push(
      () => withDeadline(clock, DEREGISTRATION_MS, registration.close()),
      () => declarations.close(),
      () => this.#health.close(),
      metadata.onChange(update),
    );
    const outcome = new Promise<void>((resolve) => {
      this.#onRegistrationOutcome = resolve;
    });
    update();
    if (
      registration.problem === undefined &&
      (await withDeadline(clock, REGISTRATION_TIMEOUT_MS, outcome)) === 'deadline'
    )
      throw new ClusterError(
        `the node could not register within ${REGISTRATION_TIMEOUT_MS / 1000} s; check that etcd is healthy`,
      );
    if (registration.problem !== undefined) throw new ClusterError(registration.problem);
  }

  #onBrokerEpochChanged(): void {
    this.#network.setBrokerEpoch(this.brokerEpoch);
    this.#heartbeats.update(this.brokerEpoch);
    this.replicas.onBrokerEpochChanged();
    this.#dataPlane?.setBrokerEpoch(this.brokerEpoch);
    this.#controller.update();
    this.#onRegistrationOutcome();
    // A halted node must not act on the metadata, which could tell it to truncate or delete replicas.
    if (this.#registration.problem !== undefined) this.close().catch(() => {}); // the owner's call reports the error
  }

  /** Self-fencing. Reads the clock on each call, because timers are late after a pause. */
  #mayLead(successors: readonly number[]): boolean {
    const { current } = this.#registration;
    const { nodeId, clock } = this.context;
    if (current === undefined) return false;
    return (
      clock.monotonic() < current.lease.heldUntilMs ||
      successors.every((id) => id === nodeId || this.#heartbeats.hears(id))
    );
  }

  #isIsolated(): boolean {
    const { nodeId, view, clock } = this.context;
    if (this.#heartbeats.isEvicted) return true;
    if (clock.monotonic() < (this.#registration.current?.lease.heldUntilMs ?? 0)) return false;
    const live = [...view.live.keys()];
    const heard = live.filter((id) => id === nodeId || this.#heartbeats.hears(id));
    return !this.#mayLead(heard.length * 2 > live.length ? heard : live);
  }

  /** While etcd is down for all nodes, nothing can change, and they keep hearing from each other. */
  #hasStaleMetadata(): boolean {
    if (this.brokerEpoch !== undefined) return this.#isIsolated();
    const { metadata, clock } = this.context;
    return clock.monotonic() - metadata.lastContactMs > this.#settings.file.cluster.leaseTtlMs;
  }

  #replicaHost(): ReplicaHost {
    const { nodeId, metadata, view, clock, log } = this.context;
    const { store, bootId } = this.#parts;
    const registeredDiskId = view.nodes.get(nodeId)?.value.diskId;
    const [registration, settings] = [this.#registration, this.#settings];
    return {
      nodeId,
      store,
      bootId,
      isDiskNew: registeredDiskId !== undefined && registeredDiskId !== store.identity.diskId,
      metadata,
      network: this.#network,
      clock,
      log,
      get brokerEpoch() {
        return registration.current?.brokerEpoch;
      },
      get replicaLagMaxMs() {
        return settings.file.cluster.replicaLagMaxMs;
      },
      get catchUpRateMax() {
        return settings.file.cluster.catchUpRateMax;
      },
      get moveRateMax() {
        return cachedMoveRate(metadata);
      },
      mayLead: (successors) => this.#mayLead(successors),
      silenceMs: (id) => this.#heartbeats.silenceMs(id),
      isDraining: (id) => isDraining(view, id),
      conditionsOf: (id) => conditionsOf(view, id),
    };
  }
}

function ownRecord(
  { rack, listeners, cluster }: MemberConfig,
  diskId: string,
  peer: Endpoint,
): Omit<NodeRecord, 'draining'> {
  // A listener on port 0 is advertised once it is bound.
  const endpoints = listeners.flatMap((listener) => {
    const { host, port } = listener.advertised ?? listener;
    return port === 0 ? [] : [{ listener: listener.name, host, port }];
  });
  return {
    diskId,
    ...(rack === undefined ? {} : { rack }),
    peer: { host: peer.host, port: peer.port },
    ...((cluster.peer.tls !== undefined || cluster.peer.secrets.length > 0) && { hasPeerTls: true }),
    endpoints,
    featureLevel: FEATURE_LEVEL,
    stopping: false,
  };
}
