// The elections that an operator can request.
import type { Election, PartitionName, Peers } from '../../../protocols/port/index.ts';
import type { HubTopics } from '../../hub/topics/topics.ts';
import {
  electIfNeeded,
  electPreferred,
  withLeader,
  withLostTail,
  withSoleCandidate,
} from '../controller/election.ts';
import { divergedReplicas, longestLog, type PartitionRecord } from '../metadata/records.ts';
import { hasLiveLeader, type MetadataView } from '../metadata/view.ts';
import { nameOf, type PartitionDecision, refuse } from './changes.ts';

const LOG_END_METHOD = 'replica.log-end';
const LOG_END_TIMEOUT_MS = 5000;

type LogEndRequest = { readonly topicId: string; readonly partition: number };
type LogEndReply = {
  readonly lastEpoch: number;
  readonly logEndOffset: number;
  /** The highest end that the node has heard of. */
  readonly seenOffset: number;
} | null;

export function serveLogEnds(peers: Peers, topics: HubTopics): void {
  peers.handle<LogEndRequest, LogEndReply>(LOG_END_METHOD, ({ topicId, partition }) => {
    const { log, logEndOffset: seenOffset = 0 } = topics.getById(topicId)?.partitions[partition] ?? {};
    if (log?.replica === undefined || log.failed !== undefined) return null;
    return { lastEpoch: log.replica.lastEpoch, logEndOffset: log.logEndOffset, seenOffset };
  });
}

export function decidePreferred(
  view: MetadataView,
  { topic, partition }: PartitionName,
  record: PartitionRecord,
): PartitionDecision<Election> {
  const name = nameOf({ topic, partition });
  const leader = record.preferredLeader ?? record.replicas[0]!;
  const elected = electPreferred(record, view);
  if (elected !== record) return { record: elected, result: { topic, partition, leader } };
  if (record.leader === leader && hasLiveLeader(view, record))
    return refuse('not-needed', `node ${leader} already leads ${name}`);
  return refuse(
    'no-candidate',
    `node ${leader}, the preferred leader of ${name}, is down, draining, impaired or out of sync`,
  );
}

export async function decideUnclean(
  view: MetadataView,
  peers: Peers,
  { topic, partition }: PartitionName,
  record: PartitionRecord,
): Promise<PartitionDecision<Election>> {
  const name = nameOf({ topic, partition });
  const diverged = divergedReplicas(record);
  const keepsLeader = diverged.length > 0 && hasLiveLeader(view, record);
  if (view.isSharedVolume || (!keepsLeader && hasLiveLeader(view, electIfNeeded(record, view))))
    return refuse('not-needed', `${name} needs no recovery: a live node has all its committed records`);
  const request = { topicId: view.topics.get(topic)!.value.topicId, partition };
  const nodeIds = keepsLeader ? [record.leader] : record.replicas.filter((nodeId) => view.live.has(nodeId));
  const answers = await Promise.all(
    nodeIds.map((nodeId) =>
      peers.request<LogEndRequest, LogEndReply>(nodeId, LOG_END_METHOD, request, LOG_END_TIMEOUT_MS),
    ),
  );
  const logs = [];
  for (const [index, answer] of answers.entries()) {
    const nodeId = nodeIds[index]!;
    if (answer.failed !== undefined)
      return refuse(
        'no-candidate',
        `node ${nodeId} may have the longest log of ${name}, but did not answer; try again, or stop it`,
      );
    if (answer.reply !== null) logs.push({ nodeId, ...answer.reply });
  }
  // The leader that a diverged replica refused can have a higher epoch, but lacks committed records.
  const winner = longestLog(logs.filter(({ nodeId }) => diverged.includes(nodeId))) ?? longestLog(logs);
  if (winner === undefined)
    return refuse(
      'no-candidate',
      `no replica of ${name} is usable; start one of its nodes (${record.replicas.join(', ')}), with an empty data directory if its disk is lost`,
    );
  const knownEndOffset = Math.max(
    ...logs.map(({ logEndOffset, seenOffset }) => Math.max(logEndOffset, seenOffset)),
  );
  const accepted = keepsLeader
    ? { ...record, acceptedLoss: [...new Set([...(record.acceptedLoss ?? []), ...diverged])] }
    : withLostTail(withSoleCandidate(record, winner.nodeId), winner.logEndOffset, knownEndOffset);
  return {
    record: withLeader(accepted, winner.nodeId, view),
    result: { topic, partition, leader: winner.nodeId, logEnd: winner.logEndOffset },
  };
}
