// Request Response Information and Request Problem Information (sections 3.1.2.11.6 and 3.1.2.11.7).
import { expect, it } from 'vitest';
import type { Connected } from '../../helpers/mqtt-operations.ts';
import { serve } from './front-end-fixture.ts';

async function rejectedPublish(client: Connected, qos: 1 | 2) {
  client.send({ cmd: 'publish', topic: '__own', payload: 'x', qos, messageId: 3, dup: false, retain: false });
  return client.expect(qos === 1 ? 'puback' : 'pubrec');
}

it.each([1, 2] as const)('a rejected QoS %i publish gets a Reason String [MQTT-3.1.2-29]', async (qos) => {
  const { client } = await serve();
  const response = await rejectedPublish(await client(5), qos);
  expect(response).toMatchObject({ reasonCode: 0x90 });
  expect(response.properties?.reasonString).toContain('__own');
});

it.each([
  ['disables Request Problem Information', { requestProblemInformation: false }],
  ['has too small a Maximum Packet Size [MQTT-3.4.2-2]', { maximumPacketSize: 25 }],
])('the Reason String is omitted if the client %s', async (_label, properties) => {
  const { client } = await serve();
  const connected = await client(5, { properties }).catch(() => undefined);
  // CONNACK itself may not fit.
  if (connected === undefined) return;
  const response = await rejectedPublish(connected, 1);
  expect(response).toMatchObject({ reasonCode: 0x90 });
  expect(response.properties?.reasonString).toBeUndefined();
});

it.each([
  [true, 'Topic filter exceeds the level, length or wildcard limit'],
  [false, undefined],
])('a rejected subscription gets a Reason String only on request (%s)', async (requested, reason) => {
  const { client } = await serve({ topicLevelsMax: 2 });
  const connected = await client(5, { properties: { requestProblemInformation: requested } });
  connected.send({ cmd: 'subscribe', messageId: 4, subscriptions: [{ topic: 'a/b/c', qos: 1 }] });
  const suback = await connected.expect('suback');
  expect(suback.granted).toEqual([0x8f]);
  expect(suback.properties?.reasonString).toBe(reason);
});

it('Response Information is a per-client topic prefix, sent on request', async () => {
  const { client } = await serve();
  const properties = { requestResponseInformation: true };
  const requester = await client(5, { clientId: 'a/+b', properties });
  expect(requester.connack.properties?.responseInformation).toBe('response/a__b/');
  expect((await client(5)).connack.properties?.responseInformation).toBeUndefined();
});
