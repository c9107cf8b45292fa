// DescribeCluster. Controller endpoints are not supported (KIP-919), and only live brokers are listed (KIP-1073).

import { defineApi } from '../api.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { DescribeClusterRequest, DescribeClusterResponse } from '../messages/describe-cluster.ts';
import { clusterOperations, OPERATIONS_UNKNOWN } from '../requests/authorized-operations.ts';
import { brokers, controllerId } from '../requests/nodes.ts';

const BROKER_ENDPOINT_TYPE = 1;
const CONTROLLER_ENDPOINT_TYPE = 2;

export const describeCluster = defineApi({
  key: 60,
  name: 'DescribeCluster',
  min: 0,
  max: 2,
  request: DescribeClusterRequest,
  response: DescribeClusterResponse,
  handle(request, call): DescribeClusterResponse {
    const { cluster } = call.kafka.hub;
    const { endpointType, includeClusterAuthorizedOperations } = request;
    if (endpointType !== BROKER_ENDPOINT_TYPE) {
      const errorCode =
        endpointType === CONTROLLER_ENDPOINT_TYPE
          ? ERROR_CODES.MISMATCHED_ENDPOINT_TYPE
          : ERROR_CODES.UNSUPPORTED_ENDPOINT_TYPE;
      const errorMessage = `Unsupported endpoint type ${endpointType}. This is a broker endpoint.`;
      return { errorCode, errorMessage, clusterId: '', brokers: [] };
    }
    return {
      errorCode: ERROR_CODES.NONE,
      clusterId: cluster.clusterId,
      controllerId: controllerId(call),
      brokers: brokers(call).map(({ nodeId, host, port, rack }) => ({ brokerId: nodeId, host, port, rack })),
      clusterAuthorizedOperations: includeClusterAuthorizedOperations
        ? clusterOperations(call)
        : OPERATIONS_UNKNOWN,
    };
  },
});
