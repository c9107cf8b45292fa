// IncrementalAlterConfigs (KIP-339), for topics and share groups. Atomic per resource.

import type { TopicConfigChange } from '../../port/index.ts';
import { defineApi } from '../api.ts';
import { alterResources, invalidRequestError } from '../configs/changes.ts';
import type { ResourceError } from '../configs/resources.ts';
import {
  IncrementalAlterConfigsRequest,
  IncrementalAlterConfigsResponse,
} from '../messages/incremental-alter-configs.ts';
import { auditConfigChanges } from '../security/audit.ts';

const OPERATIONS: readonly TopicConfigChange['operation'][] = ['set', 'delete', 'append', 'subtract'];

type ResourceRequest = IncrementalAlterConfigsRequest['resources'][number];

export const incrementalAlterConfigs = defineApi({
  key: 44,
  name: 'IncrementalAlterConfigs',
  min: 0,
  max: 1,
  request: IncrementalAlterConfigsRequest,
  response: IncrementalAlterConfigsResponse,
  audit: auditConfigChanges,
  needsSync: () => true,
  async handle(request, call): Promise<IncrementalAlterConfigsResponse> {
    const { resources, validateOnly } = request;
    return {
      responses: await alterResources(call, resources, {
        changesOf: parseChanges,
        others: 'kept',
        validateOnly,
      }),
    };
  },
});

function parseChanges({ configs }: ResourceRequest): readonly TopicConfigChange[] | ResourceError {
  const changes: TopicConfigChange[] = [];
  for (const { name, configOperation, value } of configs) {
    const operation = OPERATIONS[configOperation];
    if (operation === undefined) return invalidRequestError(`Unknown config operation ${configOperation}.`);
    if (value === null && operation !== 'delete')
      return invalidRequestError(`Null value not supported for ${name}.`);
    changes.push({ name, operation, value: value ?? '' });
  }
  return changes;
}
