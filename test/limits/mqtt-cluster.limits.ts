// The caps on stored MQTT state hold for a whole cluster, whichever node a client uses.

import { expect, it, onTestFinished } from 'vitest';
import { connect, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { RoamingCluster } from '../protocols/mqtt/roaming/roaming-fixture.ts';
import {
  credentials,
  disconnect,
  persistent,
  USERS_AND_RULES,
} from '../protocols/mqtt/server/security/fixture.ts';
import { metricOf } from '../src/cluster/records.ts';
import { QUOTA_EXCEEDED } from './harness/mqtt-socket.ts';

const TOML = `${USERS_AND_RULES}
[[topic]]
name = "plant"
[[quota]]
user = "*"
sessions_max = 2
subscriptions_max = 2
retained_bytes_max = "1KiB"
`;

it('applies caps on sessions, subscriptions and retained bytes on every node, also after a restart', async () => {
  const roaming = await RoamingCluster.start({ toml: withShippedSettings(TOML) }, 'auth = ["plain"]');
  const { cluster } = roaming;
  onTestFinished(() => cluster.stop());
  const as = (user: string, nodeId: number, fields = {}) =>
    connect(cluster.node(nodeId).mqttPort, { ...credentials(user), ...fields });
  const retained = { retain: true, payload: Buffer.alloc(400) };
  for (const nodeId of [1, 2]) {
    const client = await as('alice', nodeId, persistent(`alice-${nodeId}`));
    expect(await subscribe(client, 'plant/alice/in')).toEqual([1]);
    expect(await publish(client, `plant/alice/${nodeId}`, retained)).toBe(0);
    await disconnect(client);
  }
  await cluster.node(3).stop();
  await roaming.restart(3);
  // Each node counts the stored sessions in the background, and the restarted one starts from nothing.
  const sessionBytes = () => cluster.nodes.map((node) => metricOf(node, 'mqtt_memory_bytes', 'sessions'));
  await expect
    .poll(sessionBytes, { timeout: 30_000 })
    .toSatisfy((bytes: number[]) => bytes.every((each) => each > 0 && each === bytes[0]));
  for (const nodeId of [3, 1, 2]) {
    const alice = await as('alice', nodeId);
    expect(await subscribe(alice, 'plant/alice/more')).toEqual([QUOTA_EXCEEDED]);
    expect(await publish(alice, 'plant/alice/more', retained)).toBe(QUOTA_EXCEEDED);
    expect((await as('alice', nodeId, persistent(`more-${nodeId}`))).connack.reasonCode).toBe(QUOTA_EXCEEDED);
  }
  const bob = await as('bob', 3, persistent('bob'));
  expect([await subscribe(bob, 'plant/bob/in'), await publish(bob, 'plant/bob/out', retained)]).toEqual([
    [1],
    0,
  ]);
});
