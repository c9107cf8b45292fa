// What becomes of a device's message that MQTT 3 cannot refuse.
import { describe, expect, onTestFinished, test } from 'vitest';
import { connect, publish, publishPacket } from '../../helpers/mqtt-operations.ts';
import { eventually } from '../../helpers/wait.ts';
import { type Fleet, PASSWORD, rule, startFleet } from './fixture.ts';

/** A meter's key is its own name, which its device chooses. */
const TOML = `${rule('@devices', 'write', 'meters/{user}/#')}${rule('*', 'read', 'rejects/{device}')}
[[topic]]
name = "meters"
config = { "polylog.schema.validation" = true, "polylog.schema.rejects.topic" = "kept" }
[[topic]]
name = "kept"
[[mapping]]
match = "meters/{truck}/{meter}"
topic = "meters"
key = "{meter}"
[[mapping]]
match = "rejects/{name}"
topic = "kept"
key = "{name}"
`;

async function logIn(fleet: Fleet, name: string, version: 4 | 5 = 4) {
  const login = { clientId: name, username: name, password: Buffer.from(PASSWORD) };
  const client = await connect(fleet.nodes[0].mqttPort, login, version);
  onTestFinished(() => void client.socket.destroy());
  return client;
}

describe.each(['one node', 'replicated'] as const)('%s', (mode) => {
  test('an invalid value is kept in the rejects topic, where no other customer reads it', async () => {
    const fleet = await startFleet(mode, { toml: TOML });
    const [ann, bob] = await Promise.all(
      ['acme', 'borg'].map(async (org) => (await fleet.person(org)).connect()),
    );
    const admin = await fleet.device('admin');
    for (const reader of [ann, bob, admin]) await reader.subscribeAsync('rejects/#', { qos: 1 });
    await admin.subscribeAsync('kept', { qos: 1 });
    const [truck, other] = [await logIn(fleet, 'a-1'), await logIn(fleet, 'b-1')];
    await publish(truck, 'meters/a-1/b-1', { payload: 'misnamed' });
    await admin.receives('kept misnamed');
    await publish(truck, 'meters/a-1/a-1', { payload: 'own' });
    await publish(other, 'meters/b-1/b-1', { payload: 'last' });
    await ann.receives('rejects/a-1 own');
    await bob.receives('rejects/b-1 last');
    expect([ann.received, bob.received]).toEqual([['rejects/a-1 own'], ['rejects/b-1 last']]);
  });

  test('an invalid delay is dropped and reported, and blocks no later reading', async () => {
    const fleet = await startFleet(mode);
    const admin = await fleet.device('admin');
    await admin.subscribeAsync('readings/#', { qos: 1 });
    const truck = await logIn(fleet, 'a-1');
    for (const qos of [1, 2] as const)
      for (const delay of ['9999999999', '', '5s'])
        await publish(truck, `$delayed/${delay}/readings/a-1`, { qos });
    await publish(truck, '$delayed/1/readings/a-1', { payload: 'delayed' });
    await publish(truck, 'readings/a-1', { payload: 'plain' });
    for (const payload of ['delayed', 'plain']) await admin.receives(`readings/a-1 ${payload}`);
    expect(admin.received).toHaveLength(2);
    await eventually(async () =>
      expect((await fleet.api('problems')).body.items).toContainEqual(
        expect.objectContaining({
          kind: 'publishes-lost',
          message: expect.stringMatching(
            /"a-1" has lost 6 messages .*"\$delayed\/5s\/readings\/a-1" must have the form/,
          ),
        }),
      ),
    );

    expect(await publish(await logIn(fleet, 'b-1', 5), '$delayed/5s/readings/b-1')).toBe(0x90);
    truck.send(publishPacket('$share/reserved', { messageId: 99 }));
    expect(await truck.end()).toEqual([]);
  });
});
