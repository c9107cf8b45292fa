// The requests that a coordinator serves for one of its queues.

import type {
  FilterMember,
  Partition,
  PeerIdentity,
  QueueAssignment,
  QueueDismissal,
  QueueError,
} from '../../../protocols/port/index.ts';
import { authorizeSettings } from './dead-letter-access.ts';
import type { Dispatcher } from './dispatcher.ts';
import { queueError, UNAVAILABLE, unknownQueue } from './errors.ts';
import { FILTER_BYTES_MAX, TOPICS_MAX } from './limits.ts';
import { memberBytes } from './membership.ts';
import type { Methods, Reply, Request, WorkerIdentity } from './messages.ts';
import type { Queue } from './queue.ts';
import { redrive } from './redrive.ts';
import { changeOverrides, describeSettings } from './settings.ts';
import { partitionKey } from './state-records.ts';
import { describe, listFailed, listGivenUp } from './views.ts';
import type { Worker } from './workers.ts';

export interface Call {
  readonly dispatcher: Dispatcher;
  readonly queue: Queue;
  /** The calling node; undefined on a single node. */
  readonly from: PeerIdentity | undefined;
  /** Runs after the queue's earlier exclusive work. */
  exclusive<Result>(work: () => Promise<Result>): Promise<Result>;
  isConsumerGroup(): Promise<boolean>;
}

type Operations = { [Name in keyof Methods]: (call: Call, request: Request<Name>) => Promise<Reply<Name>> };

export const OPERATIONS: Operations = {
  async heartbeat(call, request) {
    const { queue } = call;
    if ((request.topics?.length ?? 0) > TOPICS_MAX)
      return queueError('invalid', `A member can subscribe to at most ${TOPICS_MAX} topics.`);
    const refusal = request.memberEpoch === 0 ? await create(call) : checkExists(queue);
    if (refusal !== undefined) return refusal;
    const known = queue.membership.members.get(request.memberId);
    const addedBytes = request.memberEpoch < 0 ? 0 : memberBytes(request) - (known ? memberBytes(known) : 0);
    if (addedBytes > 0 && !queue.takeMemberBytes(addedBytes))
      return queueError('member-limit', 'The limit on the memory of queue members has been reached.');
    const assign = (names: readonly string[]): QueueAssignment[] =>
      names
        .flatMap((name) => queue.hub.topics.get(name) ?? [])
        .map(({ name, topicId, partitions }) => ({
          topic: name,
          topicId,
          partitionCount: partitions.length,
        }));
    return queue.membership.heartbeat(request, assign, queue.settings, queue.hub.clock.monotonic());
  },

  async acquire(call, request) {
    const { member } = request.worker;
    const missing = typeof member === 'string' ? checkExists(call.queue) : undefined;
    const worker = missing ?? hear(call, request.worker);
    if ('error' in worker) return worker;
    return worker.once('acquire', request.sequence, async () => {
      worker.latestGrants = { sequence: request.sequence, grants: [] };
      const isJoining = typeof member !== 'string' && !worker.hasJoined;
      const refusal = isJoining ? await call.exclusive(() => join(call, worker, member)) : undefined;
      return refusal ?? call.dispatcher.acquire(worker, request);
    });
  },

  async acknowledge(call, { worker: identity, sequence, partitions, mode }) {
    const worker = checkExists(call.queue) ?? hear(call, identity);
    if ('error' in worker) return worker;
    return worker.once('settle', sequence, () => call.dispatcher.acknowledge(worker, partitions, mode));
  },

  async release(call, { worker: identity, sequence, partitions, abandoned }) {
    const worker = hear(call, identity);
    if ('error' in worker) return {};
    await worker.once('settle', sequence, async () => {
      const { latestGrants } = worker;
      if (latestGrants.sequence === abandoned) call.dispatcher.giveBack(worker, latestGrants.grants);
      call.dispatcher.release(worker, partitions);
    });
    return (await call.queue.flush()) ?? {};
  },

  exists: async ({ queue }) => checkExists(queue) ?? {},

  async describe({ queue, dispatcher }, { givenUp, deadLetters, failures }) {
    const deadLetterPage = deadLetters && (await dispatcher.waitingLetters.list(deadLetters));
    if (typeof deadLetterPage === 'string') return queueError('unavailable', deadLetterPage);
    if (queue.state === 'created') await refresh(dispatcher, true);
    if (!(await queue.storage.confirm())) return UNAVAILABLE;
    return (
      checkExists(queue) ?? {
        ...describe(dispatcher),
        ...(givenUp && { givenUpRecords: listGivenUp(queue, givenUp) }),
        ...(deadLetterPage && { deadLetterPage }),
        ...(failures && {
          failedRecords: listFailed(dispatcher),
          deadLetterRange: dispatcher.waitingLetters.range,
        }),
      }
    );
  },

  settings: async ({ queue }) => ({ settings: describeSettings(queue.definition.settings) }),

  async configure({ queue, dispatcher }, request) {
    const changed = changeOverrides(queue.definition.settings, request);
    if ('error' in changed) return changed;
    const authorized = authorizeSettings(queue, changed.overrides, request);
    if ('error' in authorized) return authorized;
    if (request.validateOnly) return {};
    queue.define({ settings: changed.overrides, ...authorized });
    dispatcher.uncover();
    return (await queue.flush()) ?? {};
  },

  reset: (call, { offsets }) =>
    call.exclusive(async () => {
      const { queue } = call;
      const starts = new Map<Partition, number>();
      for (const { topicId, partition, offset } of offsets) {
        const log = queue.hub.topics.getById(topicId)?.partitions[partition];
        if (log === undefined) return queueError('unknown-topic', 'The topic or partition does not exist.');
        starts.set(log, offset);
      }
      const refusal = (await create(call)) ?? checkEmpty(queue) ?? queue.start(starts, 'replaced');
      return refusal ?? (await queue.flush()) ?? {};
    }),

  forget: ({ queue, dispatcher, exclusive }, { topicIds }) =>
    exclusive(async () => {
      const refusal = checkExists(queue) ?? checkEmpty(queue);
      if (refusal !== undefined) return refusal;
      const requested = new Set(topicIds);
      const removed = [...queue.partitions.values()].filter(({ id }) => requested.has(id.topicId));
      for (const partition of removed) queue.remove(partition);
      dispatcher.uncover();
      return (await queue.flush()) ?? { topicIds: [...new Set(removed.map(({ id }) => id.topicId))] };
    }),

  delete: ({ queue, dispatcher, exclusive }, { keepsSettings }) =>
    exclusive(async () => {
      const refusal =
        (keepsSettings || queue.state === 'void' ? checkExists(queue) : undefined) ?? checkEmpty(queue);
      if (refusal !== undefined) return refusal;
      for (const partition of queue.partitions.values()) queue.remove(partition);
      const settings = keepsSettings ? queue.definition.settings : {};
      // A queue that is created again must not send back the same dead letters. Deleting it twice forgets them too.
      const { redriven, picked } = queue.state === 'created' ? queue.definition : {};
      queue.define({ exists: false, filter: undefined, redriven, picked, settings });
      dispatcher.uncover();
      return (await queue.flush()) ?? {};
    }),

  redrive: ({ queue, exclusive }, { countMax, only }) =>
    exclusive(async () => checkExists(queue) ?? redrive(queue, countMax, only)),

  dismiss: ({ queue, dispatcher, exclusive }, { only }) =>
    exclusive(async () => {
      const letters = only?.deadLetters ? await dispatcher.waitingLetters.dismiss(only.deadLetters) : 0;
      if (typeof letters === 'string') return queueError('unavailable', letters);
      const count = letters + dismissRecords(queue, only);
      return checkExists(queue) ?? (await queue.flush()) ?? { count };
    }),
};

/** Returns the number of given-up and lost records that it forgot. */
function dismissRecords(queue: Queue, only: QueueDismissal | undefined): number {
  let count = 0;
  let lostLeft = only?.lost ?? Number.POSITIVE_INFINITY;
  for (const partition of queue.partitions.values()) {
    const {
      log,
      deliveries: { givenUp },
    } = partition;
    const { size } = givenUp;
    if (only === undefined) givenUp.clear();
    for (const record of only?.records ?? [])
      if (record.partition === log?.partition && record.topic === log.topic) givenUp.delete(record.offset);
    const lost = Math.min(lostLeft, partition.lostCount);
    partition.lostCount -= lost;
    lostLeft -= lost;
    count += lost + size - givenUp.size;
    if (lost > 0 || givenUp.size < size) queue.markChanged(partition);
  }
  return count;
}

/** Updates the figures that need a read of the log. */
export async function refresh(dispatcher: Dispatcher, needsLatestOffsets: boolean): Promise<void> {
  const { hub, partitions } = dispatcher.queue;
  dispatcher.cover();
  const dataPlane = needsLatestOffsets ? hub.cluster.multiNode?.dataPlane : undefined;
  const topics = new Set([...partitions.values()].flatMap(({ log }) => log?.topic ?? []));
  await Promise.all([...topics].map((topic) => dataPlane?.refreshOffsets(topic)));
  for (const partition of [...partitions.values()]) {
    const { log } = partition;
    if (log !== undefined && hub.cluster.leaderOf(log.topic, log.partition) >= 0) await partition.refresh();
  }
  await dispatcher.waitingLetters.refresh();
}

function checkExists({ name, state }: Queue): QueueError | undefined {
  return state === 'created' ? undefined : unknownQueue(name);
}

function checkEmpty({ name, hasMembers }: Queue): QueueError | undefined {
  return hasMembers ? queueError('not-empty', `Queue "${name}" has members. Stop them first.`) : undefined;
}

function hear({ queue, from }: Call, identity: WorkerIdentity): Worker | QueueError {
  return queue.workers.hear(identity, from, queue.hub.clock.monotonic(), (bytes) =>
    queue.takeMemberBytes(bytes),
  );
}

async function checkName({ queue, isConsumerGroup }: Call): Promise<QueueError | undefined> {
  if (queue.state === 'created' || !(await isConsumerGroup())) return undefined;
  return queueError('consumer-group', `Group "${queue.name}" is a consumer group. Choose another name.`);
}

async function create(call: Call): Promise<QueueError | undefined> {
  const refusal = await checkName(call);
  if (refusal !== undefined || call.queue.state === 'created') return refusal;
  call.queue.define({ exists: true });
  return call.queue.flush();
}

/** The first filter member sets the queue's filter, and the start offsets in the topics that exist. */
async function join(call: Call, worker: Worker, { filter }: FilterMember): Promise<QueueError | undefined> {
  const { queue, dispatcher } = call;
  if (Buffer.byteLength(filter) > FILTER_BYTES_MAX)
    return queueError('invalid', `A queue's filter can have at most ${FILTER_BYTES_MAX} bytes.`);
  const current = queue.definition.filter;
  if (current !== undefined && current !== filter)
    return queueError(
      'filter-conflict',
      `Queue "${queue.name}" has the filter "${current}". Use that, or delete the queue.`,
    );
  if (current === undefined) {
    const refusal = await checkName(call);
    if (refusal !== undefined) return refusal;
    const logs = (await queue.hub.cluster.sync()) ? dispatcher.logsMatching(filter) : undefined;
    if (logs === undefined) return UNAVAILABLE;
    // Ignored copies get a start too, or following them later would deliver those that precede the queue.
    const mapped = new Set(logs);
    const allLogs = [...new Set([...logs, ...dispatcher.redirectStarts(filter, true).keys()])];
    const starts = await queue.findStarts(allLogs);
    if (allLogs.some((log) => !starts.has(log) && !queue.partitions.has(partitionKey(log)) && !log.deleted))
      return queueError('unavailable', "A partition of the queue's topics is offline. Try again.");
    const limit = queue.start(new Map([...starts].filter(([log]) => mapped.has(log))), 'kept');
    if (limit !== undefined) return limit;
    // The dispatcher retries and reports a refusal.
    queue.startRedirected(new Map([...starts].filter(([log]) => !mapped.has(log))));
    queue.define({ exists: true, filter });
    if (filter === '#') queue.hub.log.warn('queue-matches-all-topics', { queue: queue.name });
  }
  const failure = await queue.flush();
  worker.hasJoined = failure === undefined;
  return failure;
}
