import { expect, test } from 'vitest';
import type { Hub } from '../../../../protocols/port/index.ts';
import { denialProblem } from '../../../../src/admin/security/denials.ts';
import { SYSTEM_CLOCK } from '../../../../src/hub/clock.ts';
import { RecentDenials } from '../../../../src/security/rules/recent-denials.ts';
import { mostPerTurn, useWorkClock } from '../../../helpers/work-turns.ts';

const client = (name: string, clientId = name) => ({
  name,
  clientId,
  listener: 'mqtt',
  remoteAddress: '::1',
});
const create = () => new RecentDenials(SYSTEM_CLOCK, () => ({ allowed: false, reason: '' }));

test("one user's clients cannot displace another user, and the total is bounded", () => {
  const denials = create();
  denials.add(client('quiet'), 'write', 'mqtt', 'a');
  for (let index = 0; index < 6000; index++) denials.add(client('loud', `${index}`), 'write', 'mqtt', 'a');
  expect([...denials.list(1)]).toHaveLength(501);
  expect([...denials.list(1, 'quiet')]).toHaveLength(1);
  for (let index = 0; index < 6000; index++) denials.add(client(`${index}`), 'write', 'mqtt', 'a');
  expect([...denials.list(1)]).toHaveLength(5000);
});

test('denied publishes do not displace a denied subscription', () => {
  const denials = create();
  denials.add(client('pump'), 'read', 'mqtt', 'set');
  for (const topic of 'abcdef') denials.add(client('pump'), 'write', 'mqtt', topic);
  expect([...denials.list(1)].map(({ name }) => name)).toEqual(['f', 'e', 'd', 'set']);
});

test("a fleet's denials are evaluated over several turns", async () => {
  let evaluated = 0;
  const denials = new RecentDenials(SYSTEM_CLOCK, () => {
    evaluated++;
    return { allowed: true, reason: '' };
  });
  for (let index = 0; index < 5000; index++) denials.add(client(`${index}`), 'write', 'mqtt', 'a');
  const hub = { clock: SYSTEM_CLOCK, rules: { denials: () => denials.list(1) } } as unknown as Hub;
  useWorkClock(() => evaluated / 100);
  expect(
    await mostPerTurn(
      () => evaluated,
      () => denialProblem(hub, client('admin'), 'mqtt'),
    ),
  ).toBeLessThan(2000);
  expect(evaluated).toBe(5000);
});
