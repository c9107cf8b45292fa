// A burst for many devices on a hub with access rules and receipts.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { countDecodedRecords } from '../helpers/decoded-records.ts';
import { type Connected, subscribe } from '../helpers/mqtt-operations.ts';
import { PERSISTENT, ping } from '../protocols/mqtt/sessions/persistence/sessions-fixture.ts';
import { type CommandHubs, startCommandHubs } from './command-hubs.ts';
import { acknowledge } from './commands-fixture.ts';

const IDS = Array.from({ length: 100 }, (_, index) => `c${index}`);
const SMALL_WINDOW = { ...PERSISTENT, properties: { ...PERSISTENT.properties, receiveMaximum: 10 } };

async function take(client: Connected, count: number): Promise<string[]> {
  const payloads: string[] = [];
  while (payloads.length < count) payloads.push(await acknowledge(client));
  return payloads;
}

describe.each([1, 3])('on %i nodes', (nodeCount) => {
  let hubs: CommandHubs;
  beforeAll(async () => {
    hubs = await startCommandHubs(nodeCount);
  });
  afterAll(() => hubs.stop());

  async function connectFleet(name: string, size: number): Promise<Connected[]> {
    const connect = async (id: string) => {
      const client = await hubs.site.device(`${name}-${id}`, SMALL_WINDOW);
      await subscribe(client, { topic: `commands/${name}`, qos: 1 });
      return client;
    };
    return Promise.all(IDS.slice(0, size).map(connect));
  }

  it('decodes commands once for all devices, and writes the receipts of each', async () => {
    const fleet = await connectFleet('pumps', 20);
    const decoded = countDecodedRecords('commands');
    await hubs.site.send('pumps', IDS);
    for (const payloads of await Promise.all(fleet.map((client) => take(client, IDS.length))))
      expect(payloads).toEqual(IDS);
    expect(decoded()).toBeGreaterThan(IDS.length);
    expect(decoded()).toBeLessThan(5 * IDS.length);
    await hubs.site.expectReceipts(
      'pumps-c19',
      IDS.map((id) => `${id} acknowledged`),
    );
  });

  it('continues a burst on the connection that takes a session over', async () => {
    const fleet = await connectFleet('valves', 6);
    await hubs.site.send('valves', IDS);
    const first = await take(fleet.pop()!, 30);
    await hubs.site.expectReceipts(
      'valves-c5',
      first.map((id) => `${id} acknowledged`),
    );
    const successor = await hubs.site.device('valves-c5', SMALL_WINDOW);
    expect([...first, ...(await take(successor, IDS.length - 30))]).toEqual(IDS);
    await ping(successor);
    for (const client of fleet) expect(await take(client, IDS.length)).toEqual(IDS);
  });
});
