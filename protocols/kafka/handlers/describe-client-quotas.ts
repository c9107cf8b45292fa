// DescribeClientQuotas (KIP-546) lists the quotas whose entity matches every component of a filter.

import { authorizeCluster, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import {
  DescribeClientQuotasRequest,
  DescribeClientQuotasResponse,
} from '../messages/describe-client-quotas.ts';
import { ENTITY_FIELDS, type EntityPart, partsOf, unsupportedType } from '../quotas/entities.ts';

const MATCH = { EXACT: 0, DEFAULT: 1, ANY: 2 } as const;

export const describeClientQuotas = defineApi({
  key: 48,
  name: 'DescribeClientQuotas',
  min: 0,
  max: 1,
  request: DescribeClientQuotasRequest,
  response: DescribeClientQuotasResponse,
  handle(request, call): DescribeClientQuotasResponse {
    if (!authorizeCluster(call, 'describe-configs'))
      return failure(ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED, null);
    const rejection = checkFilter(request);
    if (rejection !== undefined) return rejection;
    const entries = call.kafka.hub.quotas.list().map((quota) => ({
      entity: partsOf(quota),
      values: Object.entries(quota.rates).flatMap(([key, value]) =>
        value === undefined ? [] : [{ key, value }],
      ),
    }));
    return { errorCode: ERROR_CODES.NONE, entries: entries.filter(({ entity }) => matches(request, entity)) };
  },
});

function checkFilter({ components }: DescribeClientQuotasRequest): DescribeClientQuotasResponse | undefined {
  const seen = new Set<string>();
  for (const { entityType, matchType, match } of components) {
    // Kafka also has quotas per address. A filter for them is valid and matches nothing.
    if (!ENTITY_FIELDS.has(entityType) && entityType !== 'ip')
      return failure(ERROR_CODES.UNSUPPORTED_VERSION, unsupportedType(entityType));
    if (seen.has(entityType))
      return failure(ERROR_CODES.INVALID_REQUEST, `Duplicate entity type ${entityType}.`);
    seen.add(entityType);
    if (matchType < MATCH.EXACT || matchType > MATCH.ANY)
      return failure(ERROR_CODES.INVALID_REQUEST, `Unknown match type ${matchType}.`);
    if ((matchType === MATCH.EXACT) !== (match !== null))
      return failure(
        ERROR_CODES.INVALID_REQUEST,
        'An exact match needs a name, and other match types must have none.',
      );
  }
  return undefined;
}

function matches(
  { components, strict }: DescribeClientQuotasRequest,
  entity: readonly EntityPart[],
): boolean {
  if (strict && entity.length !== components.length) return false;
  return components.every(({ entityType, matchType, match }) =>
    entity.some(
      (part) => part.entityType === entityType && (matchType === MATCH.ANY || part.entityName === match),
    ),
  );
}

function failure(errorCode: ErrorCode, errorMessage: string | null): DescribeClientQuotasResponse {
  return { errorCode, errorMessage, entries: null };
}
