// Devices that move from a shared login to their own, on one node and on three.
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { AccessRule } from '../../../../../protocols/port/index.ts';
import type { Broker } from '../../../../../src/lifecycle/running-broker.ts';
import { startCluster } from '../../../../helpers/cluster.ts';
import { connect, publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { startSecureHub, TEST_ACTOR } from '../../../../helpers/secure-hub.ts';
import { disconnect } from './fixture.ts';

const TOML = `
[[listener]]
name = "mqtt"
protocol = "mqtt"
bind = "127.0.0.1:0"
auth = ["plain"]
${['shared', 'pump', 'valve', 'service', 'root'].map((name) => `[[user]]\nname = "${name}"\npassword = "secret"`).join('\n')}
role = "admin"
[[access]]
user = "shared"
allow = ["read"]
mqtt = "commands/#"
[[access]]
user = "*"
allow = ["read"]
mqtt = "commands/{user}"
[[access]]
user = "service"
allow = ["write"]
client_id = "*"
[topics]
partitions = 3
`;

describe.each([1, 3])('on %i node(s)', (nodeCount) => {
  let brokers: Broker[];
  let stop: () => Promise<unknown>;
  beforeAll(async () => {
    if (nodeCount === 1) {
      const hub = await startSecureHub(TOML);
      [brokers, stop] = [[hub.broker], hub.stop];
    } else {
      const cluster = await startCluster({ toml: `anonymous = true\n${TOML}` });
      [brokers, stop] = [cluster.nodes.map(({ broker }) => broker), () => cluster.stop()];
    }
  });
  afterAll(() => stop());

  let connections = 0;
  /** Each connection goes to the next node. */
  function logIn(username: string, clientId: string, clean = false) {
    const { port } = brokers[connections++ % nodeCount]!.listeners().find(({ name }) => name === 'mqtt')!;
    return connect(port, {
      username,
      password: Buffer.from('secret'),
      clientId,
      clean,
      properties: { sessionExpiryInterval: 600 },
    });
  }

  async function addRule(user: string, effect: AccessRule['effect'], name: string): Promise<void> {
    const count = brokers[0]!.hub.rules.list().length + 1;
    await brokers[0]!.hub.rules.add(TEST_ACTOR, [
      { user, effect, name, kind: 'client-id', operations: ['write'], prefixed: false },
    ]);
    for (const { hub } of brokers) await expect.poll(() => hub.rules.list()).toHaveLength(count);
  }

  const expectRefused = async (user: string, clientId: string) =>
    expect((await logIn(user, clientId, true)).connack.reasonCode, user).toBe(0x87);

  test('the new user gets the session, with only the messages that it may read', async () => {
    const [old, root] = [await logIn('shared', 'pump'), await logIn('root', 'root')];
    await subscribe(old, 'commands/#');
    await publish(root, 'commands/other', { payload: 'in flight' });
    await old.expect('publish');
    await disconnect(old);
    for (const topic of ['commands/other', 'commands/pump']) await publish(root, topic);

    await addRule('shared', 'deny', 'pump');
    for (const user of ['pump', 'service', 'root']) await expectRefused(user, 'pump');
    await addRule('pump', 'allow', '{user}');
    const moved = await logIn('pump', 'pump');
    expect(moved.connack).toMatchObject({ reasonCode: 0, sessionPresent: true });
    expect(await moved.expect('publish')).toMatchObject({ topic: 'commands/pump' });
    await expectRefused('shared', 'pump');
  });

  test('a clean start succeeds only when the old user has lost the client ID', async () => {
    await addRule('shared', 'allow', 'valve');
    await addRule('valve', 'allow', 'valve');
    await disconnect(await logIn('shared', 'valve'));
    await expectRefused('valve', 'valve');
    await addRule('shared', 'deny', 'valve');
    expect((await logIn('valve', 'valve', true)).connack).toMatchObject({
      reasonCode: 0,
      sessionPresent: false,
    });
  });

  test("the session outlasts the old user's deletion", async () => {
    const { users } = brokers[0]!.hub;
    for (const name of ['batch', 'door']) await users.put(TEST_ACTOR, name, { password: 'secret' }, 'create');
    for (const { hub } of brokers) await expect.poll(() => hub.users.get('door')).toBeDefined();
    await disconnect(await logIn('batch', 'door'));
    await addRule('door', 'allow', 'door');
    await disconnect(await logIn('door', 'door'));
    await users.remove(TEST_ACTOR, 'batch');
    for (const { hub } of brokers) await expect.poll(() => hub.users.get('batch')).toBeUndefined();
    expect((await logIn('door', 'door')).connack.sessionPresent).toBe(true);
  });

  test("every node knows a device's denials", async () => {
    await publish(await logIn('service', 'stray'), 'old/temp');
    for (const { messaging } of brokers)
      expect(await messaging!.devices.denials('stray')).toMatchObject([
        { user: 'service', name: 'old/temp', count: 1 },
      ]);
  });
});
