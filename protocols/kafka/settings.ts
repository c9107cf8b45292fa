// Options of the Kafka front end and their defaults.

import type { FetchSessionLimits } from './fetch/sessions.ts';
import type { FetchThreadOptions } from './fetch/threads.ts';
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
  /** The heap size from which the memory limits of requests and tables are derived. Default: 4 GiB. */
  readonly heapBytes?: number;
  /** Counted across all listeners. 0 means unlimited. */
  readonly connectionsPerAddressMax?: number;
  /** Unacknowledged record bytes per connection before backpressure applies. */
  readonly heldBytesMax?: number;
  /** Closes connections with no traffic and no request in flight. 0 disables the timeout. */
  readonly idleTimeoutMs?: number;
  /** Caps the record bytes in a Fetch response. Larger batches are split. */
  readonly fetchBytesMax?: number;
  readonly fetchMaxWaitMs?: number;
  /** Read only when the front end is created. If undefined, all records are encoded on the main thread. */
  readonly threads?: FetchThreadOptions | undefined;
  readonly fetchSessionsMax?: number;
  /** Total memory for fetch sessions. */
  readonly fetchSessionBytesMax?: number;
  /** The fraction of the fetch session limits that one owner may use, from 0 to 1. */
  readonly fetchSessionClientShare?: number;
  /** Maximum decompressed size of a batch. */
  readonly decompressedBytesMax?: number;
  readonly groupMinSessionTimeoutMs?: number;
  readonly groupMaxSessionTimeoutMs?: number;
  /** How long a new group waits for more members. */
  readonly groupInitialRebalanceDelayMs?: number;
  readonly groupsMax?: number;
  /** Groups that one owner may create. */
  readonly groupsPerClientMax?: number;
  /** Applies to the consumer protocol (KIP-848), where the server sets the timeout. */
  readonly groupConsumerSessionTimeoutMs?: number;
  readonly groupConsumerHeartbeatIntervalMs?: number;
  /** Maximum group size, including pending members. */
  readonly groupMembersMax?: number;
  readonly offsetMetadataBytesMax?: number;
  /** How long offsets are retained after their group becomes empty. */
  readonly offsetsRetentionMs?: number | undefined;
  readonly transactionTimeoutMaxMs?: number;
  readonly transactionalIdExpirationMs?: number;
  /** Interval between checks for timed-out transactions. */
  readonly transactionAbortCheckMs?: number;
  readonly transactionalIdsMax?: number;
  /** Transactional ids that one owner may create. */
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
  /** Limit on the estimated memory of a decoded request. */
  readonly decodedBytesMax: number;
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
/** A larger heap does not raise the limits further. */
const HEAP_BYTES_MAX = 4096 * MEBIBYTE;
const MINUTE_MS = 60_000;
const DAY_MS = 24 * 60 * MINUTE_MS;

/** @param isSecured owners are users, who may each use most of a limit, instead of addresses, which may use half */
export function kafkaSettings(options: KafkaOptions, isSecured = false): KafkaSettings {
  const ownerShare = (limit: number): number => (isSecured ? limit : Math.ceil(limit / 2));
  const heapFraction = (divisor: number): number =>
    Math.floor(Math.min(options.heapBytes ?? HEAP_BYTES_MAX, HEAP_BYTES_MAX) / divisor);
  return {
    requestBytesMax: options.requestBytesMax ?? 100 * MEBIBYTE,
    unansweredRequestsMax: options.unansweredRequestsMax ?? 256,
    writeBacklogBytesMax: options.writeBacklogBytesMax ?? 16 * MEBIBYTE,
    decodedBytesMax: heapFraction(128),
    connectionsPerAddressMax: options.connectionsPerAddressMax ?? 0,
    heldBytesMax: options.heldBytesMax ?? 64 * MEBIBYTE,
    idleTimeoutMs: options.idleTimeoutMs ?? 10 * MINUTE_MS,
    fetchBytesMax: options.fetchBytesMax ?? 16 * MEBIBYTE,
    fetchMaxWaitMs: options.fetchMaxWaitMs ?? 5 * MINUTE_MS,
    fetchSessions: {
      sessionsMax: options.fetchSessionsMax ?? 1_000,
      bytesMax: options.fetchSessionBytesMax ?? Math.min(64 * MEBIBYTE, heapFraction(32)),
      clientShare: options.fetchSessionClientShare ?? (isSecured ? 0.9 : 0.5),
      protectedMs: 2 * MINUTE_MS,
    },
    decompressedBytesMax: options.decompressedBytesMax ?? 64 * MEBIBYTE,
    groups: {
      minSessionTimeoutMs: options.groupMinSessionTimeoutMs ?? 6_000,
      maxSessionTimeoutMs: options.groupMaxSessionTimeoutMs ?? 30 * MINUTE_MS,
      initialRebalanceDelayMs: options.groupInitialRebalanceDelayMs ?? 3_000,
      membersMax: options.groupMembersMax ?? 1_000,
      groupsMax: options.groupsMax ?? 10_000,
      groupsPerClientMax: options.groupsPerClientMax ?? ownerShare(options.groupsMax ?? 10_000),
      consumer: {
        sessionTimeoutMs: options.groupConsumerSessionTimeoutMs ?? 45_000,
        heartbeatIntervalMs: options.groupConsumerHeartbeatIntervalMs ?? 5_000,
        membersMax: options.groupMembersMax ?? 1_000,
      },
      memberBytesMax: 256 * KIBIBYTE,
      offsetBytesMax: heapFraction(8),
      assignmentBytesMax: 4 * MEBIBYTE,
      heldBytesMax: heapFraction(16),
    },
    offsets: {
      metadataBytesMax: options.offsetMetadataBytesMax ?? 4_096,
      retentionMs: options.offsetsRetentionMs ?? 7 * DAY_MS,
      sparesOffsetsInLog: options.offsetsRetentionMs === undefined,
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
        options.transactionalIdsPerClientMax ?? ownerShare(options.transactionalIdsMax ?? 100_000),
      partitionsMax: options.transactionPartitionsMax ?? 10_000,
      heldBytesMax: heapFraction(16),
      concurrentWaitMs: options.transactionWaitMs ?? 500,
    },
  };
}
