// Random histories of sessions among enough partitions to use shared checkpoints.
import * as fc from 'fast-check';
import { expect, it, onTestFinished } from 'vitest';
import { type Connected, connect as connectTo, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { BASE, rule, startMappedHub } from '../../../mapping/hub-fixture.ts';
import { settle } from '../../delivery/dispatch/delivery-fixture.ts';
import { serve } from '../../front-end-fixture.ts';
import { crash, leave, message, PERSISTENT, ping } from './sessions-fixture.ts';

const TOPICS = 70;

it('queues under a new mapping rule only the records that arrived after the session left', async () => {
  const toml = `${BASE}[[topic]]\nname = "wide"\npartitions = ${TOPICS}\n`;
  const node = await startMappedHub(toml);
  onTestFinished(async () => void (await node.stop()));
  const resume = () => connectTo(node.port('mqtt'), { clientId: 'valve', ...PERSISTENT });
  const valve = await resume();
  await subscribe(valve, 'valve/7');
  // With so many moved partitions, the session omits the unrelated ones.
  for (let index = 0; index < 20; index++) await node.produce({ topic: `t${index}`, key: '7' }, 'passed');
  await leave(valve);
  await node.produce({ topic: 't3', key: '7' }, 'queued');
  await node.reload(toml + rule('valve/{id}', { topic: 't3', key: '{id}' }));
  expect(String((await message(await resume())).payload)).toBe('queued');
});

const STEP = fc.record({
  action: fc.constantFrom(
    ...([
      'toggle',
      'toggle',
      'subscribe',
      'publish',
      'publish',
      'flood',
      'wait',
      'recreate',
      'crash',
    ] as const),
  ),
  device: fc.nat(1),
  // The last two topics do not exist at first.
  topic: fc.integer({ min: TOPICS - 3, max: TOPICS + 1 }).map((index) => `t${index}`),
});

interface Device {
  readonly clientId: string;
  readonly topics: Set<string>;
  queued: string[];
  client?: Connected | undefined;
}

async function expectQueue({ client, queued }: Device): Promise<void> {
  if (client === undefined) return;
  const payloads: string[] = [];
  while (payloads.length < queued.length) {
    const { payload, messageId } = await message(client);
    payloads.push(String(payload));
    client.send({ cmd: 'puback', messageId: messageId! });
  }
  expect(payloads.sort()).toEqual(queued.splice(0).sort());
  await settle();
  await ping(client);
}

it.each(
  (await fc.sample(fc.array(STEP, { minLength: 80, maxLength: 80 }), { numRuns: 12 })).map((steps) => ({
    steps,
  })),
)('delivers exactly the messages of each subscription in history %#', async ({ steps }) => {
  let broker = await serve();
  const { hub } = broker;
  let connect = (clientId: string) => broker.client(5, { clientId, ...PERSISTENT });
  const devices = ['a', 'b'].map((clientId): Device => ({ clientId, topics: new Set(), queued: [] }));
  let count = 0;
  const publish = async (topic: string) => {
    const value = `${topic}:${count++}`;
    await hub.produce(topic, { value });
    for (const { topics, queued } of devices) if (topics.has(topic)) queued.push(value);
  };
  const flood = () => Promise.all(Array.from({ length: TOPICS }, (_, index) => publish(`t${index}`)));
  await flood();
  for (const { action, topic, ...step } of steps) {
    const device = devices[step.device]!;
    if (action === 'publish') await publish(topic);
    else if (action === 'flood') await flood();
    else if (action === 'wait') hub.clock.advance(step.device === 0 ? 100 : 65_000);
    else if (action === 'recreate') {
      await hub.topics.delete(topic);
      for (const each of devices) each.queued = each.queued.filter((value) => !value.startsWith(topic));
    } else if (action === 'crash') {
      hub.clock.advance(1000);
      await settle();
      const reconnect = await crash(broker);
      broker = { ...broker, frontEnd: reconnect.frontEnd };
      connect = reconnect;
      for (const each of devices) each.client = undefined;
    } else if (action === 'toggle' && device.client !== undefined) {
      await leave(device.client);
      device.client = undefined;
    } else {
      device.client ??= await connect(device.clientId);
      await expectQueue(device);
      if (action === 'subscribe') await subscribe(device.client, ...device.topics.add(topic));
    }
    for (const each of devices) await expectQueue(each);
  }
});
