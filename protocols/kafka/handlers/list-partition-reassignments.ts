// ListPartitionReassignments (KIP-455). A single node never has a reassignment in progress.

import { authorizeCluster, defineApi } from '../api.ts';
import { ERROR_CODES } from '../error-codes.ts';
import {
  ListPartitionReassignmentsRequest,
  ListPartitionReassignmentsResponse,
} from '../messages/list-partition-reassignments.ts';

export const listPartitionReassignments = defineApi({
  key: 46,
  name: 'ListPartitionReassignments',
  min: 0,
  max: 0,
  request: ListPartitionReassignmentsRequest,
  response: ListPartitionReassignmentsResponse,
  handle(_request, call): ListPartitionReassignmentsResponse {
    if (authorizeCluster(call, 'describe')) return { errorCode: ERROR_CODES.NONE, topics: [] };
    const errorMessage = 'Cluster authorization failed.';
    return { errorCode: ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED, errorMessage, topics: [] };
  },
});
