import * as fc from 'fast-check';
import { expect, it, vi } from 'vitest';
import { OVERFLOW_TOPIC } from '../../../../protocols/mapping/overflow-topic.ts';
import { DELAY_TOPIC } from '../../../../protocols/records/delay-topic.ts';
import { isAllowed } from '../../../../src/security/rules/policy.ts';
import { RuleAccess } from '../../../../src/security/rules/rule-access.ts';
import { accessOf, allow, ann, deny } from './rule-fixture.ts';

const DEVICES = Array.from({ length: 1000 }, (_, index) => ({ ...ann, name: `unit-${index}` }));
const GATEWAY_TOPICS = Array.from({ length: 1000 }, (_, index) => `readings/ann/${index}`);
const OPERATIONS = ['read', 'write'] as const;

/** Returns an Access that has served a fleet with many sensors. */
function busyAccess() {
  const rules = OPERATIONS.map((operation) => allow(operation, 'mqtt', 'readings/{user}/#'));
  const access = new RuleAccess({ loadPolicy: () => accessOf(rules).policy, denied() {} });
  const publishRound = (sensor: number) =>
    DEVICES.filter((device) =>
      access.allowsMqtt(device, 'write', `readings/${device.name}/${sensor}`, 'readings'),
    );
  for (let sensor = 0; sensor < 6; sensor++) publishRound(sensor);
  return { rules, access, publishRound };
}

it('keeps no decision for a lone message, and keeps those of a burst, a gateway and a fan-out', () => {
  const { rules, access, publishRound } = busyAccess();
  rules.push(allow('read', 'mqtt', 'notices'));
  access.invalidate();
  const decisions = vi.spyOn(access.policy, 'allowsMqtt');
  const decisionsOf = (work: () => unknown) => {
    decisions.mockClear();
    work();
    return decisions.mock.calls.length;
  };
  for (let round = 0; round < 5; round++) expect(decisionsOf(() => publishRound(6))).toBe(1000);

  const burst = () => DEVICES.map(() => access.allowsMqtt(ann, 'write', 'readings/ann/0', 'readings'));
  expect(decisionsOf(burst)).toBe(1);

  const fanOut = () => DEVICES.map((device) => access.allowsMqtt(device, 'read', 'notices', 'notices'));
  for (let round = 0; round < 3; round++) fanOut();
  expect(decisionsOf(fanOut)).toBeLessThan(300);

  const cycle = () => GATEWAY_TOPICS.map((topic) => access.allowsMqtt(ann, 'write', topic, 'readings'));
  cycle();
  expect(decisionsOf(cycle)).toBeLessThan(100);
});

it.each([0, 1, 2, 3, 4])('a decision ends with its rule, after %d uses of a topic', (uses) => {
  const { rules, access, publishRound } = busyAccess();
  const allowed = () => [
    publishRound(0).length,
    publishRound(6).length,
    ...OPERATIONS.map(
      (operation) =>
        GATEWAY_TOPICS.filter((topic) => access.allowsMqtt(ann, operation, topic, 'readings')).length,
    ),
  ];
  const expectEach = (count: number, times: number) => {
    for (let use = 0; use < times; use++) expect(allowed()).toEqual([count, count, count, count]);
  };
  expectEach(1000, uses);
  rules.push(...OPERATIONS.map((operation) => deny(operation, 'mqtt', 'readings/#')));
  access.invalidate();
  expectEach(0, uses + 1);
  rules.length = OPERATIONS.length;
  access.invalidate();
  expectEach(1000, 1);
});

it('the latest decision is not used after a change, for another user or for another Kafka topic', () => {
  const { rules, access } = busyAccess();
  rules.push(...OPERATIONS.map((operation) => deny(operation, 'topic', 'closed')));
  for (const operation of OPERATIONS) {
    const allows = (principal = ann, kafkaTopic = 'readings') =>
      access.allowsMqtt(principal, operation, 'readings/ann/0', kafkaTopic);
    access.invalidate();
    expect([allows(), allows(DEVICES[0]), allows(), allows(ann, 'closed'), allows()]).toEqual([
      true,
      false,
      true,
      false,
      true,
    ]);
    rules.push(deny(operation, 'mqtt', 'readings/#'));
    access.invalidate();
    expect(allows()).toBe(false);
  }
});

it('a check that tries the rules before the role agrees with the explained verdict', async () => {
  const ruleOf = fc.constantFrom(allow, deny);
  const operationOf = fc.constantFrom(...OPERATIONS);
  const resourceOf = fc.constantFrom(
    ...['#', 'a/#', '$SYS/#', '$delayed/#'].map((name) => ['mqtt', name] as const),
    ...['*', 'a', '__consumer_offsets'].map((name) => ['topic', name] as const),
  );
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(ruleOf, operationOf, resourceOf), { maxLength: 4 }),
      fc.constantFrom(undefined, 'viewer', 'operator', 'admin'),
      operationOf,
      fc.constantFrom('a/b', 'c', '$SYS/a', '$delayed/5/a/b'),
      fc.constantFrom(undefined, 'a', '__consumer_offsets', DELAY_TOPIC, OVERFLOW_TOPIC),
      (rules, role, operation, topic, storedIn) => {
        const access = accessOf(
          rules.map(([rule, each, resource]) => rule(each, ...resource)),
          [],
          role,
        );
        const verdict = access.policy.mqtt({ principal: ann, operation }, topic, storedIn);
        expect(access.allowsMqtt(ann, operation, topic, storedIn)).toBe(isAllowed(verdict));
      },
    ),
    { numRuns: 2000 },
  );
});
