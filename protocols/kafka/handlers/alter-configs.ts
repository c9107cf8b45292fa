// AlterConfigs (KIP-133) replaces a topic's configs; omitted ones revert to their defaults. Atomic per resource.

import { defineApi } from '../api.ts';
import { alterResources, invalidRequestError } from '../configs/changes.ts';
import { AlterConfigsRequest, AlterConfigsResponse } from '../messages/alter-configs.ts';
import { auditConfigChanges } from '../security/audit.ts';

type ResourceRequest = AlterConfigsRequest['resources'][number];

export const alterConfigs = defineApi({
  key: 33,
  name: 'AlterConfigs',
  min: 0,
  max: 2,
  request: AlterConfigsRequest,
  response: AlterConfigsResponse,
  audit: auditConfigChanges,
  needsSync: () => true,
  async handle(request, call): Promise<AlterConfigsResponse> {
    const { resources, validateOnly } = request;
    return {
      responses: await alterResources(call, resources, {
        changesOf: parseChanges,
        others: 'reset',
        validateOnly,
      }),
    };
  },
});

function parseChanges({ configs }: ResourceRequest) {
  const nullConfig = configs.find(({ value }) => value === null);
  if (nullConfig !== undefined)
    return invalidRequestError(`Null value not supported for ${nullConfig.name}.`);
  return configs.map(({ name, value }) => ({ name, value: value ?? '', operation: 'set' as const }));
}
