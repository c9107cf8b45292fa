// A name gives no more than its current owner was granted: to a JWT, to a later user, or to a weak password.
import { once } from 'node:events';
import { describe, expect, test } from 'vitest';
import { firstRoleProblem } from '../../../src/security/users/user-change.ts';
import { type Fleet, PASSWORD, rule, startFleet, tokenOf } from './fixture.ts';

async function succeed(fleet: Fleet, ...commands: string[]): Promise<string> {
  let output = '';
  for (const command of commands) {
    const { exitCode, out, err } = await fleet.polylog(command);
    expect(exitCode, `${command}: ${err}`).toBe(0);
    output = out;
  }
  for (const { broker } of fleet.nodes) await broker.hub.cluster.sync();
  return output;
}

async function create(fleet: Fleet, body: object): Promise<void> {
  expect((await fleet.api('users', body)).status).toBe(201);
}

test('a password that the hub knows to be generated is enough for a first role', () => {
  const device = { source: 'runtime', tokens: [], passwordHash: 'hash', isGenerated: true };
  expect(firstRoleProblem(device, { role: 'viewer' })).toBeUndefined();
  expect(firstRoleProblem({ ...device, next: { passwordHash: 'hash' } }, { role: 'viewer' })).toBeDefined();
});

describe.each(['one node', 'replicated'] as const)('%s', { timeout: 90_000 }, (mode) => {
  test('a JWT logs in only as a user without a password', async () => {
    const fleet = await startFleet(mode);
    const statusOf = async (sub: string, claims = {}) => {
      const headers = { authorization: `Bearer ${await tokenOf({ sub, ...claims })}` };
      return (await fetch(`${fleet.nodes[0].adminUrl}/api/v1/users`, { headers })).status;
    };
    const connect = async (sub: string) => fleet.device(sub, { password: await tokenOf({ sub }) });
    await create(fleet, { name: 'acme/ann', password: PASSWORD });
    await succeed(fleet, 'users create employee --role admin --without-password');
    expect([
      await statusOf('admin'),
      await statusOf('ann', { org: 'acme' }),
      await statusOf('employee'),
    ]).toEqual([401, 401, 200]);
    expect(fleet.nodes[0].logged.join('\n')).toMatch(/audit-login-failed.*"user":"admin".*user-has-password/);
    await expect(connect('a-1')).rejects.toThrow();

    await succeed(fleet, 'devices remove a-1', 'devices unblock a-1', 'devices add a-1 --certificate --keep');
    await (await connect('a-1')).publishAsync('readings/a-1', '1', { qos: 1 });

    const closed = once(await connect('squatter'), 'close');
    await create(fleet, { name: 'squatter', role: 'admin', password: PASSWORD });
    await closed;
  });

  test("a deleted user's allow rules go with it, unless they reserve a name", async () => {
    const fleet = await startFleet(mode, { toml: rule('ann', 'read', 'declared/#') });
    const rulesOf = async (user: string) =>
      (await fleet.api(`access/rules?user=${user}`)).body.items.map(({ name }) => name).sort();
    await create(fleet, { name: 'ann', password: PASSWORD });
    await succeed(
      fleet,
      ...['ann', 'bob', 'external', 'a-1', 'b-1'].map((user) => `access allow ${user} read --topic readings`),
      'access allow ann read --group plain',
      'access allow ann read --group $share/backend',
      'access allow ann write --client-id desk',
      'access allow ann write --client-id *',
      'access deny ann read --topic secrets',
    );
    expect(await succeed(fleet, 'users delete ann')).toMatch(
      /^Deleted user ann\.\nDeleted rules:.*readings.*Rules that remain(?=.*desk)(?=.*\$share\/backend)/s,
    );
    expect(await rulesOf('ann')).toEqual(['$share/backend', 'declared/#', 'desk', 'secrets']);
    await create(fleet, { name: 'ann', password: PASSWORD });
    expect((await fleet.polylog('access test ann read --topic readings')).out).toContain('DENIED');

    await succeed(fleet, 'users delete external --external', 'users delete a-1', 'devices remove b-1');
    expect((await fleet.polylog('users delete bob')).exitCode).toBe(1);
    for (const user of ['bob', 'external', 'a-1', 'b-1']) expect(await rulesOf(user)).toContain('readings');
  });

  test('a first role needs a new password, unless the user has no chosen one', async () => {
    const fleet = await startFleet(mode);
    await create(fleet, { name: 'weak', password: 'a' });
    expect(await fleet.polylog('users alter weak --role admin')).toMatchObject({
      exitCode: 2,
      err: expect.stringContaining('--new-password'),
    });
    const { users } = fleet.nodes[2].broker.hub;
    const actor = { name: 'admin', listener: '', remoteAddress: '' };
    const promote = (password: string) => users.put(actor, 'weak', { role: 'viewer', password }, 'update');
    expect(await promote('1234567')).toMatchObject({ error: 'invalid' });
    expect(users.get('weak')!.role).toBeUndefined();
    expect(await promote('12345678')).toMatchObject({ role: 'viewer' });
    await succeed(
      fleet,
      'users alter weak --role admin',
      'users create token-user --without-password',
      'users alter token-user --role operator',
    );
  });
});
