import { expect, it, vi } from 'vitest';
import { RuleAccess } from '../../../../src/security/rules/rule-access.ts';
import { accessOf, allow, ann, deny } from './rule-fixture.ts';

const TOPICS = Array.from({ length: 500 }, (_, index) => `plant/hall/${index}/temp`);
const HALL = allow('read', 'mqtt', 'plant/hall/#');
const deniedBy = (access: RuleAccess) =>
  TOPICS.filter((topic) => !access.allowsMqtt(ann, 'read', topic, 'plant'));

it('a subscriber of many topics needs few decisions, and gains no other right', () => {
  const access = accessOf([HALL, deny('read', 'topic', 'secret')]);
  const decisions = vi.spyOn(access.policy, 'allowsMqtt');
  expect(deniedBy(access)).toEqual([]);
  expect(decisions.mock.calls.length).toBeLessThan(20);
  expect(access.allowsMqtt(ann, 'read', 'plant/hallway/1', 'plant')).toBe(false);
  expect(access.allowsMqtt(ann, 'read', TOPICS[0], 'secret')).toBe(false);
  expect(access.allowsMqtt(ann, 'write', TOPICS[0], 'plant')).toBe(false);
});

it('a new deny rule applies at once under a prefix that was readable', () => {
  const rules = [HALL];
  const access = new RuleAccess({ loadPolicy: () => accessOf(rules).policy, denied() {} });
  expect(deniedBy(access)).toEqual([]);
  rules.push(deny('read', 'mqtt', '+/+/400/#'));
  access.invalidate();
  expect(deniedBy(access)).toEqual([TOPICS[400]]);
});
