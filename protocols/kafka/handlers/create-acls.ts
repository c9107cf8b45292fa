// CreateAcls. Each ACL becomes one access rule, which is in effect before the response is sent.

import { createRuleCheck } from '../../access/new-rules.ts';
import type { AccessRule } from '../../port/index.ts';
import { type Call, defineApi } from '../api.ts';
import { CreateAclsRequest, CreateAclsResponse } from '../messages/create-acls.ts';
import { ruleOf } from '../security/acls.ts';
import { checkRequest, invalidRequest, type Status, SUCCESS, statusOf } from '../security/administration.ts';

export const createAcls = defineApi({
  key: 30,
  name: 'CreateAcls',
  min: 1,
  max: 3,
  request: CreateAclsRequest,
  response: CreateAclsResponse,
  async handle({ creations }, call): Promise<CreateAclsResponse> {
    const rejection = checkRequest(call, 'alter', creations.length);
    if (rejection !== undefined) return { results: creations.map(() => rejection) };
    const mistakesOf = createRuleCheck(call.kafka.hub);
    const rules = creations.map((creation) => {
      const rule = ruleOf({ ...creation, patternType: creation.resourcePatternType });
      if (typeof rule === 'string') return rule;
      return mistakesOf(rule).find(({ isRefused }) => isRefused)?.message ?? rule;
    });
    const statuses = await addRules(
      call,
      rules.filter((rule) => typeof rule !== 'string'),
    );
    let next = 0;
    return {
      results: rules.map((rule) =>
        typeof rule === 'string' ? invalidRequest(rule) : (statuses[next++] as Status),
      ),
    };
  },
});

/**
 * Returns one status per rule. One invalid rule fails the whole list, so the list is then split in half and retried
 * until all valid rules are added.
 */
async function addRules(call: Call, rules: readonly AccessRule[]): Promise<Status[]> {
  if (rules.length === 0) return [];
  const result = await call.kafka.hub.rules.add(call.principal, rules);
  if (!('error' in result)) return rules.map(() => SUCCESS);
  if (result.error !== 'invalid' || rules.length === 1) return rules.map(() => statusOf(result));
  const half = rules.length >> 1;
  return [...(await addRules(call, rules.slice(0, half))), ...(await addRules(call, rules.slice(half)))];
}
