import { expect, test } from 'vitest';
import type { Quota } from '../../../../protocols/port/index.ts';
import { entityId } from '../../../../src/config/definitions/quota-entities.ts';
import { Budgets } from '../../../../src/security/quotas/budgets.ts';
import { Meter } from '../../../../src/security/quotas/meter.ts';
import { ThrottledWriters } from '../../../../src/security/quotas/throttled-writers.ts';
import { WriteSamples } from '../../../../src/security/quotas/write-samples.ts';
import { TestClock } from '../../../helpers/clocks.ts';

const KEY = 'producer_byte_rate';
const rates = { [KEY]: 1000 };

function setUp(quotas: readonly Quota[], budgetsMax?: number) {
  const unused = () => ({ budgets: new Budgets(budgetsMax), throttles: 0, throttledMs: 0 });
  const throttled = new ThrottledWriters();
  const source = {
    clock: new TestClock(),
    version: 0,
    usesCustomers: true,
    throttled,
    noteThrottled: throttled.add.bind(throttled),
    isDevice: (user: string) => user.startsWith('pump'),
    usage: { producer_byte_rate: unused(), consumer_byte_rate: unused(), producer_message_rate: unused() },
    find: (user, clientId) => quotas.find((quota) => entityId(quota) === entityId({ user, clientId })),
  };
  return { ...source, meter: (user: string, clientId: string) => new Meter(source, user, clientId) };
}

test("the most specific quota applies, in Kafka's order and for each key separately", () => {
  const order = [
    ['u', 'c'],
    ['u', '*'],
    ['u'],
    ['*', 'c'],
    ['*', '*'],
    ['*'],
    [undefined, 'c'],
    [undefined, '*'],
  ];
  for (let first = 0; first <= order.length; first++) {
    const quotas = order.map(([user, clientId], rank) => ({
      user,
      clientId,
      rates: rank < first ? { consumer_byte_rate: 99 } : { [KEY]: rank + 1 },
    }));
    expect(setUp(quotas).meter('u', 'c').rate(KEY)).toBe(first < order.length ? first + 1 : Infinity);
  }
});

test.each([
  [{ user: '*' }, [1, 1, 0]],
  [{ clientId: '*' }, [1, 0, 1]],
  [{ user: '*', clientId: '*' }, [1, 0, 0]],
])('clients share the budget of %j if they agree in its parts', (entity, delays) => {
  const { meter } = setUp([{ ...entity, rates }]);
  meter('u', 'c').charge(KEY, 1000);
  expect(
    [meter('u', 'c'), meter('u', 'other'), meter('other', 'c')].map((one) => one.throttle([KEY])),
  ).toEqual(delays);
});

test('idle time saves up only one second of quota', () => {
  const { meter, clock } = setUp([{ user: 'u', rates }]);
  meter('u', '').charge(KEY, 1);
  clock.advance(60_000);
  meter('u', '').charge(KEY, 2999);
  expect(meter('u', '').throttle([KEY])).toBe(2000);
});

test('a flood of client ids neither grows the table nor clears a debt', () => {
  const { meter, clock, usage } = setUp([{ clientId: '*', rates }], 3);
  const idle = meter('u', 'idle');
  idle.charge(KEY, 1);
  meter('u', 'debtor').charge(KEY, 10_999);
  for (let id = 0; id < 100; id++) meter('u', `flood-${id}`).charge(KEY, 1);
  expect(usage[KEY].budgets).toMatchObject({ size: 4, overflows: 99 });
  clock.advance(2000);
  meter('u', 'new').charge(KEY, 1);
  expect(usage[KEY].budgets.size).toBe(2);
  expect(meter('u', 'debtor').throttle([KEY])).toBe(8000);
  // A meter whose budget was evicted shares the replacement.
  idle.charge(KEY, 1999);
  expect(meter('u', 'idle').throttle([KEY])).toBe(1000);
});

test('drops the budgets of departed clients long before the size limit', () => {
  const { meter, clock, usage } = setUp([{ clientId: '*', rates }]);
  for (let day = 0; day < 10; day++) {
    meter('u', `client-${day}`).charge(KEY, 1);
    clock.advance(86_400_000);
  }
  expect(usage[KEY].budgets.size).toBe(1);
});

test('the quota for devices ranks between a name and the default', () => {
  const { meter } = setUp(
    ['pump-1', '@devices', '*'].map((user, rank) => ({ user, rates: { [KEY]: rank + 1 } })),
  );
  expect(['pump-1', 'pump-2', 'backend', '@devices'].map((user) => meter(user, 'c').rate(KEY))).toEqual([
    1, 2, 3, 3,
  ]);
});

test('a writer is reported while it stays throttled, but not for its bursts', () => {
  const { meter, clock, throttled } = setUp([{ user: '*', rates }]);
  const write = (user: string, bytes: number) => {
    meter(user, 'c').charge(KEY, bytes);
    expect(meter(user, 'c').throttle([KEY])).toBeGreaterThan(0);
  };
  const reported = () => throttled.list(clock.monotonic()).map(({ user }) => user);
  for (let second = 0; second < 120; second++, clock.advance(1000)) {
    write('loop', 1010);
    if (second % 10 === 0) write('bursts', 3000);
    expect(reported()).toEqual(second < 60 ? [] : ['loop']);
  }
  clock.advance(10_000);
  expect(reported()).toEqual([]);
});

test('the heaviest writers are the recent ones, even if they alternate among a fleet', () => {
  const samples = new WriteSamples(new TestClock());
  samples.add({ name: 'earlier' }, '', 2 ** 30);
  for (let round = 0; round < 40_000; round++) {
    samples.add({ name: 'loop' }, `id-${round}`, 2048);
    samples.add({ name: 'ANONYMOUS' }, 'open', 1024);
    samples.add({ name: `pump-${round % 5000}` }, '', 1024);
  }
  expect(samples.heaviest().map(({ label, bytes }) => [label, bytes / 2 ** 27])).toEqual([
    ['user "loop"', expect.closeTo(0.5, 1)],
    ['client "open"', expect.closeTo(0.25, 1)],
  ]);
});

test.each([
  ['pump-1', { user: '@devices' }, 600],
  ['pump-1', { user: 'pump-1' }, 600],
  ['pump-1', { clientId: '*' }, 1],
  ['backend', { user: '*' }, 1],
])('the bucket of %s under %o holds %i s of its rate, and can be overdrawn once', (user, entity, seconds) => {
  const hub = setUp([{ ...entity, rates }]);
  hub.meter(user, 'c').charge(KEY, seconds * 1000 - 1);
  const reconnected = hub.meter(user, 'c');
  expect(reconnected.throttle([KEY])).toBe(0);
  reconnected.charge(KEY, seconds * 1000);
  expect(reconnected.throttle([KEY])).toBe(seconds * 1000);
  expect(reconnected.hasCredit([KEY])).toBe(true);
  reconnected.charge(KEY, 1);
  expect(reconnected.hasCredit([KEY])).toBe(false);
});

test("other clients cannot evict a device's budget before it has refilled", () => {
  const hub = setUp([{ user: '*', rates }], 1);
  hub.meter('pump-1', 'c').charge(KEY, 600_000);
  hub.clock.advance(300_000);
  hub.meter('backend', 'c').charge(KEY, 1);
  const reconnected = hub.meter('pump-1', 'c');
  reconnected.charge(KEY, 300_000);
  expect(reconnected.throttle([KEY])).toBe(1);
});

test("a quota names the client ID that a customer's client chose, and each customer has its own budget", () => {
  const source = setUp([{ clientId: 'app', rates }]);
  const meter = (customer: string, user: string, id: string) =>
    new Meter(source, `${customer}/${user}`, id, '', customer);
  meter('acme', 'ann', '~acme~app').charge(KEY, 1000);
  const others = [meter('acme', 'bob', 'app'), meter('borg', 'ann', '~borg~app'), source.meter('u', 'app')];
  expect(others.map((one) => [one.rate(KEY), one.throttle([KEY])])).toEqual([
    [1000, 1],
    [1000, 0],
    [1000, 0],
  ]);
});
