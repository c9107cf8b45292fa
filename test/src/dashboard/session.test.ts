import { expect, it, onTestFinished, vi } from 'vitest';
import { loadSession, session } from '../../../src/dashboard/api/client.ts';

it('stays signed in when an earlier poll responds after the login', async () => {
  const responders: ((response: Response) => void)[] = [];
  vi.stubGlobal('fetch', () => new Promise((resolve) => responders.push(resolve)));
  onTestFinished(() => void vi.unstubAllGlobals());
  const [poll, login] = [loadSession(), loadSession()];
  responders[1]!(Response.json({ user: 'ada' }));
  await login;
  responders[0]!(Response.json({ user: null }));
  await poll;
  expect(session.value).toEqual({ user: 'ada' });
});
