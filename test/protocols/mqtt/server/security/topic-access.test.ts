import { expect, it } from 'vitest';
import { authorizePublish } from '../../../../../protocols/mqtt/server/security/topic-access.ts';
import { RuleAccess } from '../../../../../src/security/rules/rule-access.ts';
import { accessOf, allow, ann } from '../../../../src/security/rules/rule-fixture.ts';

it("a route's remembered permission serves neither another user nor a later version of the rules", () => {
  const rules = [allow('write', 'mqtt', 'readings/{user}')];
  const access = new RuleAccess({ loadPolicy: () => accessOf(rules).policy, denied() {} });
  const route = { mqttTopic: 'readings/ann', kafkaTopic: 'readings', storageTopic: () => 'readings' };
  route.target = route;
  const mayPublish = (principal) => authorizePublish({ access }, principal, route);
  expect([ann, ann, { ...ann, name: 'bob' }, ann].map(mayPublish)).toEqual([true, true, false, true]);
  expect(route.allowedPrincipal).toBe(ann);
  rules.length = 0;
  access.invalidate();
  expect([ann, ann].map(mayPublish)).toEqual([false, false]);
});
