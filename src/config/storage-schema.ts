// The `[storage]` section: its schema and resolved form.
import * as z from 'zod';
import {
  FULL_COMPACTION_MAP_BYTES,
  FULL_TAIL_CACHE_BYTES,
  scaleToMemory,
} from '../../storage/base/memory-scale.ts';
import type { AvailableMemory } from './memory.ts';
import { DAY_MS, duration, GIB, MIB, size } from './value-kinds.ts';

export const storageSchema = z
  .strictObject({
    flush_messages: z.int().min(1).prefault(1).meta({
      description:
        'Records per partition between flushes to disk. With 1, a batch is flushed before it is acknowledged. With more, a power failure can lose records acknowledged since the last flush.',
    }),
    flush_interval: duration(0, 365 * DAY_MS)
      .prefault('1s')
      .meta({
        description: 'Maximum time that records remain unflushed when `flush_messages` is above 1.',
      }),
    flush_linger: duration(0, 250).prefault('4ms').meta({
      restart: true,
      description:
        'Time, up to "250ms", for which a flush waits for the messages of other MQTT devices. It saves CPU time and flash wear, and adds latency. Busy clients never wait. Messages are still acknowledged after their flush. "0ms": never wait. Ignored for topics with flush.messages above 1. A cluster uses `cluster.linger` instead.',
    }),
    qos0_flush_interval: duration(0, 60_000).prefault('0s').meta({
      restart: true,
      description:
        'Time, up to "1m", for which the QoS 0 messages of MQTT clients and bridges may remain unflushed. They are then delivered before their flush, and a power failure can lose them. "0s": flush them first, like other messages. Ignored in a cluster.',
    }),
    flush_timeout: duration(100, DAY_MS).prefault('30s').meta({
      restart: true,
      description:
        'If the disk spends longer than this on a flush, the partition rejects appends until that flush succeeds.',
    }),
    journal_size: size(0, 512 * MIB)
      .prefault('64MiB')
      .meta({
        restart: true,
        description:
          'Size limit of the journal, in which small appends to different partitions share one flush. "0B": no journal; each partition flushes separately.',
      }),
    checkpoint_size: size(64 * 1024, 64 * GIB)
      .prefault('64MiB')
      .meta({
        restart: true,
        description:
          'Bytes appended to a partition between recovery checkpoints. Bounds the data scanned after a crash.',
      }),
    index_interval_size: size(512, GIB).prefault('4KiB').meta({
      restart: true,
      description: 'Log bytes between offset index entries.',
    }),
    disk_reserve_size: size(0, 64 * 1024 * GIB)
      .prefault('256MiB')
      .meta({
        restart: true,
        description:
          'Appends are rejected while free disk space is below this size. Reads, retention and deletion continue. "0B": no reserve.',
      }),
    retention_size: size(MIB, 64 * 1024 * GIB)
      .optional()
      .meta({
        restart: true,
        description:
          'Limit on the total size of all logs on disk, apart from those on pool volumes. Each check deletes the oldest segments of the largest partitions, read or not, until they fit. Internal topics and topics that only compact count but are not deleted from. Unset: no limit.',
      }),
    move_rate_max: size(1024, 1024 * GIB)
      .prefault('128MiB')
      .meta({
        restart: true,
        description: 'Bytes per second that a move between [volumes](../operations/volumes.md) copies.',
      }),
    check_interval: duration(100, 365 * DAY_MS)
      .prefault('5m')
      .meta({
        restart: true,
        description: 'Interval between retention, compaction, merging and compression checks.',
      }),
    compression: z.enum(['zstd', 'none']).prefault('zstd').meta({
      restart: true,
      description:
        'Compression of closed segments, in the background. With `none`, segments that are already compressed stay so.',
    }),
    clock_check: z.boolean().prefault(true).meta({
      restart: true,
      description: 'Whether the system clock is checked against the stored time before data expires by it.',
    }),
    scrub_interval: duration(0, 365 * DAY_MS)
      .prefault('7d')
      .meta({
        restart: true,
        description: 'Interval at which all stored records are verified in the background. "0s": never.',
      }),
    scrub_rate_max: size(1024, 1024 * GIB)
      .prefault('8MiB')
      .meta({ restart: true, description: 'Bytes per second that this verification reads.' }),
    tail_cache_size: size(MIB, 64 * GIB)
      .optional()
      .meta({
        restart: true,
        description:
          'Cache for the newest records of all partitions. Read-ahead buffers (up to 16 MiB) and cached encoded records (up to 36 MiB) may together use three quarters of it. Unset: 1/16 of the memory, at most 40 MiB. Up to that size, records older than 30 s take about a quarter of it.',
      }),
  })
  .prefault({});

/** An enlarged cache has no age limit, because it is meant for readers that are further behind. */
const TAIL_CACHE_AGE_MS = 30_000;

/** In whole MiB. */
export function defaultTailCacheBytes({ totalBytes }: AvailableMemory): number {
  return Math.ceil(scaleToMemory(FULL_TAIL_CACHE_BYTES, totalBytes) / MIB) * MIB;
}

/** The log store's options. `flush_messages` and `flush_interval` become topic defaults instead. */
export function resolveStorage(storage: z.output<typeof storageSchema>, memory: AvailableMemory) {
  const tailCacheBytes = storage.tail_cache_size ?? defaultTailCacheBytes(memory);
  return {
    flushLingerMs: storage.flush_linger,
    unacknowledgedFlushMs: storage.qos0_flush_interval,
    flushTimeoutMs: storage.flush_timeout,
    journalBytes: storage.journal_size,
    ...(storage.retention_size && { retentionBytes: storage.retention_size }),
    diskReserveBytes: storage.disk_reserve_size,
    moveBytesPerSecond: storage.move_rate_max,
    checkIntervalMs: storage.check_interval,
    compression: storage.compression,
    checksClock: storage.clock_check,
    scrubIntervalMs: storage.scrub_interval,
    scrubBytesPerSecond: storage.scrub_rate_max,
    checkpointBytes: storage.checkpoint_size,
    indexIntervalBytes: storage.index_interval_size,
    tailCacheBytes,
    ...(tailCacheBytes <= FULL_TAIL_CACHE_BYTES && { tailCacheAgeMaxMs: TAIL_CACHE_AGE_MS }),
    memoryBytes: memory.totalBytes,
    compactionMapBytes: scaleToMemory(FULL_COMPACTION_MAP_BYTES, memory.totalBytes),
  };
}
