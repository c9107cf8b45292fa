// The safety rules, each with the source substitution that removes it and a history that then fails.
import type { HistoryOptions } from './history.ts';
import { LIVENESS_RULES } from './liveness-rules.ts';
import { MQTT_RULES } from './mqtt-rules.ts';

export interface SafetyRule extends HistoryOptions {
  /** Each `text` must occur exactly once in its file, ignoring differences in white space. */
  readonly edits: readonly (readonly [file: string, text: string, replacement: string])[];
}

export const RULES: Readonly<Record<string, SafetyRule>> = {
  ...MQTT_RULES,
  ...LIVENESS_RULES,
  // Queues
  'queue-acknowledgement-waits-for-flush': {
    workload: 'queues',
    edits: [
      [
        'src/features/queues/queue.ts',
        'if (await this.writer.flush()) return undefined;',
        'return undefined;',
      ],
    ],
  },
  'queue-dead-letter-waits-for-its-record': {
    schedule: 'restart-before-dead-letter',
    edits: [
      [
        'src/features/queues/log-reads.ts',
        'await confirmEndOffset(hub, partition)',
        'partition.highWatermark',
      ],
    ],
  },
  'queue-gives-up-only-a-sole-suspect': {
    workload: 'queue-retries',
    edits: [
      ['src/features/queues/member-window.ts', 'record.isPrefetched = true;', ''],
      ['src/features/queues/member-window.ts', 'this.#countSuspects(held)', '1'],
      ['src/features/queues/deliveries.ts', 'if (isIsolated) record.groupMax = 1;', ''],
    ],
  },
  'queue-retries-back-off': {
    workload: 'queue-retries',
    edits: [['src/features/queues/deliveries.ts', 'backOff.delayMs > 0', 'false']],
  },
  'queue-starts-added-partitions-at-zero': {
    workload: 'queue-retries',
    edits: [['src/features/queues/queue.ts', '.partitions.slice(partitionCount)', '.partitions.slice(0, 0)']],
  },
  // Commit
  'commit-waits-for-isr': {
    workload: 'producers',
    edits: [
      [
        'src/cluster/replication/leader.ts',
        'this.isSuccessor(follower.nodeId) || follower.joinWaitMs > 0',
        'false',
      ],
    ],
  },
  'commit-waits-for-leader-flush': {
    workload: 'producers',
    faults: ['slow-disk'],
    edits: [
      [
        'src/cluster/replication/leader.ts',
        'let offset = log.replica!.storedOffset;',
        'let offset = log.logEndOffset;',
      ],
    ],
  },
  'commit-waits-for-proposed-member': {
    schedule: 'commit-during-expansion',
    edits: [['src/cluster/replication/leader.ts', '|| this.#proposedIsr?.includes(nodeId)', '']],
  },
  'commit-needs-min-isr': {
    schedule: 'sole-candidate',
    edits: [['src/cluster/replication/leader.ts', 'if (!this.hasMinIsr) return;', '']],
  },
  'follower-acknowledges-after-flush': {
    workload: 'producers',
    faults: ['slow-disk'],
    edits: [
      ['src/cluster/replication/follower.ts', ': replica.storedOffset', ': log.logEndOffset'],
      ['src/cluster/replication/follower.ts', 'if (data.barrier !== this.#latest?.barrier)', ''],
    ],
  },
  'follower-flushes-markers': {
    schedule: 'marker-with-relaxed-flush',
    edits: [
      ['src/cluster/replication/follower.ts', 'replica.awaitsRequiredFlush ?', 'false ?'],
      ['src/cluster/replication/follower.ts', 'if (replica.awaitsRequiredFlush)', 'if (false)'],
    ],
  },
  'duplicate-waits-for-commit': {
    workload: 'producers',
    faults: ['isolation', 'unnoticed-eviction'],
    edits: [['src/hub/partition.ts', 'baseOffset + append.repeats.recordCount', '0']],
  },
  'log-start-is-replicated': {
    schedule: 'election-after-deletion',
    edits: [['src/cluster/replication/leader.ts', 'logStartOffset >= offset', 'true']],
  },

  // Retention
  'size-limit-counts-expected-sizes': {
    schedule: 'replaced-disk-leads',
    edits: [['storage/partition/retained-sizes.ts', '!partition.isCompressing ||', 'true ||']],
  },
  'lost-file-keeps-log-start': {
    schedule: 'emptied-segment-leads',
    edits: [
      ['storage/recovery/lost-segments.ts', 'Math.min(markedOffset, firstBaseOffset)', 'firstBaseOffset'],
    ],
  },

  // Repair
  'damaged-replica-is-repaired-in-place': {
    schedule: 'two-damaged-replicas',
    edits: [
      [
        'storage/read/damage-gaps.ts',
        'this.#log.reportDamage(segment, error);',
        'this.#log.reportDamage(segment, error); this.#log.failAsCorrupt(segment, error);',
      ],
    ],
  },
  'only-a-sole-copy-skips-damage': {
    schedule: 'two-damaged-replicas',
    edits: [['storage/read/damage-gaps.ts', 'return this.#log.isSoleCopy;', 'return true;']],
  },
  'uncommitted-damage-is-cut-off': {
    schedule: 'damaged-uncommitted-batch',
    edits: [['src/cluster/replication/repairs.ts', 'uncommittedOffset !== undefined', 'false']],
  },
  'leader-verifies-before-reset': {
    schedule: 'reset-beside-damaged-leader',
    edits: [
      [
        'src/cluster/replication/leader.ts',
        '!this.#context.repairs.mayReset(this.log, nodeId, open)',
        'false',
      ],
    ],
  },

  // ISR changes
  'join-reaches-high-watermark': {
    workload: 'producers',
    faults: ['crash'],
    edits: [
      [
        'src/cluster/replication/leader.ts',
        'Math.max(this.log.highWatermark, this.epochStartOffset)',
        'this.epochStartOffset',
      ],
    ],
  },
  'join-reaches-epoch-start': {
    schedule: 'join-below-epoch-start',
    edits: [
      [
        'src/cluster/replication/leader.ts',
        'Math.max(this.log.highWatermark, this.epochStartOffset)',
        'this.log.highWatermark',
      ],
    ],
  },
  'join-is-fenced-by-data-loss': {
    schedule: 'wipe-during-expansion',
    edits: [
      ['src/cluster/replication/leader.ts', 'next, guards)', 'next)'],
      [
        'src/cluster/replication/replica.ts',
        'stored?.value.replicas.includes(nodeId) &&',
        'stored && isCandidate(stored.value, nodeId) &&',
      ],
    ],
  },
  'isr-change-compares-revision': {
    workload: 'producers',
    faults: ['unnoticed-eviction'],
    edits: [['src/cluster/replication/record-writer.ts', '[{ key, revision }, ...guards]', 'guards']],
  },
  'elr-is-cleared-by-expansion': {
    schedule: 'shrinking-isr',
    edits: [
      ['src/cluster/replication/isr-changes.ts', 'isr.length >= record.minIsr ? [] : former', 'former'],
    ],
  },
  'elr-is-cleared-by-lower-minimum': {
    schedule: 'lowered-min-isr',
    edits: [
      ['src/cluster/controller/election.ts', 'record.isr.length >= minIsr ? [] : record.elr', 'record.elr'],
    ],
  },
  'new-disk-leaves-isr': {
    schedule: 'delayed-election',
    edits: [['src/cluster/replication/local-log.ts', 'if (missing !== undefined) await', 'if (false) await']],
  },
  'current-report-can-be-elected': {
    schedule: 'disk-loss-after-creation',
    edits: [
      [
        'src/cluster/replication/isr-changes.ts',
        'if (!wasLastCandidate ||',
        'if (!isReported || !wasLastCandidate ||',
      ],
    ],
  },
  'reboot-leaves-isr': {
    schedule: 'two-reboots-with-unflushed-records',
    edits: [['src/cluster/replication/local-log.ts', 'hasRebooted ||', '']],
  },
  'short-log-leaves-isr': {
    schedule: 'short-log',
    edits: [['src/cluster/replication/local-log.ts', 'log.logEndOffset < highWatermark', 'false']],
  },
  'corrupt-log-leaves-isr': {
    schedule: 'corrupt-log',
    edits: [['src/cluster/replication/local-log.ts', "if (!log.isRepairable) return 'corrupt';", '']],
  },
  'missing-log-leaves-isr': {
    schedule: 'missing-log',
    edits: [
      ['src/cluster/replication/local-log.ts', "highWatermark > 0 ? 'missing' : 'not-created'", 'undefined'],
    ],
  },
  'loss-is-reported-before-registration': {
    schedule: 'delayed-loss-report',
    edits: [['src/cluster/node.ts', 'await mirror.recovered();', '']],
  },
  'loss-ends-previous-registration': {
    schedule: 'reboot-during-expansion',
    edits: [['src/cluster/replication/replica.ts', 'await this.#owner.endPreviousRegistration();', '']],
  },
  'commit-outdates-loss-report': {
    schedule: 'reboot-with-unflushed-records',
    edits: [['src/cluster/metadata/records.ts', 'record.isr.length < record.minIsr', 'true']],
  },
  'move-keeps-min-isr': {
    schedule: 'move-to-lagging-replica',
    edits: [
      [
        'src/cluster/controller/reassignment.ts',
        'isr.filter((nodeId) => isAvailable(membership, nodeId)).length < minIsr',
        'false',
      ],
    ],
  },

  // Restarted replicas
  'restarted-log-is-unverified': {
    workload: 'producers',
    faults: ['stale-disk'],
    edits: [
      ['src/cluster/replication/local-log.ts', 'this.#isInherited || log.replica!.hasCutTail', 'false'],
    ],
  },
  'unverified-log-is-compared': {
    schedule: 'stale-disk-with-peer',
    edits: [['src/cluster/controller/election.ts', 'return record.unverified ?', 'return false ?']],
  },
  'cut-tail-awaits-peer': {
    schedule: 'flipped-newest-record',
    edits: [['storage/partition/log-replica.ts', 'recovered.hasCutTail === true', 'false']],
  },
  'cut-tail-is-remembered': {
    schedule: 'crash-after-cutting-tail',
    edits: [['storage/recovery/recovery.ts', 'isCutAtEnd(name, last, logEndOffset))', 'false)']],
  },
  'cut-tails-await-intact-log': {
    schedule: 'two-flipped-newest-records',
    edits: [['src/cluster/controller/unverified-election.ts', '(isCompared && hasUncutLog)', 'isCompared']],
  },
  'unverified-leader-takes-no-writes': {
    schedule: 'stale-disk-alone',
    edits: [['src/cluster/replication/leader.ts', 'needsMinIsr || isUnverified', 'needsMinIsr']],
  },
  'longer-candidate-deposes-leader': {
    schedule: 'stale-disk-alone',
    edits: [['src/cluster/replication/verification-changes.ts', 'return isLonger ?', 'return false ?']],
  },
  'truncation-stops-at-high-watermark': {
    schedule: 'stale-disk-with-former-member',
    edits: [['src/cluster/replication/verification-changes.ts', 'offset < log.highWatermark', 'false']],
  },
  'last-copy-is-kept': {
    schedule: 'stale-disk-alone',
    edits: [
      ['src/cluster/replication/verification-changes.ts', 'return isLonger ?', 'return false ?'],
      ['storage/replica/truncation.ts', 'bytePosition, last.byteSize - bytePosition', 'bytePosition, 0'],
    ],
  },

  // Elections and fencing
  'follower-needs-same-epoch': {
    schedule: 'unnoticed-reelection',
    edits: [['src/cluster/replication/leader.ts', '|| open.leaderEpoch !== this.leaderEpoch', '']],
  },
  'election-compares-broker-epoch': {
    schedule: 'winner-evicted-during-election',
    edits: [['src/cluster/controller/plan.ts', '...candidateGuards', '']],
  },
  'controller-guard': {
    schedule: 'controller-evicted-during-change',
    edits: [['src/cluster/controller/controller.ts', '[controllerGuard,', '[']],
  },
  'replaced-disk-cannot-register': {
    schedule: 'replaced-machine-resumes',
    edits: [['src/cluster/membership/registration.ts', '!mayReplace', 'view.live.has(nodeId)']],
  },
  'revision-floor': {
    schedule: 'restored-etcd',
    edits: [
      [
        'src/cluster/membership/revision-floor.ts',
        'findRollback(metadata, nodeId, this.#seen, this.#layoutRevision)',
        'undefined',
      ],
    ],
  },
  'election-from-isr-or-elr': {
    schedule: 'only-lagging-replica-lives',
    edits: [['src/cluster/controller/election.ts', 'members.includes(nodeId) &&', '']],
  },
  'handover-within-isr': {
    schedule: 'handover-to-lagging-replica',
    edits: [['src/cluster/controller/election.ts', 'isr.includes(nodeId) && isAvailable', 'isAvailable']],
  },
  'election-raises-epoch': {
    workload: 'producers',
    faults: ['crash'],
    edits: [['src/cluster/controller/election.ts', 'record.leaderEpoch + 1', 'record.leaderEpoch']],
  },
  'election-compares-revision': {
    schedule: 'delayed-election',
    edits: [['src/cluster/controller/plan.ts', '...partitionGuards,', '']],
  },
  'leader-needs-its-broker-epoch': {
    schedule: 'leader-reboots-without-sent-batch',
    edits: [
      ['src/cluster/replication/replica.ts', '&& record.leaderBrokerEpoch === brokerEpoch', ''],
      [
        'src/cluster/replication/verification-changes.ts',
        'leader: record.leader === nodeId ? NO_LEADER : record.leader,',
        '',
      ],
    ],
  },
  'epoch-is-led-once': {
    schedule: 'leader-reopens-without-sent-batch',
    edits: [['src/cluster/replication/replica.ts', '&& leaderEpoch > this.#lastLedEpoch', '']],
  },
  'follower-leaves-old-epoch': {
    workload: 'producers',
    faults: ['unnoticed-eviction'],
    edits: [
      ['src/cluster/replication/replica.ts', 'role.stop();', 'if (role instanceof Leader) role.stop();'],
    ],
  },
  'self-fencing': {
    schedule: 'self-fencing',
    edits: [['src/cluster/replication/leader.ts', '!this.#context.host.mayLead(this.#successors)', 'false']],
  },
  'barrier-awaits-followers': {
    schedule: 'deposed-group-coordinator',
    edits: [['src/cluster/replication/leader.ts', 'follower.barrier >= barrier', 'true']],
  },
  'barrier-syncs-below-min-isr': {
    schedule: 'deposed-below-min-isr',
    edits: [['src/cluster/replication/leader.ts', '!(await this.#context.host.metadata.sync())', 'false']],
  },

  // Log matching
  'divergence-compares-epochs': {
    schedule: 'alternating-leaders',
    edits: [
      [
        'src/cluster/replication/log-matching.ts',
        'end.leaderEpoch === open.lastEpoch && logEndOffset <= end.endOffset',
        'logEndOffset <= log.logEndOffset',
      ],
    ],
  },
  'truncation-takes-lower-epoch-end': {
    schedule: 'alternating-leaders',
    edits: [
      [
        'src/cluster/replication/log-matching.ts',
        'log.replica!.endOfEpoch(leaderEpoch)?.endOffset ?? log.logStartOffset',
        'log.logEndOffset',
      ],
    ],
  },
  'compaction-persists-high-watermark': {
    schedule: 'restart-after-compaction',
    edits: [
      [
        'storage/partition/partition-log.ts',
        'beforePurging: async (offset) => {',
        'beforePurging: async (offset) => { if (offset === 0) return;',
      ],
    ],
  },
  'reset-after-purge': {
    schedule: 'purged-tombstone',
    edits: [['src/cluster/replication/log-matching.ts', '&& !missesPurged', '']],
  },
  'snapshot-only-committed-state': {
    schedule: 'deletion-before-truncation',
    edits: [
      [
        'storage/partition/metadata-files.ts',
        'producers.logEndOffset <= this.#source.manifest().highWatermark',
        'true',
      ],
    ],
  },

  // Topics
  'catalog-guard': {
    schedule: 'concurrent-creation',
    edits: [['src/cluster/topics/catalog.ts', '[unchanged(CATALOG_KEY, view.catalogRevision)]', '[]']],
  },
  'topic-id-never-returns': {
    schedule: 'deletion-before-creation-reply',
    edits: [['src/cluster/topics/catalog.ts', 'isLast && isRepeated && !isApplied()', 'false']],
  },
  'deletion-needs-tombstone': {
    schedule: 'missing-topic-key',
    edits: [
      [
        'src/cluster/topics/mirror.ts',
        '() => removals',
        '() => removals.then(() => this.#store.deleteTopic(topic.name, topic.topicId))',
      ],
    ],
  },

  // Kafka
  'coordinator-loads-earlier-epochs': {
    schedule: 'load-below-epoch-start',
    edits: [['storage/state/state-table.ts', 'this.#nextOffset >= replicated.loadEndOffset', 'true']],
  },
  'offset-read-is-confirmed': {
    schedule: 'deposed-group-coordinator',
    edits: [['protocols/kafka/coordinator-state.ts', 'table.confirm(partition)', 'true']],
  },
  'empty-offset-marker-is-confirmed': {
    schedule: 'deposed-group-coordinator',
    edits: [['protocols/kafka/groups/transactional-offsets.ts', 'isClustered && isFirstChunk', 'false']],
  },
  'transaction-read-is-confirmed': {
    schedule: 'deposed-transaction-coordinator',
    edits: [['protocols/kafka/transactions/coordinator.ts', '(await table.confirm(partition))', 'true']],
  },
  'member-rejection-is-confirmed': {
    schedule: 'deposed-group-coordinator',
    edits: [['protocols/kafka/groups/coordinator.ts', 'MEMBERSHIP_ERRORS.has(code)', 'false']],
  },
  'marker-invalidates-guard': {
    schedule: 'marker-overtakes-verification',
    edits: [['protocols/kafka/transactions/guards.ts', 'this.#markerCounts[slot] === markerCount', 'true']],
  },
  'election-invalidates-guard': {
    schedule: 'election-overtakes-verification',
    edits: [['protocols/kafka/transactions/guards.ts', 'leaderEpoch === epochs[index]', 'true']],
  },
  'markers-keep-their-order': {
    schedule: 'late-marker',
    edits: [
      [
        'protocols/kafka/transactions/marker-router.ts',
        '!this.#fence.admit(from, request.sentAtMs)',
        'false',
      ],
    ],
  },
  'marker-ends-deduplication': {
    schedule: 'reused-sequence',
    edits: [
      ['storage/producers/producer-states.ts', 'this.#isFromEndedTransaction(state, options)', 'false'],
    ],
  },
  'marker-names-leader-epoch': {
    schedule: 'late-marker-after-election',
    edits: [
      [
        'protocols/kafka/transactions/marker-router.ts',
        'partition.leaderEpoch !== request.leaderEpoch',
        'false',
      ],
    ],
  },
  'coordinator-knows-topic-id': {
    schedule: 'recreated-topic',
    edits: [
      ['protocols/kafka/transactions/verifier.ts', 'this.#hub.topics.getById(topicId) !== undefined', 'true'],
    ],
  },
  'cache-miss-syncs': {
    schedule: 'stalled-watch',
    edits: [['protocols/kafka/metadata-sync.ts', 'cluster.sync()', 'Promise.resolve(true)']],
  },
  'first-batch-is-not-overtaken': {
    schedule: 'refused-first-batch',
    edits: [['protocols/kafka/refused-batches.ts', 'return !isKnown;', 'return false;']],
  },
  'gap-after-refusal-is-retriable': {
    schedule: 'gap-after-refusal',
    edits: [['protocols/kafka/refused-batches.ts', 'gap.atMs - refusal.atMs < GAP_GRACE_MS', 'false']],
  },
  'sequence-gap-is-confirmed': {
    schedule: 'deposed-leader',
    edits: [['protocols/kafka/handlers/produce.ts', 'isLeader ? rejection : UNCONFIRMED', 'rejection']],
  },
  'offset-reset-is-confirmed': {
    schedule: 'deposed-leader',
    edits: [['protocols/kafka/handlers/fetch.ts', '.filter(movesConsumer)', '.filter(() => false)']],
  },
  'end-offset-waits-for-epoch': {
    schedule: 'shrinking-isr',
    edits: [['protocols/kafka/handlers/list-offsets.ts', 'partition.isEpochCommitted ||', 'true ||']],
  },

  // Shared volume
  'volume-fence-after-flush': {
    sharedVolume: true,
    workload: 'producers',
    faults: ['pause-at-file-operation'],
    edits: [['storage/volume/epoch-directory.ts', 'await this.checkFence(); // after the flush', '']],
  },
  'volume-fence-before-deletion': {
    sharedVolume: true,
    schedule: 'takeover-after-first-unlink',
    edits: [['storage/volume/epoch-directory.ts', 'await this.checkFence(); // before each deletion', '']],
  },
  'volume-manifest-before-deletion': {
    sharedVolume: true,
    schedule: 'takeover-after-first-unlink',
    edits: [['storage/volume/epoch-directory.ts', 'await this.sync(); // before any deletion', '']],
  },
  'volume-revocation': {
    sharedVolume: true,
    workload: 'producers',
    faults: ['pause-at-file-operation'],
    edits: [['storage/volume/inheritance.ts', 'await revokeFence(opener, directory, previousEpoch);', '']],
  },
  'volume-revocation-comes-first': {
    sharedVolume: true,
    schedule: 'write-before-revocation',
    edits: [
      ['storage/volume/inheritance.ts', 'await revokeFence(opener, directory, previousEpoch);', ''],
      [
        'storage/volume/inheritance.ts',
        'return inheritanceOf(',
        'await revokeFence(opener, directory, previousEpoch); return inheritanceOf(',
      ],
    ],
  },
  'volume-valid-lengths': {
    sharedVolume: true,
    schedule: 'late-write',
    edits: [['storage/volume/inheritance.ts', 'stored.bytes = Math.min(stored.bytes ?? size, size);', '']],
  },
  'volume-activation-before-serving': {
    sharedVolume: true,
    workload: 'producers',
    faults: ['pause-at-file-operation', 'pause-successor'],
    edits: [['src/cluster/volume/term.ts', 'await this.#storeActiveEpoch();', '']],
  },
  'volume-failed-flush-is-excluded': {
    sharedVolume: true,
    schedule: 'failed-flush',
    edits: [['storage/volume/epoch-directory.ts', 'this.#limit(stored, position);', '']],
  },
  'volume-barrier-checks-fence': {
    sharedVolume: true,
    schedule: 'barrier-after-takeover',
    edits: [['src/cluster/volume/leader.ts', 'this.#directory.checkFence()', 'Promise.resolve()']],
  },
  'volume-resignation': {
    sharedVolume: true,
    schedule: 'hung-volume',
    edits: [['src/cluster/volume/partition.ts', 'term.hasEnded && !this.#isResigning', 'false']],
  },
};
