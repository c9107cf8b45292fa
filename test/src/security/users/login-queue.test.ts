import { setImmediate as settle } from 'node:timers/promises';
import { expect, test } from 'vitest';
import {
  type Attempt,
  LoginQueue,
  PENDING_PER_ADDRESS_MAX,
} from '../../../../src/security/users/login-queue.ts';
import { TestClock } from '../../../helpers/clocks.ts';
import { countingClock } from '../../../helpers/work-clock.ts';
import { useWorkClock } from '../../../helpers/work-turns.ts';

const WRONG = { verify: async () => undefined };

function setUp() {
  const clock = new TestClock();
  const queue = new LoginQueue(clock, 2, 800);
  const attempt = (options: Partial<Attempt<unknown>> = {}) =>
    queue.attempt({ address: 'nat', user: 'pump', verify: async () => 'ok', ...options });
  const advance = async (ms: number) => {
    await settle();
    clock.jump(ms);
  };
  return { clock, queue, attempt, advance };
}

test('paces parallel wrong passwords with a growing delay, then admits the right one', async () => {
  const { clock, queue, attempt, advance } = setUp();
  const startMs = clock.now();
  const wrong = Array.from({ length: 7 }, () => attempt(WRONG).then(() => clock.now() - startMs));
  const right = attempt();
  while (queue.pending > 0) await advance(100);
  expect(await Promise.all(wrong)).toEqual([100, 200, 300, 500, 900, 1700, 2500]);
  expect(await right).toBe('ok');
});

test('lets the event loop run between queued checks that need no hashing thread', async () => {
  useWorkClock(countingClock(0.25));
  const { queue, attempt } = setUp();
  const logins = Array.from({ length: 500 }, () => attempt());
  await settle();
  expect(queue.pending).toBeGreaterThan(400);
  expect(new Set(await Promise.all(logins))).toEqual(new Set(['ok']));
});

test('delays neither other users at the address nor the user at other addresses', async () => {
  const { attempt } = setUp();
  for (let count = 0; count < 50; count++) void attempt(WRONG);
  expect(await attempt({ user: 'valve' })).toBe('ok');
  expect(await attempt({ address: 'office' })).toBe('ok');
});

test('delays a shared user name only once for each outdated password', async () => {
  const { attempt, advance } = setUp();
  const retryFleet = () => {
    for (let device = 0; device < 20; device++)
      void attempt({ ...WRONG, fingerprint: () => `old ${device % 2}` });
    return attempt();
  };
  const first = retryFleet();
  await advance(100);
  await advance(100);
  expect(await first).toBe('ok');
  expect(await retryFleet()).toBe('ok');
});

test('slows the replies to a repeated password without checking it again', async () => {
  const { clock, queue, attempt, advance } = setUp();
  const startMs = clock.now();
  let checks = 0;
  const repeats = Array.from({ length: 5 }, () =>
    attempt({ fingerprint: () => 'old', verify: async () => void checks++ }).then(
      () => clock.now() - startMs,
    ),
  );
  while (queue.pending > 0) await advance(100).then(() => settle());
  expect([await Promise.all(repeats), checks]).toEqual([[100, 200, 200, 300, 500], 1]);
});

test('admits a client after one backoff while clients that failed before retry, at the same guessing rate', async () => {
  const { queue, attempt, advance } = setUp();
  let checks = 0;
  const retryFleet = () => {
    for (let device = 0; device < 20; device++)
      void attempt({ clientId: `stale ${device}`, verify: async () => void checks++ });
  };
  retryFleet();
  while (queue.pending > 0) await advance(800);
  retryFleet();
  await settle();
  const right = attempt({ clientId: 'current' });
  expect(checks).toBe(21);
  await advance(800);
  expect(await right).toBe('ok');
});

test('keeps the backoff of a guess whose client has disconnected', async () => {
  const { attempt, advance } = setUp();
  const abort = new AbortController();
  void attempt({ ...WRONG, signal: abort.signal });
  await settle();
  abort.abort();
  let checks = 0;
  const next = attempt({ clientId: 'other', verify: async () => ++checks });
  await advance(99);
  await settle();
  expect(checks).toBe(0);
  await advance(1);
  expect(await next).toBe(1);
});

test('paces wrong passwords for many names from one address, but not their repeats', async () => {
  const { queue, attempt, advance } = setUp();
  let verified = 0;
  const tryNames = () => {
    for (let index = 0; index < 100; index++)
      void attempt({ user: `u${index}`, fingerprint: () => 'old', verify: async () => void verified++ });
  };
  tryNames();
  for (let step = 0; step < 20; step++) await advance(50);
  expect(await attempt({ address: 'office' })).toBe('ok');
  expect(await queue.hash('nat', async () => 'jwt')).toBe('jwt');
  // The burst, one second's worth and one per thread.
  expect(verified).toBeLessThanOrEqual(20 + 20 + 2);
  while (queue.pending > 0) await advance(1000);
  tryNames();
  expect(await attempt()).toBe('ok');
  expect(verified).toBe(100);
});

test('keeps to the thread limit and lets another address pass a backlog', async () => {
  const { attempt } = setUp();
  const order: string[] = [];
  let running = 0;
  const verify = async (address: string) => {
    expect(++running).toBeLessThanOrEqual(2);
    await settle();
    running--;
    return order.push(address);
  };
  const addresses = [...Array<string>(20).fill('nat'), 'office'];
  await Promise.all(
    addresses.map((address, index) => attempt({ address, user: `u${index}`, verify: () => verify(address) })),
  );
  expect(order.indexOf('office')).toBe(2);
});

test('reports busy for aborted, excess and overdue attempts', async () => {
  const { queue, attempt, advance } = setUp();
  void attempt(WRONG);
  const abort = new AbortController();
  const aborted = attempt({ signal: abort.signal });
  abort.abort();
  expect(await aborted).toBe('busy');
  const overdue = Array.from({ length: PENDING_PER_ADDRESS_MAX - 1 }, () => attempt());
  expect(await attempt()).toBe('busy');
  await advance(30_001);
  expect(new Set(await Promise.all(overdue))).toEqual(new Set(['busy']));
  expect(queue.pending).toBe(0);
});

test('checks the newest logins first once clients at different addresses give up', async () => {
  const { attempt } = setUp();
  const checks: { address: string; finish(result: string): void }[] = [];
  const impatient = new AbortController();
  for (const address of 'abcdefg') {
    const verify = () => new Promise((finish) => checks.push({ address, finish }));
    void attempt({ address, verify, signal: address === 'c' ? impatient.signal : undefined });
  }
  await settle();
  impatient.abort();
  for (const { finish } of checks) {
    finish('ok');
    await settle();
  }
  expect(checks.map(({ address }) => address).join('')).toBe('abdgfe');
});
