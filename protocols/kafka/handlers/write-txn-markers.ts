// WriteTxnMarkers, used by `kafka-transactions` to abort a hanging transaction (KIP-664). It
// requires Alter or ClusterAction on the cluster. It also requires Write on the topic if the topic is internal, or if
// the cluster permission comes from a role instead of an ACL rule. Markers with a stale coordinator or producer epoch
// are always rejected.

import type { TransactionEnd } from '../../port/index.ts';
import { allowsCluster, authorize, authorizeCluster, type Call, defineApi, hasClusterRule } from '../api.ts';
import { APPEND_ERROR_CODES, ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { WriteTxnMarkersRequest, WriteTxnMarkersResponse } from '../messages/write-txn-markers.ts';
import { auditPartitions } from '../security/audit.ts';

type Marker = WriteTxnMarkersRequest['markers'][number];
type MarkerResult = WriteTxnMarkersResponse['markers'][number];

export const writeTxnMarkers = defineApi({
  key: 27,
  name: 'WriteTxnMarkers',
  min: 1,
  max: 1,
  request: WriteTxnMarkersRequest,
  response: WriteTxnMarkersResponse,
  audit(_request, { markers }, call) {
    for (const { producerId, topics } of markers)
      for (const { name: topic, partitions } of topics)
        auditPartitions(
          call,
          'markers-written',
          partitions,
          { topic, producerId },
          (result) => result.partitionIndex,
        );
  },
  async handle(request, call): Promise<WriteTxnMarkersResponse> {
    const isAllowed = allowsCluster(call, 'alter') || authorizeCluster(call, 'cluster-action');
    const markers: MarkerResult[] = [];
    // Sequential, because two markers may belong to the same producer.
    for (const marker of request.markers) markers.push(await writeMarker(call, marker, isAllowed));
    return { markers };
  },
});

async function writeMarker(call: Call, marker: Marker, isAllowed: boolean): Promise<MarkerResult> {
  const topics = marker.topics.map(async ({ name, partitionIndexes }) => ({
    name,
    partitions: await Promise.all(
      partitionIndexes.map(async (partitionIndex) => ({
        partitionIndex,
        errorCode: isAllowed
          ? await writeToPartition(call, marker, name, partitionIndex)
          : ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED,
      })),
    ),
  }));
  return { producerId: marker.producerId, topics: await Promise.all(topics) };
}

async function writeToPartition(
  call: Call,
  marker: Marker,
  topic: string,
  index: number,
): Promise<ErrorCode> {
  const { hub, transactions } = call.kafka;
  const { producerId, producerEpoch, coordinatorEpoch } = marker;
  const isReserved = hub.cluster.multiNode?.dataPlane.isReservedProducerId(producerId);
  if (producerId < 0 || producerEpoch < 0 || isReserved) return ERROR_CODES.INVALID_REQUEST;
  const outcome = marker.transactionResult ? 'commit' : 'abort';
  const end: TransactionEnd = { producerId, producerEpoch, outcome, coordinatorEpoch };
  if (!mayWrite(call, topic)) return ERROR_CODES.TOPIC_AUTHORIZATION_FAILED;
  const partition = hub.topics.partition(topic, index);
  if (partition === undefined) return ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION;
  const result = await transactions.router.append(partition, end);
  return typeof result === 'string' ? APPEND_ERROR_CODES[result] : result;
}

function mayWrite(call: Call, topic: string): boolean {
  const isInternal = call.kafka.hub.topics.get(topic)?.internal === true;
  if (!isInternal && (hasClusterRule(call, 'alter') || hasClusterRule(call, 'cluster-action'))) return true;
  return authorize(call, 'write', 'topic', topic);
}
