// A node that resumes from SIGSTOP finds CONNECTs whose clients have since connected elsewhere.
import { expect, test } from 'vitest';
import { connectPacket } from '../helpers/mqtt-operations.ts';
import { type RawMqtt, rawMqtt } from '../helpers/raw-mqtt.ts';
import { PERSISTENT, ping } from '../protocols/mqtt/sessions/persistence/sessions-fixture.ts';
import type { HubNode } from './harness/hub-node.ts';
import { NO_FALSE_EVICTIONS, ProcessCluster } from './harness/process-cluster.ts';

const CLIENT_IDS = Array.from({ length: 200 }, (_, index) => `client-${index}`);

async function sendConnect(hub: HubNode, clientId: string): Promise<RawMqtt> {
  const client = await rawMqtt(hub.port('mqtt'), 5);
  client.send(connectPacket(5, { clientId, ...PERSISTENT }));
  return client;
}

test('abandoned CONNECTs in a paused node displace no connection', async (context) => {
  const cluster = await ProcessCluster.start({
    etcdMembers: 1,
    cluster: NO_FALSE_EVICTIONS,
    listeners: { mqtt: {} },
  });
  context.onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  const [paused, other] = cluster.hubs as [HubNode, HubNode];
  const current = await Promise.all(CLIENT_IDS.map((clientId) => sendConnect(other, clientId)));
  for (const client of current) expect((await client.expect('connack')).reasonCode).toBe(0);

  paused.process.pause();
  const abandoned = await Promise.all(CLIENT_IDS.map((clientId) => sendConnect(paused, clientId)));
  await Promise.all(abandoned.map(({ socket }) => new Promise<void>((resolve) => socket.end(resolve))));
  paused.process.resume();

  const replies = await Promise.all(abandoned.map((client) => client.end()));
  expect(replies.flat()).toEqual([]);
  await Promise.all(current.map(ping));
});
