// Configuration and clients for the tests of `[[bridge]]`.
import { expect, onTestFinished } from 'vitest';
import type { BridgeView } from '../../protocols/port/index.ts';
import { mqttJsOn, Queue } from '../helpers/mqtt-clients.ts';
import type { ReloadableHub } from '../src/lifecycle/reloadable-hub.ts';

export const LISTENER = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n';
export const BOTH_WAYS = 'out = ["plant/#"]\nin = ["plant/#"]\n';

export const bridgeTo = (port: number, settings = BOTH_WAYS, scheme = 'mqtt') =>
  `[[bridge]]\nname = "up"\nurl = "${scheme}://127.0.0.1:${port}"\nreconnect_delay_max = "20ms"\n${settings}\n`;

export async function listBridges({ adminUrl }: ReloadableHub): Promise<BridgeView[]> {
  return ((await (await fetch(`${adminUrl}/api/v1/mqtt/bridges`)).json()) as { items: BridgeView[] }).items;
}

export const reaches = (hub: ReloadableHub, view: object) =>
  expect.poll(() => listBridges(hub), { interval: 10, timeout: 10_000 }).toMatchObject([view]);

/** A client that receives every message but its own. */
export async function clientOf(hub: ReloadableHub) {
  const client = await mqttJsOn(hub.portOf('mqtt'), 5);
  onTestFinished(() => client.endAsync(true));
  const messages = new Queue<object>();
  client.on('message', (_topic, payload, packet) => messages.push({ ...packet, payload: String(payload) }));
  await client.subscribeAsync('#', { qos: 1, nl: true, rap: true });
  return {
    next: () => messages.next(),
    publish: (topic: string, payload: string, options = {}) =>
      client.publishAsync(topic, payload, { qos: 1, ...options }),
  };
}
