// Options of the Kafka front end and their defaults.

import type { FetchSessionLimits } from './fetch/sessions.ts';
import type { CoordinatorSettings } from './groups/coordinator.ts';
import type { OffsetSettings } from './groups/offsets.ts';
import type { PendingOffsetLimits } from './groups/transactional-offsets.ts';
import type { TransactionSettings } from './transactions/coordinator.ts';

export interface KafkaOptions {
  /** A larger request closes the connection before it is buffered. */
  readonly requestBytesMax?: number;
  /** In-flight requests per connection before backpressure applies. */
  readonly unansweredRequestsMax?: number;
  /** Unsent response bytes per connection before backpressure applies. */
  readonly writeBacklogBytesMax?: number;
  /** Memory for partial requests and unsent responses, across all connections. */
  readonly connectionBytesTotalMax?: number;
  /** Counted across all listeners. 0 means unlimited. */
  readonly connectionsPerAddressMax?: number;
  /** Unacknowledged record bytes per connection before backpressure applies. */
  readonly heldBytesMax?: number;
  /** Closes connections with no traffic and no request in flight. 0 disables the timeout. */
  readonly idleTimeoutMs?: number;
  /** Caps the record bytes in a Fetch response. Larger batches are split. */
  readonly fetchBytesMax?: number;
  readonly fetchMaxWaitMs?: number;
  readonly fetchSessionsMax?: number;
  /** Total memory for fetch sessions. */
  readonly fetchSessionBytesMax?: number;
  /** The fraction of the fetch session limits that one address may use, from 0 to 1. */
  readonly fetchSessionClientShare?: number;
  /** Maximum decompressed size of a batch. */
  readonly decompressedBytesMax?: number;
  readonly groupMinSessionTimeoutMs?: number;
  readonly groupMaxSessionTimeoutMs?: number;
  /** How long a new group waits for more members. */
  readonly groupInitialRebalanceDelayMs?: number;
  readonly groupsMax?: number;
  /** Groups that one client address may create. */
  readonly groupsPerClientMax?: number;
  /** Applies to the consumer protocol (KIP-848), where the server sets the timeout. */
  readonly groupConsumerSessionTimeoutMs?: number;
  readonly groupConsumerHeartbeatIntervalMs?: number;
  /** Maximum group size, including pending members. */
  readonly groupMembersMax?: number;
  readonly offsetMetadataBytesMax?: number;
  /** How long offsets are retained after their group becomes empty. */
  readonly offsetsRetentionMs?: number;
  readonly transactionTimeoutMaxMs?: number;
  readonly transactionalIdExpirationMs?: number;
  /** Interval between checks for timed-out transactions. */
  readonly transactionAbortCheckMs?: number;
  readonly transactionalIdsMax?: number;
  /** Transactional ids that one client address may create. */
  readonly transactionalIdsPerClientMax?: number;
  /** Partitions plus groups per transaction. */
  readonly transactionPartitionsMax?: number;
  /** Pending offsets per transaction. The limit per group is twice this. */
  readonly transactionOffsetsMax?: number;
  /** How long a request waits for the previous transaction before failing with CONCURRENT_TRANSACTIONS. */
  readonly transactionWaitMs?: number;
}

export interface KafkaSettings {
  readonly requestBytesMax: number;
  readonly unansweredRequestsMax: number;
  readonly writeBacklogBytesMax: number;
  readonly connectionBytesTotalMax: number;
  readonly connectionsPerAddressMax: number;
  readonly heldBytesMax: number;
  readonly idleTimeoutMs: number;
  readonly fetchBytesMax: number;
  readonly fetchMaxWaitMs: number;
  readonly fetchSessions: FetchSessionLimits;
  readonly decompressedBytesMax: number;
  readonly groups: CoordinatorSettings;
  readonly offsets: OffsetSettings;
  readonly pendingOffsets: PendingOffsetLimits;
  readonly transactions: TransactionSettings;
}

/** Updates settings in place, so that components holding a reference see the new values. */
export function changeSettings(settings: KafkaSettings, newSettings: KafkaSettings): void {
  const { fetchSessions, groups, offsets, pendingOffsets, transactions, ...scalarSettings } = newSettings;
  const { consumer, ...groupLimits } = groups;
  Object.assign(settings, scalarSettings);
  Object.assign(settings.fetchSessions, fetchSessions);
  Object.assign(settings.groups, groupLimits);
  Object.assign(settings.groups.consumer, consumer);
  Object.assign(settings.offsets, offsets);
  Object.assign(settings.pendingOffsets, pendingOffsets);
  Object.assign(settings.transactions, transactions);
}

const KIBIBYTE = 1024;
const MEBIBYTE = 1024 * KIBIBYTE;
const MINUTE_MS = 60_000;
const DAY_MS = 24 * 60 * MINUTE_MS;

export function kafkaSettings(options: KafkaOptions): KafkaSettings {
  return {
    requestBytesMax: options.requestBytesMax ?? 100 * MEBIBYTE,
    unansweredRequestsMax: options.unansweredRequestsMax ?? 256,
    writeBacklogBytesMax: options.writeBacklogBytesMax ?? 16 * MEBIBYTE,
    // A request needs up to twice its size during reassembly, so the factor of 4 fits two maximum-size requests.
    connectionBytesTotalMax:
      options.connectionBytesTotalMax ?? Math.max(512 * MEBIBYTE, 4 * (options.requestBytesMax ?? 0)),
    connectionsPerAddressMax: options.connectionsPerAddressMax ?? 0,
    heldBytesMax: options.heldBytesMax ?? 64 * MEBIBYTE,
    idleTimeoutMs: options.idleTimeoutMs ?? 10 * MINUTE_MS,
    fetchBytesMax: options.fetchBytesMax ?? 16 * MEBIBYTE,
    fetchMaxWaitMs: options.fetchMaxWaitMs ?? 5 * MINUTE_MS,
    fetchSessions: {
      sessionsMax: options.fetchSessionsMax ?? 1_000,
      bytesMax: options.fetchSessionBytesMax ?? 64 * MEBIBYTE,
      clientShare: options.fetchSessionClientShare ?? 0.5,
      protectedMs: 2 * MINUTE_MS,
    },
    decompressedBytesMax: options.decompressedBytesMax ?? 64 * MEBIBYTE,
    groups: {
      minSessionTimeoutMs: options.groupMinSessionTimeoutMs ?? 6_000,
      maxSessionTimeoutMs: options.groupMaxSessionTimeoutMs ?? 30 * MINUTE_MS,
      initialRebalanceDelayMs: options.groupInitialRebalanceDelayMs ?? 3_000,
      membersMax: options.groupMembersMax ?? 1_000,
      groupsMax: options.groupsMax ?? 10_000,
      groupsPerClientMax: options.groupsPerClientMax ?? Math.ceil((options.groupsMax ?? 10_000) / 2),
      consumer: {
        sessionTimeoutMs: options.groupConsumerSessionTimeoutMs ?? 45_000,
        heartbeatIntervalMs: options.groupConsumerHeartbeatIntervalMs ?? 5_000,
        membersMax: options.groupMembersMax ?? 1_000,
      },
      memberBytesMax: 256 * KIBIBYTE,
      assignmentBytesMax: 4 * MEBIBYTE,
      heldBytesMax: 256 * MEBIBYTE,
    },
    offsets: {
      metadataBytesMax: options.offsetMetadataBytesMax ?? 4_096,
      heldBytesMax: 512 * MEBIBYTE,
      retentionMs: options.offsetsRetentionMs ?? 7 * DAY_MS,
      retentionCheckMs: 10 * MINUTE_MS,
    },
    pendingOffsets: {
      perTransactionMax: options.transactionOffsetsMax ?? 100_000,
      perGroupMax: 2 * (options.transactionOffsetsMax ?? 100_000),
    },
    transactions: {
      timeoutMaxMs: options.transactionTimeoutMaxMs ?? 15 * MINUTE_MS,
      idExpirationMs: options.transactionalIdExpirationMs ?? 7 * DAY_MS,
      abortCheckMs: options.transactionAbortCheckMs ?? 10_000,
      expirationCheckMs: 60 * MINUTE_MS,
      idsMax: options.transactionalIdsMax ?? 100_000,
      idsPerClientMax:
        options.transactionalIdsPerClientMax ?? Math.ceil((options.transactionalIdsMax ?? 100_000) / 2),
      partitionsMax: options.transactionPartitionsMax ?? 10_000,
      heldBytesMax: 256 * MEBIBYTE,
      concurrentWaitMs: options.transactionWaitMs ?? 500,
    },
  };
}
