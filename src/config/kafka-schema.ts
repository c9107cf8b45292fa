// The `[kafka]` section: its schema and resolved form.

import { availableParallelism } from 'node:os';
import * as z from 'zod';
import type { AvailableMemory } from './memory.ts';
import { DAY_MS, duration, GIB, MIB, size } from './value-kinds.ts';

/** The defaults that depend on the memory, in whole MiB. */
export function kafkaDefaults({ totalBytes }: AvailableMemory) {
  const fraction = (divisor: number, mebibytesMax: number): number =>
    Math.min(mebibytesMax, Math.max(8, Math.floor(totalBytes / divisor / MIB))) * MIB;
  return { request_size_max: fraction(32, 100), decompressed_size_max: fraction(64, 64) };
}

/** Two fetch threads encode as fast as the main thread can send. A small memory limit cannot spare one. */
export function automaticFetchThreads(
  { totalBytes }: AvailableMemory,
  cores = availableParallelism(),
): number {
  return totalBytes < 512 * MIB ? 0 : Math.max(0, Math.min(2, Math.floor(cores) - 1));
}

export const kafkaSchema = z
  .strictObject({
    request_size_max: size(1024, GIB).optional().meta({
      description:
        'Maximum request size. A larger request closes the connection without being read. Unset: 1/32 of the memory, from 8 to 100 MiB.',
    }),
    connections_per_address_max: z.int().min(0).max(1_000_000).prefault(0).meta({
      description: 'Maximum concurrent connections per client address. 0: unlimited.',
    }),
    fetch_max_wait: duration(1, DAY_MS).prefault('5m').meta({
      description: 'Upper limit on the wait time of a Fetch request.',
    }),
    fetch_size_max: size(1024, GIB).prefault('16MiB').meta({
      description: 'Upper limit on the record bytes in a Fetch response. Larger batches are split.',
    }),
    fetch_threads: z.int().min(0).max(8).optional().meta({
      restart: true,
      description:
        'Maximum [threads](../internals/architecture.md#kafka-fetch) that read and encode backlogs ahead of consumers; 0 leaves this to the main thread. Unset: 1 with two cores and 2 with more, but 0 with less than 512 MiB of memory and in an embedded hub.',
    }),
    decompressed_size_max: size(MIB, 256 * MIB)
      .optional()
      .meta({
        description:
          'Largest size of a compressed batch after decompression. A larger batch is rejected with MESSAGE_TOO_LARGE. Unset: 1/64 of the memory, from 8 to 64 MiB.',
      }),
    fetch_sessions_max: z.int().min(0).max(1_000_000).prefault(1_000).meta({
      description: 'Maximum incremental fetch sessions.',
    }),
    idle_timeout: duration(0, 365 * DAY_MS)
      .prefault('10m')
      .meta({
        description:
          'Closes a connection that has had no traffic and no pending request for this long. "0s": never.',
      }),
    groups_max: z.int().min(1).max(1_000_000).prefault(10_000).meta({
      description:
        'Maximum consumer groups. At the limit, groups that have been unused for longer than `offsets_retention` make room.',
    }),
    group_members_max: z.int().min(1).max(100_000).prefault(1_000).meta({
      description: 'Maximum members per group.',
    }),
    group_min_session_timeout: duration(1, DAY_MS).prefault('6s').meta({
      description: 'Minimum session timeout that a group member may request.',
    }),
    group_max_session_timeout: duration(1, DAY_MS).prefault('30m').meta({
      description: 'Maximum session timeout that a group member may request.',
    }),
    group_initial_rebalance_delay: duration(0, DAY_MS).prefault('3s').meta({
      description: 'How long the first member of an empty group waits for others to join.',
    }),
    group_consumer_session_timeout: duration(1, DAY_MS).prefault('45s').meta({
      description: 'Session timeout for members that use group.protocol=consumer.',
    }),
    group_consumer_heartbeat_interval: duration(1, DAY_MS).prefault('5s').meta({
      description: 'Heartbeat interval for members that use group.protocol=consumer.',
    }),
    offset_metadata_size_max: size(0, MIB).prefault('4KiB').meta({
      description: 'Maximum size of the metadata of a committed offset.',
    }),
    offsets_retention: duration(60_000, 3650 * DAY_MS)
      .optional()
      .meta({
        description:
          'How long the committed offsets of an empty group are retained. Unset: seven days, and then for as long as the offset is in the log.',
      }),
    transaction_max_timeout: duration(1, 24 * DAY_MS)
      .prefault('15m')
      .meta({
        description: 'Maximum transaction timeout that a producer may request.',
      }),
    transactional_ids_max: z.int().min(1).max(10_000_000).prefault(100_000).meta({
      description: 'Maximum transactional IDs.',
    }),
    transactional_id_expiration: duration(60_000, 3650 * DAY_MS)
      .prefault('7d')
      .meta({
        description: 'How long an inactive transactional ID is retained.',
      }),
    transaction_abort_check_interval: duration(10, DAY_MS).prefault('10s').meta({
      description: 'Interval between checks for timed-out transactions.',
    }),
  })
  .prefault({});

export function resolveKafka(kafka: z.output<typeof kafkaSchema>, memory: AvailableMemory) {
  return {
    heapBytes: memory.heapBytes,
    requestBytesMax: kafka.request_size_max ?? kafkaDefaults(memory).request_size_max,
    connectionsPerAddressMax: kafka.connections_per_address_max,
    fetchMaxWaitMs: kafka.fetch_max_wait,
    fetchBytesMax: kafka.fetch_size_max,
    ...(kafka.fetch_threads === undefined ? {} : { fetchThreads: kafka.fetch_threads }),
    decompressedBytesMax: kafka.decompressed_size_max ?? kafkaDefaults(memory).decompressed_size_max,
    fetchSessionsMax: kafka.fetch_sessions_max,
    idleTimeoutMs: kafka.idle_timeout,
    groupsMax: kafka.groups_max,
    groupMembersMax: kafka.group_members_max,
    groupMinSessionTimeoutMs: kafka.group_min_session_timeout,
    groupMaxSessionTimeoutMs: kafka.group_max_session_timeout,
    groupInitialRebalanceDelayMs: kafka.group_initial_rebalance_delay,
    groupConsumerSessionTimeoutMs: kafka.group_consumer_session_timeout,
    groupConsumerHeartbeatIntervalMs: kafka.group_consumer_heartbeat_interval,
    offsetMetadataBytesMax: kafka.offset_metadata_size_max,
    offsetsRetentionMs: kafka.offsets_retention,
    transactionTimeoutMaxMs: kafka.transaction_max_timeout,
    transactionalIdsMax: kafka.transactional_ids_max,
    transactionalIdExpirationMs: kafka.transactional_id_expiration,
    transactionAbortCheckMs: kafka.transaction_abort_check_interval,
  };
}
