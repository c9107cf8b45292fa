import { expect, it } from 'vitest';
import { assertOthersServed } from './harness/ordinary-user.ts';
import { startLimitedHub } from './harness/start.ts';

it('confines the greedy user to its own topics and serves the ordinary user', async () => {
  const hub = await startLimitedHub();
  const post = (topic: string) =>
    hub.http('greedy', `/topics/${topic}/records`, { method: 'POST', body: '{"value":"x"}' });
  expect((await post('greedy')).ok).toBe(true);
  expect((await post('ordinary')).status).toBe(403);
  await assertOthersServed(hub);
});
