// Logic shared by AlterConfigs and IncrementalAlterConfigs. Topic configs, share group configs and the reassignment
// throttle can be altered.

import { ownerOf } from '../../access/owners.ts';
import type { ClusterOperations, TopicConfigChange } from '../../port/index.ts';
import { checkRejectsSetting } from '../../writes/rejects-setting.ts';
import { authorize, authorizeCluster, type Call } from '../api.ts';
import { ERROR_CODES, type ErrorCode, TOPIC_ERROR_CODES } from '../error-codes.ts';
import { reportInternalError } from '../internal-errors.ts';
import {
  checkBrokerResource,
  checkTopicResource,
  queueResourceError,
  RESOURCE_TYPES,
  type ResourceError,
  THROTTLE_CONFIGS,
} from './resources.ts';

interface Resource {
  readonly resourceType: number;
  readonly resourceName: string;
  readonly configs: readonly { readonly name: string; readonly value: string | null }[];
}

export interface AlterResourceResult {
  readonly errorCode: ErrorCode;
  readonly errorMessage: string | null;
  readonly resourceType: number;
  readonly resourceName: string;
}

/** @param options.changesOf parses the changes requested for a resource */
export async function alterResources<R extends Resource>(
  call: Call,
  resources: readonly R[],
  options: {
    readonly changesOf: (resource: R) => readonly TopicConfigChange[] | ResourceError;
    /** Whether configs that the request omits are kept or reset to their defaults. */
    readonly others: 'kept' | 'reset';
    readonly validateOnly: boolean;
  },
): Promise<AlterResourceResult[]> {
  const counts = new Map<string, number>();
  for (const resource of resources)
    counts.set(resourceKey(resource), (counts.get(resourceKey(resource)) ?? 0) + 1);
  return Promise.all(
    resources.map(async (resource) => {
      const { resourceType, resourceName } = resource;
      const problem =
        (counts.get(resourceKey(resource)) ?? 0) > 1
          ? invalidRequestError('Each resource must appear at most once.')
          : await alterResource(call, resource, options);
      return {
        errorCode: problem?.code ?? ERROR_CODES.NONE,
        errorMessage: problem?.message ?? null,
        resourceType,
        resourceName,
      };
    }),
  );
}

function resourceKey({ resourceType, resourceName }: Resource): string {
  return `${resourceType}/${resourceName}`;
}

async function alterResource<R extends Resource>(
  call: Call,
  resource: R,
  options: Parameters<typeof alterResources<R>>[2],
): Promise<ResourceError | undefined> {
  const { resourceType, resourceName } = resource;
  const rejection = checkResource(call, resource);
  if (rejection !== undefined) return rejection;
  const names = new Set(resource.configs.map(({ name }) => name));
  if (names.size < resource.configs.length) return invalidRequestError('Error due to duplicate config keys.');
  const changes = options.changesOf(resource);
  if ('code' in changes) return changes;
  const { hub } = call.kafka;
  if (resourceType === RESOURCE_TYPES.broker && hub.cluster.multiNode !== undefined)
    return alterThrottle(hub.cluster.multiNode.operations, changes, options.validateOnly);
  if (resourceType === RESOURCE_TYPES.group) return alterGroup(call, resourceName, changes, options);
  if (resourceType !== RESOURCE_TYPES.topic) return checkReadOnly(changes);
  const denial = checkRejectsSetting(
    hub,
    call.principal,
    resourceName,
    changes.filter(({ operation }) => operation === 'set'),
  );
  if (denial !== undefined) return { code: ERROR_CODES.TOPIC_AUTHORIZATION_FAILED, message: denial };
  try {
    const error = await hub.topics.alterConfig(resourceName, changes, options);
    if (error === undefined) return undefined;
    const fields = { clientId: call.clientId, topic: resourceName, reason: error.message };
    hub.log.warn('kafka-config-refused', fields);
    return { code: TOPIC_ERROR_CODES[error.error], message: error.message };
  } catch (error) {
    return {
      code: reportInternalError(hub, `configuring ${resourceName}`, error),
      message: 'Unexpected server error. See the broker log.',
    };
  }
}

async function alterGroup(
  { kafka: { hub }, principal }: Call,
  groupId: string,
  changes: readonly TopicConfigChange[],
  { others, validateOnly }: { readonly others: 'kept' | 'reset'; readonly validateOnly: boolean },
): Promise<ResourceError | undefined> {
  const rejection = checkReadOnly(changes.filter(({ name }) => name.startsWith('consumer.')));
  if (rejection !== undefined) return rejection;
  if (changes.some(({ operation }) => operation === 'append' || operation === 'subtract'))
    return { code: ERROR_CODES.INVALID_CONFIG, message: 'No group config is a list.' };
  const reply = await hub.queues.ask('configure', groupId, {
    changes: changes.map(({ name, operation, value }) => ({
      name,
      value: operation === 'set' ? value : null,
    })),
    others,
    validateOnly,
    owner: ownerOf(hub.access, principal),
    principal,
  });
  return 'error' in reply ? queueResourceError(reply) : undefined;
}

/** The cluster has one rate limit for reassignments, which either config on any broker replaces. */
async function alterThrottle(
  operations: ClusterOperations,
  changes: readonly TopicConfigChange[],
  validateOnly: boolean,
): Promise<ResourceError | undefined> {
  const throttles = changes.filter(({ name }) => THROTTLE_CONFIGS.includes(name));
  const rejection = checkReadOnly(changes.filter((change) => !throttles.includes(change)));
  if (rejection !== undefined || throttles.length === 0) return rejection;
  const rates: number[] = [];
  for (const { name, operation, value } of throttles) {
    if (operation === 'delete') continue;
    if (operation !== 'set' || !/^[1-9]\d{0,18}$/.test(value))
      return invalidRequestError(`${name} must be set to a positive integer.`);
    rates.push(Number(value));
  }
  if (validateOnly) return undefined;
  const refusal = await operations.setMoveRate(
    rates.length === 0 ? 0 : Math.min(...rates, Number.MAX_SAFE_INTEGER),
  );
  return refusal && { code: ERROR_CODES.REQUEST_TIMED_OUT, message: refusal.message };
}

/** Checks that the resource exists and that the client may alter it. */
function checkResource(call: Call, { resourceType, resourceName }: Resource): ResourceError | undefined {
  switch (resourceType) {
    case RESOURCE_TYPES.topic:
      return resourceName === ''
        ? invalidRequestError('Default configs are not supported for topic resources.')
        : checkTopicResource(call, resourceName, 'alter');
    case RESOURCE_TYPES.broker:
    case RESOURCE_TYPES.brokerLogger:
    case RESOURCE_TYPES.clientMetrics:
      if (!authorizeCluster(call, 'alter-configs')) {
        const message = 'Cluster authorization failed.';
        return { code: ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED, message };
      }
      // An empty name means the cluster-wide default.
      if (resourceType === RESOURCE_TYPES.clientMetrics || resourceName === '') return undefined;
      return checkBrokerResource(call, resourceName);
    case RESOURCE_TYPES.group:
      if (authorize(call, 'alter-configs', 'group', resourceName)) return undefined;
      return {
        code: ERROR_CODES.GROUP_AUTHORIZATION_FAILED,
        message: `Not authorized to alter group '${resourceName}'.`,
      };
    default:
      return invalidRequestError(`Unknown resource type ${resourceType}.`);
  }
}

/**
 * Rejects changes to non-topic configs. Deleting one succeeds as a no-op, because Kafka's reassignment tool deletes
 * configs on every broker.
 */
function checkReadOnly(changes: readonly TopicConfigChange[]): ResourceError | undefined {
  const names = changes.filter(({ operation }) => operation !== 'delete').map(({ name }) => name);
  if (names.length === 0) return undefined;
  return invalidRequestError(
    `Cannot update these configs dynamically: ${names.join(', ')}. Edit the broker's configuration file instead.`,
  );
}

export function invalidRequestError(message: string): ResourceError {
  return { code: ERROR_CODES.INVALID_REQUEST, message };
}
