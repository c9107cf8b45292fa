// The part of a broker that differs between a single node and a cluster member: its stores, security services and hub.

import type { EarlierRules } from '../../protocols/mapping/history.ts';
import type {
  CertificateView,
  Clock,
  ListenerView,
  Logger,
  MetricSink,
  Random,
} from '../../protocols/port/index.ts';
import type { FileSystem, LogStore, MetaStore } from '../../storage/index.ts';
import type { Backups } from '../backup/backups.ts';
import type { PointSource } from '../backup/point-source.ts';
import type { BrokerConfig } from '../config/broker-config.ts';
import type { LocalHub } from '../hub/hub.ts';
import type { RunningSecurity } from '../security/security.ts';

export interface NodeEnvironment {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly fileSystem?: FileSystem;
}

/** Registers a shutdown step. Steps run in reverse order, also after a failed start. If a store's step fails, so does the stop. */
export type OnClose = (name: string, work: () => Promise<void>, kind?: 'store') => void;

export interface OpenNode {
  readonly store: LogStore;
  readonly metaStore: MetaStore;
  readonly hub: LocalHub;
  readonly security: RunningSecurity;
  readonly backups: Backups;
  /** Whether the data directory was restored as a trial. */
  readonly isTrial?: boolean;
  /** Called once, when continuous backup is first switched on. */
  openPointSource(): Promise<PointSource>;
  /** The configuration in effect, if it can differ from the file. */
  readonly config?: BrokerConfig;
  /** Removes from a reloaded configuration what this node must not run. */
  restrict?(config: BrokerConfig): BrokerConfig;
  /** Called once the listeners are open, and after each reload. */
  onListening(listeners: readonly ListenerView[]): Promise<void>;
  /** Defined if a reloaded file predates the cluster-wide settings. `effective` is the file with those settings. */
  findOutdated?(
    file: BrokerConfig,
  ): { readonly sections: readonly string[]; readonly effective: BrokerConfig } | undefined;
  /** The cluster-wide sections that differ both from the node's running file and from this one. */
  pendingSections?(file: BrokerConfig): readonly string[];
  /** The scope `node` leaves the cluster-wide settings unchanged. */
  reconfigure(next: BrokerConfig, scope: 'all' | 'node'): Promise<void>;
  /** The replaced mapping rules, as stored with the latest configuration. */
  mappingHistory(): readonly EarlierRules[];
  /** Reasons why the node is not ready; empty if it is. */
  faults(): readonly string[];
  peerCertificate?(): CertificateView | undefined;
  collect?(sink: MetricSink): void;
  /** Moves leadership to other nodes before a shutdown. Returns true if it had any to move, and moved all. */
  handOver?(): Promise<boolean>;
}
