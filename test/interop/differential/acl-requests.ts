// The requests that each user sends in the authorization comparison. None changes the outcome for another user.
import { fetchOf, offsetsOf, produceOf } from '../../protocols/kafka/kafka-requests.ts';
import { rawBatch, simpleRecord } from '../../protocols/kafka/records/raw-batch.ts';
import type { Request } from './program.ts';
import { consumer, heartbeat, join, joining, send, sync } from './requests.ts';

/** Each name exists as a topic, a group and a transactional ID. */
export const EXISTING = ['a', 'ab', 'b'];
export const MISSING = 'a-missing';

const timeoutMs = 10_000;
const TRANSACTIONAL = 0x10;
const records = [simpleRecord(0, null, Buffer.from('value'))];
/** An unknown producer, whose requests fail after authorization. */
const producer = { producerId: 999_999, producerEpoch: 0 };
export const partitions = [{ partitionIndex: 0, committedOffset: 0, committedMetadata: '' }];

export const aclFilter = (principalFilter: string | null) => ({
  ...{ resourceTypeFilter: 1, resourceNameFilter: null, patternTypeFilter: 1 },
  ...{ principalFilter, hostFilter: null, operation: 1, permissionType: 1 },
});

export function requestsOf(user: string): Request[] {
  return [
    ...[...EXISTING, MISSING].flatMap(topicRequests),
    ...EXISTING.flatMap(topicIdRequests),
    ...[...EXISTING, MISSING].flatMap(groupRequests),
    ...[...EXISTING, MISSING].flatMap(transactionRequests),
    ...clusterRequests(),
    consumer(`a-${user}`, 'member', joining('b')),
    send('consumerGroupDescribe', 1, { groupIds: ['a-consumers'], includeAuthorizedOperations: true }),
    send('initProducerId', 4, { transactionalId: `a-${user}`, transactionTimeoutMs: timeoutMs }),
    send('deleteGroups', 2, { groupsNames: [MISSING] }),
    send('deleteTopics', 5, { topicNames: [MISSING], timeoutMs }),
    send('deleteTopics', 6, { topics: [{ topicId: `$id:a-${user}` }], timeoutMs }),
    send('metadata', 12, { topics: [{ name: `ab-${user}` }], allowAutoTopicCreation: true }),
  ];
}

function configRequests(resourceType: number, resourceName: string): Request[] {
  const change = { resources: [{ resourceType, resourceName, configs: [] }], validateOnly: true };
  return [
    send('describeConfigs', 4, { resources: [{ resourceType, resourceName, configurationKeys: ['none'] }] }),
    send('alterConfigs', 2, change),
    send('incrementalAlterConfigs', 1, change),
  ];
}

function topicRequests(name: string): Request[] {
  const dryRun = { timeoutMs, validateOnly: true };
  return [
    send('metadata', 12, {
      topics: [{ name }],
      allowAutoTopicCreation: false,
      includeTopicAuthorizedOperations: true,
    }),
    send('describeTopicPartitions', 0, { topics: [{ name }] }),
    send('produce', 9, produceOf(name, rawBatch(records))),
    send('fetch', 12, fetchOf(name, 0)),
    send('listOffsets', 7, offsetsOf(name, -1)),
    send('offsetForLeaderEpoch', 4, {
      topics: [{ topic: name, partitions: [{ partition: 0, leaderEpoch: 0 }] }],
    }),
    send('describeProducers', 0, { topics: [{ name, partitionIndexes: [0] }] }),
    send('deleteRecords', 2, {
      topics: [{ name, partitions: [{ partitionIndex: 0, offset: 999_999 }] }],
      timeoutMs,
    }),
    send('createTopics', 7, {
      topics: [{ name, numPartitions: 1, replicationFactor: 1, assignments: [], configs: [] }],
      ...dryRun,
    }),
    send('createPartitions', 3, { topics: [{ name, count: 2, assignments: null }], ...dryRun }),
    ...configRequests(2, name),
  ];
}

function topicIdRequests(name: string): Request[] {
  const topicId = `$id:${name}`;
  const fetch = fetchOf(name, 0);
  return [
    send('metadata', 12, { topics: [{ topicId, name: null }], allowAutoTopicCreation: false }),
    send('produce', 13, {
      acks: 1,
      timeoutMs,
      topicData: [{ topicId, partitionData: [{ index: 0, records: rawBatch(records) }] }],
    }),
    send('fetch', 16, { ...fetch, topics: [{ ...fetch.topics[0], topicId }] }),
  ];
}

function groupRequests(groupId: string): Request[] {
  const member = { groupId, memberId: 'unknown', generationId: 1 };
  const names = ['b', MISSING];
  const topics = names.map((name) => ({ name, partitionIndexes: [0] }));
  return [
    send('findCoordinator', 2, { keyType: 0, key: groupId }),
    send('findCoordinator', 4, { keyType: 0, coordinatorKeys: [groupId] }),
    join(9, member),
    sync(5, { ...member, protocolType: 'consumer', protocolName: 'range' }),
    heartbeat(4, member),
    send('leaveGroup', 2, member),
    send('describeGroups', 5, { groups: [groupId], includeAuthorizedOperations: true }),
    send('offsetCommit', 8, {
      ...member,
      generationIdOrMemberEpoch: 1,
      topics: names.map((name) => ({ name, partitions })),
    }),
    send('offsetFetch', 1, { groupId, topics }),
    send('offsetFetch', 7, { groupId, topics }),
    send('offsetFetch', 8, { groups: [{ groupId, topics: null }] }),
    send('offsetDelete', 0, { groupId, topics: [{ name: MISSING, partitions }] }),
    ...configRequests(32, groupId),
  ];
}

function transactionRequests(transactionalId: string): Request[] {
  const transaction = { transactionalId, ...producer };
  const batch = rawBatch(records, {
    attributes: TRANSACTIONAL,
    producerId: BigInt(producer.producerId),
    producerEpoch: 0,
    baseSequence: 0,
  });
  return [
    send('findCoordinator', 4, { keyType: 1, coordinatorKeys: [transactionalId] }),
    send('describeTransactions', 0, { transactionalIds: [transactionalId] }),
    send('produce', 9, { ...produceOf('b', batch), transactionalId }),
    send('addPartitionsToTxn', 3, {
      v3AndBelowTransactionalId: transactionalId,
      v3AndBelowProducerId: producer.producerId,
      v3AndBelowProducerEpoch: 0,
      v3AndBelowTopics: EXISTING.map((name) => ({ name, partitions: [0] })),
    }),
    send('addOffsetsToTxn', 3, { ...transaction, groupId: 'ab' }),
    send('txnOffsetCommit', 3, { ...transaction, groupId: 'ab', topics: [{ name: 'b', partitions }] }),
    send('endTxn', 3, { ...transaction, committed: false }),
  ];
}

function clusterRequests(): Request[] {
  const acl = {
    resourceType: 2,
    resourceName: 'a',
    resourcePatternType: 3,
    principal: 'User:nobody',
    host: '*',
    operation: 3,
    permissionType: 3,
  };
  const marker = {
    ...producer,
    transactionResult: false,
    coordinatorEpoch: 0,
    topics: [{ name: MISSING, partitionIndexes: [0] }],
  };
  return [
    send('metadata', 10, { topics: null, includeClusterAuthorizedOperations: true }),
    send('describeTopicPartitions', 0, { topics: [] }),
    send('describeCluster', 1, { includeClusterAuthorizedOperations: true }),
    send('listGroups', 3, {}),
    send('listTransactions', 0, { stateFilters: [], producerIdFilters: [] }),
    send('listConfigResources', 1, { resourceTypes: [2] }),
    send('initProducerId', 4, { transactionalId: null, transactionTimeoutMs: timeoutMs }),
    send('addPartitionsToTxn', 4, {
      transactions: [{ transactionalId: 'a', ...producer, topics: [{ name: 'b', partitions: [0] }] }],
    }),
    send('writeTxnMarkers', 1, { markers: [marker] }),
    send('describeLogDirs', 4, { topics: [{ topic: 'a', partitions: [0] }] }),
    send('electLeaders', 2, { electionType: 0, topicPartitions: [{ topic: 'a', partitions: [0] }] }),
    send('alterPartitionReassignments', 0, { topics: [{ name: 'a', partitions }] }),
    send('listPartitionReassignments', 0, {}),
    send('createAcls', 3, { creations: [acl] }),
    send('describeAcls', 3, aclFilter('User:unknown')),
    send('deleteAcls', 3, { filters: [aclFilter('User:unknown')] }),
    send('describeUserScramCredentials', 0, { users: [{ name: 'unknown' }] }),
    send('alterUserScramCredentials', 0, { deletions: [{ name: 'unknown', mechanism: 1 }], upsertions: [] }),
    send('describeClientQuotas', 1, { components: [], strict: false }),
    send('alterClientQuotas', 1, {
      entries: [{ entity: [{ entityType: 'user', entityName: 'unknown' }], ops: [] }],
      validateOnly: true,
    }),
    ...configRequests(4, '1'),
  ];
}
