// Configuration and clients for the tests of `[[bridge]]`.
import { expect, onTestFinished } from 'vitest';
import { BRIDGE_CLIENT_ID_PREFIX } from '../../protocols/mapping/bridge-names.ts';
import type { BridgeView } from '../../protocols/port/index.ts';
import type { TestHub } from '../helpers/hub.ts';
import type { MockConnection } from '../helpers/mock-broker.ts';
import { mqttJsOn, Queue } from '../helpers/mqtt-clients.ts';
import { eventually } from '../helpers/wait.ts';
import type { ReloadableHub } from '../src/lifecycle/reloadable-hub.ts';

export const LISTENER = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n';
export const BOTH_WAYS = 'out = ["plant/#"]\nin = ["plant/#"]\n';

export const bridgeTo = (port: number, settings = BOTH_WAYS, scheme = 'mqtt') =>
  `[[bridge]]\nname = "up"\nurl = "${scheme}://127.0.0.1:${port}"\nreconnect_delay_max = "20ms"\n${settings}\n`;

type HubWithApi = Pick<ReloadableHub, 'adminUrl'>;

export async function itemsOf<Item>({ adminUrl }: HubWithApi, path: string): Promise<Item[]> {
  return ((await (await fetch(`${adminUrl}/api/v1/${path}`)).json()) as { items: Item[] }).items;
}

/** The bridge's lasting connection to a mock. In a new cluster, the first one can come from an earlier coordinator. */
export function currentLink(
  nodes: readonly TestHub[],
  links: readonly MockConnection[],
): Promise<MockConnection> {
  return eventually(async () => {
    const owner = nodes[0]!.broker.hub.cluster.coordinatorOf('session', `${BRIDGE_CLIENT_ID_PREFIX}up`);
    const { broker } = nodes.find(({ broker }) => broker.hub.cluster.nodeId === owner)!;
    expect(await broker.messaging!.bridges.list()).toMatchObject([{ state: 'connected' }]);
    const open = links.filter(({ socket }) => socket.writable);
    expect(open).toHaveLength(1);
    return open[0]!;
  });
}

export interface Reading {
  readonly value: string;
  readonly timestampMs: number;
}

export async function readingsOf({ adminUrl }: HubWithApi, topic: string): Promise<Reading[]> {
  const text = await (
    await fetch(`${adminUrl}/api/v1/topics/${topic}/records?from=earliest&limit=10000`)
  ).text();
  const records = text
    .trim()
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line) as Reading);
  return records.map(({ value, timestampMs }) => ({ value, timestampMs }));
}

export const listBridges = (hub: HubWithApi) => itemsOf<BridgeView>(hub, 'mqtt/bridges');

export const reaches = (hub: HubWithApi, view: object) =>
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
