// DescribeAcls lists rules from the configuration file and those added at run time. Roles are not listed.

import { defineApi } from '../api.ts';
import { DescribeAclsRequest, DescribeAclsResponse } from '../messages/describe-acls.ts';
import { type Acl, aclsOf, INVALID_FILTER, isValidFilter, matchesFilter } from '../security/acls.ts';
import { checkRequest, invalidRequest, SUCCESS } from '../security/administration.ts';

export const describeAcls = defineApi({
  key: 29,
  name: 'DescribeAcls',
  min: 1,
  max: 3,
  request: DescribeAclsRequest,
  response: DescribeAclsResponse,
  handle(filter, call): DescribeAclsResponse {
    const rejection = checkRequest(call, 'describe');
    if (rejection !== undefined) return { ...rejection, resources: [] };
    if (!isValidFilter(filter)) return { ...invalidRequest(INVALID_FILTER), resources: [] };
    const resources = new Map<string, Resource>();
    for (const { acl } of aclsOf(call.kafka.hub.rules.list())) {
      if (!matchesFilter(filter, acl)) continue;
      const { resourceType, resourceName, patternType } = acl;
      const key = `${resourceType} ${patternType} ${resourceName}`;
      const resource = resources.get(key) ?? { resourceType, resourceName, patternType, acls: [] };
      resource.acls.push(acl);
      resources.set(key, resource);
    }
    return { ...SUCCESS, resources: [...resources.values()] };
  },
});

type Resource = Pick<Acl, 'resourceType' | 'resourceName' | 'patternType'> & { readonly acls: Acl[] };
