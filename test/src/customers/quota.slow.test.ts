// In a generated fleet, a customer's users have the devices' quota.
import { beforeAll, describe, expect, test } from 'vitest';
import { useFleet } from '../../commands/site.ts';
import { TEST_ACTOR } from '../../helpers/secure-hub.ts';

const principalOf = (name: string) => ({ name, listener: '', remoteAddress: '' });

describe.each([1, 3])('on %i node(s)', { timeout: 60_000 }, (nodeCount) => {
  const fleet = useFleet(nodeCount);
  beforeAll(async () => {
    const { users, rules, quotas } = fleet.broker.hub;
    for (const name of ['acme/ann', 'acme/bulk', 'acme/bob'])
      await users.put(TEST_ACTOR, name, { password: 'secret' }, 'create');
    await rules.add(TEST_ACTOR, [
      {
        user: '*',
        effect: 'allow',
        operations: ['write'],
        kind: 'mqtt',
        name: 'commands/#',
        prefixed: false,
      },
    ]);
    await fleet.add('truck');
    await fleet.polylog('devices assign truck --customer acme');
    const rates = new Map([['producer_byte_rate', 1e9] as const]);
    await quotas.alter(TEST_ACTOR, { user: 'acme/bulk' }, rates);
    await fleet.settle();
  });

  /** Returns how many commands of 1 MB a node accepts before it refuses one, after the user has sent it 37 MB. */
  async function send(user: string, count: number): Promise<number> {
    const { broker } = fleet;
    broker.hub.quotas.meter(principalOf(user), '').charge('producer_byte_rate', 37e6);
    const { port } = broker.listeners().find(({ name }) => name === 'api')!;
    const url = `http://127.0.0.1:${port}/api/v1/mqtt/publish`;
    const headers = { authorization: `Basic ${btoa(`${user}:secret`)}`, 'content-type': 'application/json' };
    const body = JSON.stringify({ topic: 'commands/truck', payload: 'x'.repeat(1e6) });
    for (let sent = 0; sent < count; sent++) {
      const response = await fetch(url, { method: 'POST', headers, body });
      const text = await response.text();
      if (response.status === 429) return sent;
      expect(response.ok, text).toBe(true);
    }
    return count;
  }

  test("a customer's user is stopped after the ten minutes that a device can save up", async () => {
    const sent = await send('acme/ann', 10);
    expect(sent).toBeGreaterThanOrEqual(2);
    expect(sent).toBeLessThan(10);
    expect(await send('acme/bob', 1)).toBe(1);
  });

  test('a quota that names the user replaces it, and the backend has none', () => {
    const { quotas } = fleet.broker.hub;
    const rateOf = (name: string, fields = {}) =>
      quotas.meter({ ...principalOf(name), ...fields }, 'app').rate('producer_byte_rate');
    expect(['acme/ann', 'acme/bulk', 'backend'].map((name) => rateOf(name))).toEqual([65_536, 1e9, Infinity]);
    expect(rateOf('acme/ann', { loginRules: '[]' })).toBe(Infinity);
  });
});
