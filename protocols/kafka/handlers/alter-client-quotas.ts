// AlterClientQuotas (KIP-546). Atomic per entity. Keys and entity types that the hub does not enforce are rejected.

import { authorizeCluster, type Call, defineApi } from '../api.ts';
import { ERROR_CODES, SECURITY_ERROR_CODES } from '../error-codes.ts';
import { AlterClientQuotasRequest, AlterClientQuotasResponse } from '../messages/alter-client-quotas.ts';
import { entityOf } from '../quotas/entities.ts';

type Entry = AlterClientQuotasRequest['entries'][number];
type EntryResult = AlterClientQuotasResponse['entries'][number];

export const alterClientQuotas = defineApi({
  key: 49,
  name: 'AlterClientQuotas',
  min: 0,
  max: 1,
  request: AlterClientQuotasRequest,
  response: AlterClientQuotasResponse,
  async handle({ entries, validateOnly }, call): Promise<AlterClientQuotasResponse> {
    if (!mayAlter(call)) {
      const errorCode = ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED;
      return { entries: entries.map(({ entity }) => ({ entity, errorCode })) };
    }
    const results: EntryResult[] = [];
    for (const entry of entries) results.push(await alterEntry(call, entry, validateOnly));
    return { entries: results };
  },
});

/**
 * As in Kafka, changing quotas requires AlterConfigs on the cluster. The `operator` role grants AlterConfigs but is not
 * meant to allow quota changes, so a user with that role also needs Alter on the cluster.
 */
function mayAlter(call: Call): boolean {
  const isOperator = call.kafka.hub.users.get(call.principal.name)?.role === 'operator';
  return authorizeCluster(call, 'alter-configs') && (!isOperator || authorizeCluster(call, 'alter'));
}

async function alterEntry(call: Call, { entity, ops }: Entry, validateOnly: boolean): Promise<EntryResult> {
  const invalid = (errorMessage: string): EntryResult => ({
    entity,
    errorCode: ERROR_CODES.INVALID_REQUEST,
    errorMessage,
  });
  const target = entityOf(entity);
  if (typeof target === 'string') return invalid(target);
  const changes = new Map(ops.map(({ key, value, remove }) => [key, remove ? null : value]));
  if (changes.size < ops.length) return invalid('Duplicate quota key.');
  const failure = await call.kafka.hub.quotas.alter(call.principal, target, changes, { validateOnly });
  if (failure === undefined) return { entity, errorCode: ERROR_CODES.NONE };
  return { entity, errorCode: SECURITY_ERROR_CODES[failure.error], errorMessage: failure.message };
}
