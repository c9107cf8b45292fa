// The interface between security.ts and the services that it runs: users, rules and quotas.

import type { Feature } from '../../protocols/cluster/feature-level.ts';
import type { Mappings } from '../../protocols/mapping/mappings.ts';
import type { Clock, DeviceMarks, Logger, MetricSink, Role } from '../../protocols/port/index.ts';
import type { FormatFeature, MetaStore } from '../../storage/index.ts';
import type { BrokerConfig } from '../config/broker-config.ts';
import type { Audit } from './audit.ts';

export const USERS_PREFIX = 'security/user/';
export const RULES_PREFIX = 'security/rule/';
export const GENERATIONS_PREFIX = 'security/generation/';
export const FORMER_DEVICES_PREFIX = 'security/former-device/';

export interface SecurityContext {
  readonly metaStore: MetaStore;
  readonly clock: Clock;
  readonly log: Logger;
  readonly audit: Audit;
  readonly mappings: Mappings;
  /** In a cluster, whether a node is a member, even if it is stopped. */
  readonly isMember?: (nodeId: number) => boolean;
  /** In a cluster, whether a feature's level has been reached. */
  readonly allowsFeature?: (feature: Feature) => boolean;
  /** On a single node, makes older releases refuse the data directory. A cluster has its feature level instead. */
  readonly requireFormat?: (feature: FormatFeature) => Promise<void>;
}

export interface SecurityService {
  /** Does the part of a reload that can fail, without changing anything. The returned function applies the result. */
  prepare(next: BrokerConfig): (() => void) | Promise<() => void>;
  collect?(sink: MetricSink): void;
  close(): void;
}

export interface Arrival {
  readonly stamp: number;
  /** An erasure has a later cutoff for receipts. */
  readonly isReceipt: boolean;
}

/** Looks up a device's customer for the `{device}` placeholder of access rules. */
export interface DeviceOwners {
  /** Whether any device has ever had a customer. */
  readonly hasAssignments: boolean;
  /** Whether an erasure is pending. */
  readonly isErasing: boolean;
  /** A pending erasure hides the device, unless `arrival` is that of a record which it does not cover. */
  ownerOf(device: string, arrival?: Arrival): string | undefined;
  onChange(listener: () => void): void;
}

export interface Roles {
  readonly devices: DeviceMarks;
  roleOf(user: string): Role | undefined;
  /** Calls the listener after a user's role has changed. */
  onRoleChange(listener: (users: readonly string[]) => void): void;
}

/** A security configuration that cannot be applied. The message is user-facing and contains no secret. */
export class SecurityConfigError extends Error {
  override readonly name = 'SecurityConfigError';
  readonly code = 'security-config';
}
