// A queue as the admin interfaces and the metrics show it.

import type {
  FailedRecord,
  GivenUpQuery,
  GivenUpView,
  MetricSink,
  QueueMemberView,
  QueueSummary,
  QueueView,
} from '../../../protocols/port/index.ts';
import { recordOf } from './dead-letter-reads.ts';
import type { Dispatcher } from './dispatcher.ts';
import { FAILED_RECORDS_LISTED_MAX, PENDING_PER_LANE_MAX } from './limits.ts';
import type { Queue } from './queue.ts';
import { partitionKey } from './state-records.ts';

export function summarize(dispatcher: Dispatcher): QueueSummary {
  const { queue } = dispatcher;
  let backlog = 0;
  let inFlight = 0;
  let waiting = 0;
  let givenUp = 0;
  let lost = 0;
  let oldestTimestampMs: number | null = null;
  for (const partition of queue.partitions.values()) {
    const view = partition.view();
    backlog += view?.backlog ?? 0;
    inFlight += view?.inFlight ?? 0;
    if (view !== undefined) {
      waiting += partition.deliveries.waitingCount;
      givenUp += partition.deliveries.givenUp.size;
      lost += partition.lostCount;
    }
    const timestampMs = view?.oldestTimestampMs ?? null;
    if (timestampMs !== null) oldestTimestampMs = Math.min(timestampMs, oldestTimestampMs ?? timestampMs);
  }
  return {
    name: queue.name,
    filter: queue.definition.filter ?? null,
    backlog,
    inFlight,
    waiting,
    givenUp,
    lost,
    deadLetters: dispatcher.waitingLetters.count,
    countsSinceMs: queue.countsSinceMs,
    oldestTimestampMs,
    kafkaMembers: queue.membership.members.size,
    mqttMembers: queue.workers.filterMembers().length,
    deadLetterTopic: queue.settings.deadLetterTopic ?? null,
    counts: { ...queue.counts },
    problem: problemOf(dispatcher),
  };
}

function problemOf({ queue, deadLetters, coverageFailure }: Dispatcher): string | null {
  if (queue.writer.failure !== undefined) return `The state cannot be stored: ${queue.writer.failure}`;
  if (deadLetters.failure !== undefined) return `Dead letters cannot be written: ${deadLetters.failure}`;
  for (const { log, readFailure } of queue.partitions.values())
    if (log !== undefined && readFailure !== undefined)
      return `Partition ${log.topic}-${log.partition} cannot be read: ${readFailure}`;
  return coverageFailure ?? declinedProblem(queue) ?? waitingProblem(queue) ?? stalledProblem(queue) ?? null;
}

function waitingProblem({ partitions }: Queue): string | undefined {
  for (const { log, deliveries } of partitions.values())
    if (log !== undefined && deliveries.lanes.some(({ pending }) => pending.size >= PENDING_PER_LANE_MAX))
      return (
        `Partition ${log.topic}-${log.partition} has reached its limit of ${PENDING_PER_LANE_MAX} unfinished records, ` +
        'and delivers only retries. Check why the workers fail.'
      );
  return undefined;
}

function stalledProblem({ workers }: Queue): string | undefined {
  const [first, ...others] = workers.filterMembers().filter(({ isStalled }) => isStalled);
  if (first === undefined) return undefined;
  return (
    `MQTT member "${first.member.clientId}"${others.length > 0 ? ` (and ${others.length} more)` : ''} receives nothing, ` +
    'because its window is full and it has sent no PUBACK within the lock duration. ' +
    'Check the worker, or raise share.record.lock.duration.ms.'
  );
}

/** From `spanMax` on, declined records reduce the locks that are left for others; see `Lane.room`. */
function declinedProblem({ partitions, settings: { spanMax }, workers }: Queue): string | undefined {
  let members: string[] | undefined;
  for (const { log, deliveries } of partitions.values()) {
    if (log === undefined || deliveries.pendingCount < spanMax) continue;
    members ??= workers.filterMembers().map(({ id }) => id);
    const count = deliveries.countDeclined(members);
    if (count >= spanMax)
      return (
        `Partition ${log.topic}-${log.partition} has ${count} records that no MQTT member can receive, and delivers ` +
        `no new ones at ${2 * spanMax}. Check the members' read permissions and Maximum Packet Size, or add a Kafka member.`
      );
  }
  return undefined;
}

export function describe(dispatcher: Dispatcher): QueueView {
  const { membership, workers, partitions } = dispatcher.queue;
  const heldByWorker = new Map<string, number>();
  for (const { deliveries } of partitions.values()) deliveries.countHeld(heldByWorker);
  const heldByMember = new Map<string, number>();
  for (const { id, member } of workers.all.values())
    if (typeof member === 'string')
      heldByMember.set(member, (heldByMember.get(member) ?? 0) + (heldByWorker.get(id) ?? 0));
  const members: QueueMemberView[] = [
    ...[...membership.members.values()].map(({ previousEpoch: _, expiresAtMs: __, ...member }) => ({
      ...member,
      protocol: 'kafka' as const,
      inFlight: heldByMember.get(member.memberId) ?? 0,
    })),
    ...workers.filterMembers().map(({ id, member: { clientId, host } }) => ({
      memberId: id,
      protocol: 'mqtt' as const,
      clientId,
      host,
      rack: null,
      memberEpoch: membership.epoch,
      topics: [],
      assignment: [],
      inFlight: heldByWorker.get(id) ?? 0,
    })),
  ];
  const views = [...partitions.values()]
    .flatMap((partition) => partition.view() ?? [])
    .sort((a, b) => (a.topic === b.topic ? a.partition - b.partition : a.topic < b.topic ? -1 : 1));
  return { ...summarize(dispatcher), epoch: membership.epoch, members, partitions: views };
}

/** The unfinished records with the most failed attempts, and then the records of the first dead letters. */
export function listFailed({ queue, waitingLetters }: Dispatcher): FailedRecord[] {
  const failing: FailedRecord[] = [];
  for (const { log, deliveries } of queue.partitions.values()) {
    if (log === undefined) continue;
    for (const { pending } of deliveries.lanes)
      for (const { offset, deliveryCount, holder, cause } of pending.values()) {
        const attempts = holder === undefined ? deliveryCount : deliveryCount - 1;
        const state = cause ? 'dead-letter-pending' : holder === undefined ? 'waiting' : 'in-flight';
        if (attempts > 0)
          failing.push({ topic: log.topic, partition: log.partition, offset, attempts, state });
      }
  }
  failing.sort((left, right) => right.attempts - left.attempts);
  return [...failing.slice(0, FAILED_RECORDS_LISTED_MAX), ...waitingLetters.first.flatMap(recordOf)];
}

/** Ordered by partition and offset. */
export function listGivenUp({ partitions }: Queue, { after, countMax }: GivenUpQuery): GivenUpView[] {
  const afterKey = after === undefined ? '' : partitionKey(after);
  const views: GivenUpView[] = [];
  for (const key of [...partitions.keys()].sort()) {
    const { id, log, deliveries } = partitions.get(key)!;
    if (key < afterKey || log === undefined) continue;
    for (const record of deliveries.givenUp.list()) {
      if (key === afterKey && record.offset <= after!.offset) continue;
      if (views.push({ ...id, topic: log.topic, ...record }) === countMax) return views;
    }
  }
  return views;
}

export function collectQueue(summary: QueueSummary, nowMs: number, sink: MetricSink): void {
  const queue = summary.name;
  const labels = { queue };
  sink.add('queue_backlog_records', summary.backlog, labels);
  sink.add('queue_in_flight_records', summary.inFlight, labels);
  sink.add('queue_waiting_records', summary.waiting, labels);
  sink.add('queue_given_up_records', summary.givenUp, labels);
  sink.add('queue_dead_letters', summary.deadLetters, labels);
  sink.add('queue_lost_records', summary.lost, labels);
  sink.add(
    'queue_oldest_record_seconds',
    Math.max(0, nowMs - (summary.oldestTimestampMs ?? nowMs)) / 1000,
    labels,
  );
  sink.add('queue_members', summary.kafkaMembers, { queue, protocol: 'kafka' });
  sink.add('queue_members', summary.mqttMembers, { queue, protocol: 'mqtt' });
  sink.add('queue_failing', summary.problem === null ? 0 : 1, labels);
  for (const [outcome, count] of Object.entries(summary.counts))
    sink.add('queue_records_total', count, {
      queue,
      outcome: outcome === 'deadLettered' ? 'dead_lettered' : outcome,
    });
}
