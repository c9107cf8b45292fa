import { expect, test, vi } from 'vitest';
import { Mappings } from '../../../../protocols/mapping/mappings.ts';
import { ruleView } from '../../../../src/config/definitions/access-rule.ts';
import { DeviceSelector } from '../../../../src/security/rules/device-selector.ts';
import { isAllowed, Policy } from '../../../../src/security/rules/policy.ts';
import { allow, ann } from './rule-fixture.ts';

test.each([
  ['pump', 'dev/pump/1', true],
  ['pump', 'browser', false],
  ['ann', 'browser', true],
  ['ann', 'dev/ann/1', true],
  ['ann', 'dev/pump/1', false],
  ['@devices', 'dev/pump/1', false],
  ['any', 'dev/pump/1', false],
  ['gateway', 'dev/pump/1', true],
])('user %s may use the client ID %s: %s', (name, clientId, expected) => {
  const rules = [
    allow('write', 'client-id', 'dev/{user}/', { user: '@devices', prefixed: true }),
    allow('write', 'client-id', '*', { user: 'any' }),
    allow('write', 'client-id', 'dev/p', { user: 'gateway', prefixed: true }),
  ].map((rule) => ruleView(rule, 'file'));
  const policy = new Policy(
    rules,
    new Mappings(),
    () => undefined,
    false,
    (user) => user === 'pump',
  );
  const verdict = policy.clientId({ ...ann, name }, clientId);
  expect(verdict === 'open' || isAllowed(verdict)).toBe(expected);
});

test('adding a device outdates decisions only if one involved its name', () => {
  const marks = { added: new Map<string, number>(), removed: new Map(), onChange: vi.fn() };
  const onOutdated = vi.fn();
  const selector = new DeviceSelector(marks, onOutdated);
  const add = (name: string) => {
    marks.added.set(name, 1);
    marks.onChange.mock.calls[0]![0]([name]);
  };
  expect(selector.selects('early')).toBe(false);
  add('new');
  expect(onOutdated).not.toHaveBeenCalled();
  add('early');
  expect(onOutdated).toHaveBeenCalledOnce();
});
