// All message schemas by name, for matching with the golden vectors.

import {
  AddOffsetsToTxnRequest,
  AddOffsetsToTxnResponse,
} from '../../../../protocols/kafka/messages/add-offsets-to-txn.ts';
import {
  AddPartitionsToTxnRequest,
  AddPartitionsToTxnResponse,
} from '../../../../protocols/kafka/messages/add-partitions-to-txn.ts';
import {
  AlterClientQuotasRequest,
  AlterClientQuotasResponse,
} from '../../../../protocols/kafka/messages/alter-client-quotas.ts';
import {
  AlterConfigsRequest,
  AlterConfigsResponse,
} from '../../../../protocols/kafka/messages/alter-configs.ts';
import {
  AlterPartitionReassignmentsRequest,
  AlterPartitionReassignmentsResponse,
} from '../../../../protocols/kafka/messages/alter-partition-reassignments.ts';
import {
  AlterReplicaLogDirsRequest,
  AlterReplicaLogDirsResponse,
} from '../../../../protocols/kafka/messages/alter-replica-log-dirs.ts';

import {
  AlterShareGroupOffsetsRequest,
  AlterShareGroupOffsetsResponse,
} from '../../../../protocols/kafka/messages/alter-share-group-offsets.ts';

import {
  AlterUserScramCredentialsRequest,
  AlterUserScramCredentialsResponse,
} from '../../../../protocols/kafka/messages/alter-user-scram-credentials.ts';
import {
  ApiVersionsRequest,
  ApiVersionsResponse,
} from '../../../../protocols/kafka/messages/api-versions.ts';
import {
  ConsumerGroupDescribeRequest,
  ConsumerGroupDescribeResponse,
} from '../../../../protocols/kafka/messages/consumer-group-describe.ts';
import {
  ConsumerGroupHeartbeatRequest,
  ConsumerGroupHeartbeatResponse,
} from '../../../../protocols/kafka/messages/consumer-group-heartbeat.ts';
import { CreateAclsRequest, CreateAclsResponse } from '../../../../protocols/kafka/messages/create-acls.ts';
import {
  CreatePartitionsRequest,
  CreatePartitionsResponse,
} from '../../../../protocols/kafka/messages/create-partitions.ts';
import {
  CreateTopicsRequest,
  CreateTopicsResponse,
} from '../../../../protocols/kafka/messages/create-topics.ts';
import { DeleteAclsRequest, DeleteAclsResponse } from '../../../../protocols/kafka/messages/delete-acls.ts';
import {
  DeleteGroupsRequest,
  DeleteGroupsResponse,
} from '../../../../protocols/kafka/messages/delete-groups.ts';
import {
  DeleteRecordsRequest,
  DeleteRecordsResponse,
} from '../../../../protocols/kafka/messages/delete-records.ts';
import {
  DeleteShareGroupOffsetsRequest,
  DeleteShareGroupOffsetsResponse,
} from '../../../../protocols/kafka/messages/delete-share-group-offsets.ts';
import {
  DeleteTopicsRequest,
  DeleteTopicsResponse,
} from '../../../../protocols/kafka/messages/delete-topics.ts';
import {
  DescribeAclsRequest,
  DescribeAclsResponse,
} from '../../../../protocols/kafka/messages/describe-acls.ts';
import {
  DescribeClientQuotasRequest,
  DescribeClientQuotasResponse,
} from '../../../../protocols/kafka/messages/describe-client-quotas.ts';
import {
  DescribeClusterRequest,
  DescribeClusterResponse,
} from '../../../../protocols/kafka/messages/describe-cluster.ts';
import {
  DescribeConfigsRequest,
  DescribeConfigsResponse,
} from '../../../../protocols/kafka/messages/describe-configs.ts';
import {
  DescribeGroupsRequest,
  DescribeGroupsResponse,
} from '../../../../protocols/kafka/messages/describe-groups.ts';
import {
  DescribeLogDirsRequest,
  DescribeLogDirsResponse,
} from '../../../../protocols/kafka/messages/describe-log-dirs.ts';
import {
  DescribeProducersRequest,
  DescribeProducersResponse,
} from '../../../../protocols/kafka/messages/describe-producers.ts';
import {
  DescribeShareGroupOffsetsRequest,
  DescribeShareGroupOffsetsResponse,
} from '../../../../protocols/kafka/messages/describe-share-group-offsets.ts';
import {
  DescribeTopicPartitionsRequest,
  DescribeTopicPartitionsResponse,
} from '../../../../protocols/kafka/messages/describe-topic-partitions.ts';
import {
  DescribeTransactionsRequest,
  DescribeTransactionsResponse,
} from '../../../../protocols/kafka/messages/describe-transactions.ts';
import {
  DescribeUserScramCredentialsRequest,
  DescribeUserScramCredentialsResponse,
} from '../../../../protocols/kafka/messages/describe-user-scram-credentials.ts';
import {
  ElectLeadersRequest,
  ElectLeadersResponse,
} from '../../../../protocols/kafka/messages/elect-leaders.ts';
import { EndTxnRequest, EndTxnResponse } from '../../../../protocols/kafka/messages/end-txn.ts';
import { FetchRequest, FetchResponse } from '../../../../protocols/kafka/messages/fetch.ts';
import {
  FindCoordinatorRequest,
  FindCoordinatorResponse,
} from '../../../../protocols/kafka/messages/find-coordinator.ts';
import { HeartbeatRequest, HeartbeatResponse } from '../../../../protocols/kafka/messages/heartbeat.ts';
import {
  IncrementalAlterConfigsRequest,
  IncrementalAlterConfigsResponse,
} from '../../../../protocols/kafka/messages/incremental-alter-configs.ts';
import {
  InitProducerIdRequest,
  InitProducerIdResponse,
} from '../../../../protocols/kafka/messages/init-producer-id.ts';
import { JoinGroupRequest, JoinGroupResponse } from '../../../../protocols/kafka/messages/join-group.ts';
import { LeaveGroupRequest, LeaveGroupResponse } from '../../../../protocols/kafka/messages/leave-group.ts';
import {
  ListConfigResourcesRequest,
  ListConfigResourcesResponse,
} from '../../../../protocols/kafka/messages/list-config-resources.ts';
import { ListGroupsRequest, ListGroupsResponse } from '../../../../protocols/kafka/messages/list-groups.ts';
import {
  ListOffsetsRequest,
  ListOffsetsResponse,
} from '../../../../protocols/kafka/messages/list-offsets.ts';
import {
  ListPartitionReassignmentsRequest,
  ListPartitionReassignmentsResponse,
} from '../../../../protocols/kafka/messages/list-partition-reassignments.ts';
import {
  ListTransactionsRequest,
  ListTransactionsResponse,
} from '../../../../protocols/kafka/messages/list-transactions.ts';
import { MetadataRequest, MetadataResponse } from '../../../../protocols/kafka/messages/metadata.ts';
import {
  OffsetCommitRequest,
  OffsetCommitResponse,
} from '../../../../protocols/kafka/messages/offset-commit.ts';
import {
  OffsetDeleteRequest,
  OffsetDeleteResponse,
} from '../../../../protocols/kafka/messages/offset-delete.ts';
import {
  OffsetFetchRequest,
  OffsetFetchResponse,
} from '../../../../protocols/kafka/messages/offset-fetch.ts';
import {
  OffsetForLeaderEpochRequest,
  OffsetForLeaderEpochResponse,
} from '../../../../protocols/kafka/messages/offset-for-leader-epoch.ts';
import { ProduceRequest, ProduceResponse } from '../../../../protocols/kafka/messages/produce.ts';
import {
  SaslAuthenticateRequest,
  SaslAuthenticateResponse,
} from '../../../../protocols/kafka/messages/sasl-authenticate.ts';
import {
  SaslHandshakeRequest,
  SaslHandshakeResponse,
} from '../../../../protocols/kafka/messages/sasl-handshake.ts';
import {
  ShareAcknowledgeRequest,
  ShareAcknowledgeResponse,
} from '../../../../protocols/kafka/messages/share-acknowledge.ts';
import { ShareFetchRequest, ShareFetchResponse } from '../../../../protocols/kafka/messages/share-fetch.ts';
import {
  ShareGroupDescribeRequest,
  ShareGroupDescribeResponse,
} from '../../../../protocols/kafka/messages/share-group-describe.ts';
import {
  ShareGroupHeartbeatRequest,
  ShareGroupHeartbeatResponse,
} from '../../../../protocols/kafka/messages/share-group-heartbeat.ts';
import { SyncGroupRequest, SyncGroupResponse } from '../../../../protocols/kafka/messages/sync-group.ts';
import {
  TxnOffsetCommitRequest,
  TxnOffsetCommitResponse,
} from '../../../../protocols/kafka/messages/txn-offset-commit.ts';
import {
  WriteTxnMarkersRequest,
  WriteTxnMarkersResponse,
} from '../../../../protocols/kafka/messages/write-txn-markers.ts';

export const ALL_MESSAGES = {
  AddOffsetsToTxnRequest,
  AddOffsetsToTxnResponse,
  AddPartitionsToTxnRequest,
  AddPartitionsToTxnResponse,
  AlterConfigsRequest,
  AlterConfigsResponse,
  AlterPartitionReassignmentsRequest,
  AlterPartitionReassignmentsResponse,
  AlterReplicaLogDirsRequest,
  AlterReplicaLogDirsResponse,
  AlterUserScramCredentialsRequest,
  AlterUserScramCredentialsResponse,
  ApiVersionsRequest,
  ApiVersionsResponse,
  ConsumerGroupDescribeRequest,
  ConsumerGroupDescribeResponse,
  ConsumerGroupHeartbeatRequest,
  ConsumerGroupHeartbeatResponse,
  CreateAclsRequest,
  CreateAclsResponse,
  CreatePartitionsRequest,
  CreatePartitionsResponse,
  CreateTopicsRequest,
  CreateTopicsResponse,
  DeleteAclsRequest,
  DeleteAclsResponse,
  DeleteGroupsRequest,
  DeleteGroupsResponse,
  DeleteRecordsRequest,
  DeleteRecordsResponse,
  DeleteTopicsRequest,
  DeleteTopicsResponse,
  DescribeAclsRequest,
  DescribeAclsResponse,
  DescribeClusterRequest,
  DescribeClusterResponse,
  DescribeConfigsRequest,
  DescribeConfigsResponse,
  DescribeGroupsRequest,
  DescribeGroupsResponse,
  DescribeLogDirsRequest,
  DescribeLogDirsResponse,
  DescribeProducersRequest,
  DescribeProducersResponse,
  DescribeTopicPartitionsRequest,
  DescribeTopicPartitionsResponse,
  DescribeTransactionsRequest,
  DescribeTransactionsResponse,
  DescribeUserScramCredentialsRequest,
  DescribeUserScramCredentialsResponse,
  ElectLeadersRequest,
  ElectLeadersResponse,
  EndTxnRequest,
  EndTxnResponse,
  FetchRequest,
  FetchResponse,
  FindCoordinatorRequest,
  FindCoordinatorResponse,
  HeartbeatRequest,
  HeartbeatResponse,
  IncrementalAlterConfigsRequest,
  IncrementalAlterConfigsResponse,
  InitProducerIdRequest,
  InitProducerIdResponse,
  JoinGroupRequest,
  JoinGroupResponse,
  LeaveGroupRequest,
  LeaveGroupResponse,
  ListConfigResourcesRequest,
  ListConfigResourcesResponse,
  ListGroupsRequest,
  ListGroupsResponse,
  ListOffsetsRequest,
  ListOffsetsResponse,
  ListPartitionReassignmentsRequest,
  ListPartitionReassignmentsResponse,
  ListTransactionsRequest,
  ListTransactionsResponse,
  MetadataRequest,
  MetadataResponse,
  OffsetCommitRequest,
  OffsetCommitResponse,
  OffsetDeleteRequest,
  OffsetDeleteResponse,
  DescribeClientQuotasRequest,
  DescribeClientQuotasResponse,
  AlterClientQuotasRequest,
  AlterClientQuotasResponse,
  OffsetFetchRequest,
  OffsetFetchResponse,
  OffsetForLeaderEpochRequest,
  OffsetForLeaderEpochResponse,
  ProduceRequest,
  ProduceResponse,
  SaslAuthenticateRequest,
  SaslAuthenticateResponse,
  SaslHandshakeRequest,
  SaslHandshakeResponse,
  ShareGroupHeartbeatRequest,
  ShareGroupHeartbeatResponse,
  ShareGroupDescribeRequest,
  ShareGroupDescribeResponse,
  ShareFetchRequest,
  ShareFetchResponse,
  ShareAcknowledgeRequest,
  ShareAcknowledgeResponse,
  DescribeShareGroupOffsetsRequest,
  DescribeShareGroupOffsetsResponse,
  AlterShareGroupOffsetsRequest,
  AlterShareGroupOffsetsResponse,
  DeleteShareGroupOffsetsRequest,
  DeleteShareGroupOffsetsResponse,
  SyncGroupRequest,
  SyncGroupResponse,
  TxnOffsetCommitRequest,
  TxnOffsetCommitResponse,
  WriteTxnMarkersRequest,
  WriteTxnMarkersResponse,
};
