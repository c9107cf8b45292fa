import { expect, test } from 'vitest';
import { NO_MAPPINGS } from '../../../protocols/mapping/mappings.ts';
import { ruleProblem, ruleView } from '../../../src/config/definitions/access-rule.ts';
import { isAllowed, Policy } from '../../../src/security/rules/policy.ts';

const OWNERS = { 'a-1': 'acme', 'b-1': 'borg' };
const rule = (name: string, fields = {}) =>
  ruleView(
    { user: '*', effect: 'allow', operations: ['read'], kind: 'mqtt', name, prefixed: false, ...fields },
    'file',
  );
const policyOf = (...rules) =>
  new Policy(
    rules,
    NO_MAPPINGS,
    () => undefined,
    false,
    undefined,
    (name) => OWNERS[name],
  );
const principal = (name: string, fields = {}) => ({ name, listener: '', remoteAddress: '', ...fields });
const reads = (policy: Policy, reader, topic: string) =>
  isAllowed(policy.mqtt({ principal: reader, operation: 'read' }, topic, 'readings'));
const ANN = principal('acme/ann');

test('{device} matches only whole names, for the users of their customer', () => {
  const policy = policyOf(rule('readings/{device}/#'));
  const topics = ['a-1', 'a-1/x', 'a-10', 'b-1', 'b-1/a-1', '', '+', '{device}'];
  expect(topics.filter((topic) => reads(policy, ANN, `readings/${topic}`))).toEqual(['a-1', 'a-1/x']);
  const others = ['acme', 'acme2/ann', 'acm/e', '/acme', 'x/acme/ann'].map((name) => principal(name));
  for (const other of [...others, principal('acme/ann', { loginRules: '[]' })])
    expect(reads(policy, other, 'readings/a-1'), other.name).toBe(false);
});

test("{device} overrides a deny rule only for the customer's devices", () => {
  const policy = policyOf(
    rule('readings/#'),
    rule('readings/+/secret', { effect: 'deny', overridable: true }),
    rule('readings/{device}/secret', { user: ANN.name }),
  );
  expect(['a-1', 'b-1'].map((name) => reads(policy, ANN, `readings/${name}/secret`))).toEqual([true, false]);
});

test('a filter is confined to a customer unless another rule opens a part of it', () => {
  const devices = rule('readings/{device}/#');
  const confine = (filter: string, other) => policyOf(devices, other).confiningCustomer(ANN, filter);
  expect(confine('readings/#', rule('news/#'))).toBe('acme');
  expect(confine('#', rule('news/#'))).toBeUndefined();
  expect(confine('readings/#', rule('readings/b-1', { user: ANN.name }))).toBeUndefined();
  expect(confine('readings/#', rule('readings', { kind: 'topic' }))).toBeUndefined();
});

test.for([
  ['readings/x{device}', {}],
  ['{device}/{device}', {}],
  ['readings/{device}', { effect: 'deny' }],
  ['{device}', { kind: 'group' }],
] as const)('refuses the rule %s', ([name, fields]) => {
  expect(ruleProblem(rule(name, fields))?.message).toMatch(/^may contain \{device\} only/);
});
