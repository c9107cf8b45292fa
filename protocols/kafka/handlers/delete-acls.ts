// DeleteAcls. A rule with several operations loses only those that match. Rules from the configuration file cannot be
// deleted. An ACL is reported under the first filter that matches it, which bounds the response.

import type { AccessRuleView } from '../../port/index.ts';
import { type Call, defineApi } from '../api.ts';
import { DeleteAclsRequest, DeleteAclsResponse } from '../messages/delete-acls.ts';
import {
  type AclEntry,
  aclsOf,
  INVALID_FILTER,
  isValidFilter,
  matchesFilter,
  OPERATION_CODES,
} from '../security/acls.ts';
import { checkRequest, invalidRequest, type Status, SUCCESS, statusOf } from '../security/administration.ts';

export const deleteAcls = defineApi({
  key: 31,
  name: 'DeleteAcls',
  min: 1,
  max: 3,
  request: DeleteAclsRequest,
  response: DeleteAclsResponse,
  async handle({ filters }, call): Promise<DeleteAclsResponse> {
    const rejection = checkRequest(call, 'alter', filters.length);
    if (rejection !== undefined)
      return { filterResults: filters.map(() => ({ ...rejection, matchingAcls: [] })) };
    const selections = filters.map((filter) => ({ filter, entries: [] as AclEntry[] }));
    for (const entry of aclsOf(call.kafka.hub.rules.list()))
      selections.find(({ filter }) => matchesFilter(filter, entry.acl))?.entries.push(entry);
    const status = await removeAcls(
      call,
      selections.flatMap(({ entries }) => entries),
    );
    return {
      filterResults: selections.map(({ filter, entries }) => ({
        ...(isValidFilter(filter) ? SUCCESS : invalidRequest(INVALID_FILTER)),
        matchingAcls: entries.map(({ acl, rules }) => ({
          ...acl,
          ...(rules.some(({ source }) => source === 'file') ? DECLARED_IN_FILE_ERROR : status),
        })),
      })),
    };
  },
});

const DECLARED_IN_FILE_ERROR = statusOf({
  error: 'declared',
  message: 'This ACL is declared in the configuration file. Remove it there and reload.',
});

async function removeAcls(
  { kafka: { hub }, principal }: Call,
  entries: readonly AclEntry[],
): Promise<Status> {
  const keptOperations = new Map<AccessRuleView, AccessRuleView['operations']>();
  for (const { acl, rules } of entries) {
    for (const rule of rules.filter(({ source }) => source === 'runtime')) {
      const operations = keptOperations.get(rule) ?? rule.operations;
      keptOperations.set(
        rule,
        operations.filter((operation) => OPERATION_CODES[operation] !== acl.operation),
      );
    }
  }
  if (keptOperations.size === 0) return SUCCESS;
  const narrowedRules = [...keptOperations].flatMap(([{ id: _id, source: _source, ...rule }, operations]) =>
    operations.length === 0 ? [] : [{ ...rule, operations }],
  );
  // Add the narrowed rules before removing the originals, so that operations that stay denied are never briefly
  // allowed.
  const addResult = narrowedRules.length === 0 ? [] : await hub.rules.add(principal, narrowedRules);
  if ('error' in addResult) return statusOf(addResult);
  return statusOf(
    await hub.rules.remove(
      principal,
      [...keptOperations.keys()].map(({ id }) => id),
    ),
  );
}
