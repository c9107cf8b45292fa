// Counts the connections that a change of users or rules visits.
import { beforeAll, describe, expect, it, vi } from 'vitest';
import { Authentication } from '../../../../../protocols/mqtt/server/security/authentication.ts';
import { connect } from '../../../../helpers/mqtt-operations.ts';
import { TEST_ACTOR } from '../../../../helpers/secure-hub.ts';
import { MODES, type ProblemSite, startSite } from '../../../../src/admin/monitoring/problem-site.ts';
import { passwordOf } from './credentials.ts';
import { credentials, expectIdle, persistent } from './fixture.ts';

/** The client IDs of the connections that were visited before the change returned. */
async function visitedBy(change: () => Promise<unknown>): Promise<string[]> {
  const spies = (['revalidate', 'revalidateClientId'] as const).map((name) =>
    vi.spyOn(Authentication.prototype, name),
  );
  try {
    await change();
    return [...new Set(spies.flatMap(({ mock }) => mock.contexts.map(({ clientId }) => clientId)))].sort();
  } finally {
    for (const spy of spies) spy.mockRestore();
  }
}

describe.each(MODES)('%s', (mode) => {
  let site: ProblemSite;
  beforeAll(async () => {
    site = await startSite(mode);
    return site.stop;
  }, 60_000);

  const logIn = (user: string, clientId: string) =>
    connect(site.port('mqtt'), { ...credentials(user), ...persistent(clientId) });
  const allow = (user: string, kind: 'mqtt' | 'client-id', name: string, prefixed = false) =>
    site.hub.rules.add(TEST_ACTOR, [{ user, effect: 'allow', operations: ['write'], kind, name, prefixed }]);
  const expectRevoked = async (client) =>
    expect(await client.expect('disconnect')).toMatchObject({ reasonCode: 0x87 });

  it('visits only the connections whose client ID a rule can forbid', async () => {
    const [bystander, squatter, own] = [
      await logIn('alice', 'a'),
      await logIn('alice', 'bob-1'),
      await logIn('bob', 'b'),
    ];
    expect(await visitedBy(() => allow('*', 'mqtt', 'news'))).toEqual([]);
    expect(await visitedBy(() => allow('bob', 'client-id', '{user}-', true))).toEqual(['b', 'bob-1']);
    for (const client of [squatter, own]) await expectRevoked(client);
    const broker = site.brokers.at(-1)!;
    expect(await visitedBy(() => broker.reconfigure(broker.config))).toEqual([]);
    await expectIdle(bystander);
  });

  it.each([
    ['pump', { isDevice: true }, ['pump']],
    ['app', { role: 'viewer' }, ['app', 'app-1', 'app-2']],
  ])('deleting %s visits only its connections', async (user, fields, clientIds) => {
    const { users } = site.hub;
    await users.put(TEST_ACTOR, user, { password: passwordOf(user), ...fields }, 'create');
    const bystander = await logIn('alice', 'a');
    const clients = await Promise.all(clientIds.map((clientId) => logIn(user, clientId)));
    expect(await visitedBy(() => users.remove(TEST_ACTOR, user))).toEqual(clientIds);
    for (const client of clients) await expectRevoked(client);
    await expectIdle(bystander);
  });
});
