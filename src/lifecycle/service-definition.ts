// Describes one entry of the list of services in src/broker.ts.

import type { SocketSource } from '../../protocols/net/socket-source.ts';
import type { ClientTlsFiles } from '../../protocols/net/tls-files.ts';
import type { FrontEnd, MessagingDirectory, Service, ServiceAdmins } from '../../protocols/port/index.ts';
import type { Backups } from '../backup/backups.ts';
import type { ContinuousBackup } from '../backup/continuous.ts';
import type { BrokerConfig } from '../config/broker-config.ts';
import type { ErasureService } from '../erasure/service.ts';
import type { Backlogs } from '../hub/backlogs/backlogs.ts';
import type { LocalHub } from '../hub/hub.ts';
import type { OpenNode } from './node.ts';

/** Adds the admin interfaces whose types the port cannot name. */
export interface Admins extends ServiceAdmins {
  readonly backlogs?: Pick<Backlogs, 'list' | 'forwarders'> | undefined;
  readonly erasures?: ErasureService | undefined;
  readonly backups?: Backups | undefined;
  readonly continuousBackup?: ContinuousBackup | undefined;
}

export interface ServiceContext {
  readonly node: OpenNode;
  readonly hub: LocalHub;
  readonly config: BrokerConfig;
  /** Undefined without I/O threads. */
  readonly source: SocketSource | undefined;
  /** Undefined while the MQTT front end is not open. */
  messaging(): MessagingDirectory | undefined;
  /** Those of the services that have been created so far. */
  admins(): Admins;
}

export interface CreatedService {
  /** A `FrontEnd` if the definition has `protocols`. */
  readonly service: Service | FrontEnd;
  /** Applies a reloaded configuration. Must not throw. */
  reconfigure?(config: BrokerConfig): void;
  /** Throws to refuse a reload. The returned function runs after `reconfigure`, if the reload succeeds. */
  prepare?(config: BrokerConfig): () => Promise<void>;
  readonly admins?: Admins;
  /** Replaces that of the definition. */
  readonly closesAfter?: ShutdownStep;
  /** The time that `close` may take in addition to the shutdown's own limit. */
  extraCloseMs?(): number;
}

/** The last step of a shutdown during which a service can still be used. `request` precedes a cluster's handover. */
export type ShutdownStep = 'request' | 'drain' | 'front-ends' | 'admin';

/** A service is created once, when the first of `protocols`, `isNeeded` and `topic` applies, and stays until shutdown. */
export interface ServiceDefinition {
  readonly name: string;
  /** Creates the service for a listener of one of these protocols. Its `listen` then takes the place of `start`. */
  readonly protocols?: readonly string[];
  /** Creates and starts the service if this returns true, at startup or on a reload. */
  isNeeded?(config: BrokerConfig): boolean;
  /** Creates and starts the service once the listeners are open and this internal topic exists. */
  readonly topic?: string;
  /** By default, a needed service starts before the first listener opens. */
  readonly startsAfterListeners?: boolean;
  /** Starts a needed service only when nothing else can fail the broker's start. */
  readonly startsLast?: boolean;
  /** Defaults to `drain`, which closes the service together with the front ends. */
  readonly closesAfter?: ShutdownStep;
  /** The service's outgoing connections. A reload is refused if it cannot read their TLS files. */
  tlsClients?(
    config: BrokerConfig,
  ): readonly { readonly subject: string; readonly tls?: ClientTlsFiles | undefined }[];
  /** Should import the service's code, so that an unused service costs no startup time. */
  create(context: ServiceContext): CreatedService | Promise<CreatedService>;
}
