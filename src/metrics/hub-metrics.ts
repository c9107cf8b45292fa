// Collects metrics from in-memory state at scrape time. Clients cannot create an unbounded number of series.

import type {
  CertificateView,
  GroupAdmin,
  Hub,
  ListenerView,
  LogDirs,
  MetricSink,
  Topics,
  TopicView,
} from '../../protocols/port/index.ts';
import { lagFrom } from '../../protocols/records/lag.ts';
import { ageMs, clockStatus } from '../../storage/base/wall-time.ts';
import type { ScrubStatus, StoreCounters } from '../../storage/index.ts';

export interface MetricsTarget {
  readonly hub: Hub;
  readonly startedAtMs: number;
  readonly recovery: { readonly durationMs: number; readonly recoveredBytes: number };
  readonly storeCounters: Readonly<StoreCounters>;
  readonly groups: GroupAdmin;
  listeners(): readonly ListenerView[];
  certificates(): readonly CertificateView[];
  scrubStatus(): ScrubStatus;
  ready(): readonly string[];
  /** Adds the metrics of the front ends and other components. */
  collect(sink: MetricSink): void;
}

/** Lag is reported for this many groups, highest lag first. */
const LAG_GROUPS_MAX = 200;
/** Maximum committed offsets examined per scrape. Later groups are counted but report no lag. */
const SCANNED_OFFSETS_MAX = 200_000;

export async function collectHub(target: MetricsTarget, version: string, sink: MetricSink): Promise<void> {
  const { hub, startedAtMs } = target;
  sink.add('build_info', 1, { version, node_version: process.version });
  sink.add('up_seconds', Math.max(0, ageMs(hub.clock, startedAtMs)) / 1000);
  const faultCount = target.ready().length;
  sink.add('ready', faultCount === 0 ? 1 : 0);
  sink.add('faults', faultCount);
  const { state, systemTimeMs, timeMs, unconfirmedMs } = clockStatus(hub.clock);
  sink.add('clock_trusted', state === 'trusted' ? 1 : 0);
  sink.add('clock_offset_seconds', (systemTimeMs - timeMs + unconfirmedMs) / 1000);
  sink.add('clock_skipped_seconds', (hub.clock.guard?.skippedMs ?? 0) / 1000);
  for (const { protocol, name, connections, certificateRejections } of target.listeners()) {
    sink.add('connections', connections, { protocol, listener: name });
    if (certificateRejections !== undefined)
      sink.add('tls_certificate_rejections_total', certificateRejections.total, { listener: name });
  }
  for (const {
    name,
    certificateExpiresAtMs,
    certificateWarningMs,
    crlExpiresAtMs,
    authority,
  } of target.certificates()) {
    if (authority !== undefined) {
      sink.add('tls_ca_expiry_timestamp_seconds', authority.expiresAtMs / 1000, { listener: name });
      sink.add('tls_ca_expiry_warning_seconds', authority.warningMs / 1000, { listener: name });
    }
    if (certificateWarningMs !== undefined)
      sink.add('tls_certificate_expiry_warning_seconds', certificateWarningMs / 1000, { listener: name });
    if (certificateExpiresAtMs !== undefined)
      sink.add('tls_certificate_expiry_timestamp_seconds', certificateExpiresAtMs / 1000, { listener: name });
    if (crlExpiresAtMs !== undefined)
      sink.add('tls_crl_expiry_timestamp_seconds', crlExpiresAtMs / 1000, { listener: name });
  }
  collectStore(target, sink);
  collectLogs(hub.topics, sink);
  collectGroups(target.groups, hub.topics, sink);
  hub.validation.collectMetrics(sink);
  hub.topicIndex.collectMetrics(sink);
  target.collect(sink);
  await collectVolumes(hub.logDirs, sink);
  const disk = await hub.diskSpace();
  if (disk === undefined) return;
  sink.add('disk_free_bytes', disk.usableBytes);
  sink.add('disk_total_bytes', disk.totalBytes);
}

function collectGaps(status: ScrubStatus, sink: MetricSink): void {
  const gaps = [...status.gaps, ...status.lost].sort((a, b) =>
    a.topic === b.topic ? a.partition - b.partition : a.topic < b.topic ? -1 : 1,
  );
  let count = 0;
  for (const [index, { topic, partition, offset, endOffset }] of gaps.entries()) {
    count += endOffset - offset;
    const next = gaps[index + 1];
    if (next?.topic === topic && next.partition === partition) continue;
    sink.add('log_unreadable_offsets', count, { topic, partition: String(partition) });
    count = 0;
  }
}

async function collectVolumes(logDirs: LogDirs, sink: MetricSink): Promise<void> {
  const dirs = logDirs.list();
  for (const { name: volume, forecast, retentionBytes, excessBytes } of dirs) {
    if (forecast !== undefined) sink.add('disk_full_in_seconds', forecast.fullInMs / 1000, { volume });
    if (retentionBytes !== undefined) sink.add('retention_size_excess_bytes', excessBytes, { volume });
  }
  if (dirs.length === 1) return;
  const allMoves = logDirs.moves();
  for (const { name: volume, problem, reserveBytes, logBytes, partitions } of dirs) {
    const moves = allMoves.filter(({ to }) => to === volume);
    const failing = moves.filter(({ error }) => error !== undefined).length;
    const remainingBytes = moves.reduce((sum, move) => sum + move.totalBytes - move.copiedBytes, 0);
    sink.add('pool_volume_online', Number(problem === undefined), { volume });
    sink.add('pool_volume_reserve_bytes', reserveBytes, { volume });
    sink.add('pool_volume_log_bytes', logBytes, { volume });
    sink.add('pool_volume_partitions', partitions, { volume });
    sink.add('pool_volume_moves', moves.length - failing, { volume, state: 'running' });
    sink.add('pool_volume_moves', failing, { volume, state: 'failing' });
    sink.add('pool_volume_move_remaining_bytes', remainingBytes, { volume });
    const space = await logDirs.space(volume);
    if (space === undefined) continue;
    sink.add('pool_volume_free_bytes', space.usableBytes, { volume });
    sink.add('pool_volume_total_bytes', space.totalBytes, { volume });
  }
}

function collectStore(target: MetricsTarget, sink: MetricSink): void {
  const { storeCounters: counters, recovery } = target;
  const scrub = target.scrubStatus();
  sink.add('log_appended_records_total', counters.appendedRecords);
  sink.add('log_appended_bytes_total', counters.appendedBytes);
  sink.add('log_unflushed_bytes', counters.unflushedBytes - counters.journalBacklogBytes);
  sink.addHistogram('log_flush_seconds', counters.flushSeconds);
  sink.addHistogram('log_flush_batches', counters.flushBatches);
  sink.add('log_flushed_bytes_total', counters.flushedBytes);
  sink.add('log_journal_flushes_total', counters.journalFlushes);
  sink.add('log_journal_commits_total', counters.journalCommits);
  sink.add('log_journal_checkpoints_total', counters.journalCheckpoints);
  sink.add('log_journal_backlog_bytes', counters.journalBacklogBytes);
  sink.add('log_room_bytes', counters.preallocatedBytes);
  sink.add('log_room_made_bytes_total', counters.totalPreallocatedBytes);
  sink.add('log_compactions_total', counters.compactions);
  for (const [outcome, count] of Object.entries(counters.compressions))
    sink.add('log_compressions_total', count, { outcome });
  for (const [outcome, count] of Object.entries(counters.merges))
    sink.add('log_merges_total', count, { outcome });
  sink.add('log_merged_segments_total', counters.mergedSegments);
  sink.add('log_merged_bytes_total', counters.mergedBytes);
  sink.add('log_verified_bytes_total', counters.verifiedBytes);
  sink.add('log_damaged_segments', scrub.damaged.length);
  collectGaps(scrub, sink);
  sink.add('log_repaired_segments_total', counters.repairedSegments);
  sink.add('log_scrub_completed_timestamp_seconds', (scrub.completedAtMs ?? 0) / 1000);
  sink.add('log_recovery_seconds', recovery.durationMs / 1000);
  sink.add('log_recovered_bytes', recovery.recoveredBytes);
}

function collectLogs(topics: Topics, sink: MetricSink): void {
  let [partitions, bytes, uncompressedBytes, segments] = [0, 0, 0, 0];
  const allTopics = topics.list();
  for (const topic of allTopics) {
    for (const partition of topic.partitions) {
      partitions++;
      bytes += partition.diskBytes;
      uncompressedBytes += partition.byteSize;
      segments += partition.segmentCount;
    }
  }
  sink.add('topics', allTopics.length);
  sink.add('partitions', partitions);
  sink.add('log_bytes', bytes);
  sink.add('log_uncompressed_bytes', uncompressedBytes);
  sink.add('log_segments', segments);
}

function collectGroups(groups: GroupAdmin, topics: Topics, sink: MetricSink): void {
  const lags: { readonly group: string; readonly lag: number }[] = [];
  let scannedOffsets = 0;
  for (const { groupId, state } of groups.list()) {
    sink.add('groups', 1, { state });
    if (scannedOffsets >= SCANNED_OFFSETS_MAX) continue;
    let lag = -1;
    for (const { topic, partition, committed } of groups.offsets(groupId) ?? []) {
      scannedOffsets++;
      const log = topics.partition(topic, partition);
      if (log !== undefined && committed >= 0) lag = Math.max(lag, lagFrom(log, committed));
    }
    if (lag >= 0) lags.push({ group: groupId, lag });
  }
  lags.sort((left, right) => right.lag - left.lag);
  for (const { group, lag } of lags.slice(0, LAG_GROUPS_MAX)) sink.add('group_lag_max', lag, { group });
}

export function collectTopic({ name: topic, partitions }: TopicView, sink: MetricSink): void {
  for (const partition of partitions) {
    const labels = { topic, partition: String(partition.partition) };
    sink.add('topic_log_start_offset', partition.logStartOffset, labels);
    sink.add('topic_high_watermark', partition.highWatermark, labels);
    sink.add('topic_last_stable_offset', partition.lastStableOffset, labels);
    sink.add('topic_log_end_offset', partition.logEndOffset, labels);
    sink.add('topic_log_bytes', partition.diskBytes, labels);
    sink.add('topic_log_uncompressed_bytes', partition.byteSize, labels);
    sink.add('topic_log_segments', partition.segmentCount, labels);
    sink.add('topic_leader_epoch', partition.leaderEpoch, labels);
  }
}
