// ListConfigResources (KIP-1142). Only brokers and topics are listed. Version 0 covers only client metrics.

import { authorizeCluster, defineApi } from '../api.ts';
import { RESOURCE_TYPES } from '../configs/resources.ts';
import { ERROR_CODES } from '../error-codes.ts';
import {
  ListConfigResourcesRequest,
  ListConfigResourcesResponse,
} from '../messages/list-config-resources.ts';

const RESOURCE_TYPES_VERSION_MIN = 1;
const ALL_RESOURCE_TYPES: readonly number[] = Object.values(RESOURCE_TYPES);

export const listConfigResources = defineApi({
  key: 74,
  name: 'ListConfigResources',
  min: 0,
  max: 1,
  request: ListConfigResourcesRequest,
  response: ListConfigResourcesResponse,
  handle(request, call): ListConfigResourcesResponse {
    const { cluster, topics } = call.kafka.hub;
    if (!authorizeCluster(call, 'describe-configs'))
      return { errorCode: ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED, configResources: [] };
    if (call.version < RESOURCE_TYPES_VERSION_MIN)
      return { errorCode: ERROR_CODES.NONE, configResources: [] };
    const resourceTypes = new Set(
      request.resourceTypes.length === 0 ? ALL_RESOURCE_TYPES : request.resourceTypes,
    );
    if ([...resourceTypes].some((type) => !ALL_RESOURCE_TYPES.includes(type)))
      return { errorCode: ERROR_CODES.UNSUPPORTED_VERSION, configResources: [] };
    const nodes = resourceTypes.has(RESOURCE_TYPES.broker) ? cluster.nodes() : [];
    const listedTopics = resourceTypes.has(RESOURCE_TYPES.topic) ? topics.list() : [];
    return {
      errorCode: ERROR_CODES.NONE,
      configResources: [
        ...nodes.map(({ nodeId }) => ({ resourceName: String(nodeId), resourceType: RESOURCE_TYPES.broker })),
        ...listedTopics.map(({ name }) => ({ resourceName: name, resourceType: RESOURCE_TYPES.topic })),
      ],
    };
  },
});
