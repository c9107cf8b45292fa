// Last values whose records have left the log, and whose topics have retained messages.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { startCluster } from '../../../../helpers/cluster.ts';
import { connect, publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { StallFreeClock } from '../../../../helpers/stall-free-clock.ts';
import { captureCommand } from '../../../../src/cli/run-command.ts';
import { OFF, start } from './fixture.ts';

const RETAIN = { retain: true };

/** Returns what a `$last/a/#` subscription receives ahead of a new message, with `*` for the retain flag. */
async function subscribed(port: number): Promise<string[]> {
  const client = await connect(port, { properties: { receiveMaximum: 1 } });
  await subscribe(client, '$last/a/#', 'end');
  await publish(await connect(port), 'end');
  const texts: string[] = [];
  for (;;) {
    const { topic, payload, retain, messageId } = await client.expect('publish');
    if (topic === 'end') return texts.sort();
    texts.push(`${topic}=${payload}${retain ? '*' : ''}`);
    client.send({ cmd: 'puback', messageId });
  }
}

/** Only `a/quiet` and `a/back` end with their retained message. */
async function publishStates(port: number): Promise<void> {
  const client = await connect(port);
  await publish(client, 'a/back', { payload: 'offline' });
  for (const name of ['quiet', 'back', 'dead', 'cleared'])
    await publish(client, `a/${name}`, { payload: 'online', ...RETAIN });
  await publish(client, 'a/dead', { payload: 'offline' });
  await publish(client, 'a/cleared', { payload: '', ...RETAIN });
  await publish(client, 'a/reading', { payload: '21' });
}

async function deleteAll({ broker }): Promise<void> {
  for (const log of broker.hub.topics.get('a').partitions)
    expect(await log.deleteRecords(log.highWatermark)).toEqual({ logStartOffset: log.highWatermark });
}

async function stateRecordsOf({ broker: { hub } }, key: string): Promise<string[]> {
  const records: string[] = [];
  for (const log of hub.topics.get('__mqtt_retained').partitions) {
    const cursor = hub.cursor();
    cursor.reset(await log.read({ offset: 0, maxBytes: 1_000_000, upTo: 'highWatermark' }));
    while (cursor.nextBatch())
      while (cursor.nextRecord())
        if (cursor.bytes.toString('utf8', cursor.keyStart, cursor.keyEnd) === key)
          records.push(cursor.valueStart < 0 ? 'tombstone' : 'mark');
  }
  return records;
}

const EXPECTED = { 'a/back': 'online', 'a/quiet': 'online' };
const RECEIVED = ['a/back=online*', 'a/quiet=online*'];

test.each([1, 4])(
  'a retained message outlasts its record unless a later one followed, in %i partitions',
  async (count) => {
    const hub = await start();
    await hub.createTopic('a', count);
    await publishStates(hub.current().mqttPort);
    await deleteAll(hub.current());
    expect(await hub.values('a/#')).toEqual(EXPECTED);
    expect(await subscribed(hub.current().mqttPort)).toEqual(RECEIVED);
    const first = await hub.page('a/#', '&limit=1');
    expect(first.items).toMatchObject([{ topic: 'a/back', bytes: 6, qos: 1, retain: true, kafkaTopic: 'a' }]);
    expect((await hub.page('a/#', `&cursor=${first.next}`)).items).toMatchObject([{ topic: 'a/quiet' }]);

    await hub.crash();
    expect(await hub.values('a/#')).toEqual(EXPECTED);
    await hub.restart();
    await hub.publish({ 'a/quiet': 'live' });
    expect(await hub.values('a/#')).toEqual({ ...EXPECTED, 'a/quiet': 'live' });
  },
);

test('retention at a start does not uncover a retained message that a record of the last run outdated', async () => {
  const hub = await start();
  await publishStates(hub.current().mqttPort);
  await hub.restart('[storage]\ncheck_interval = "100ms"\n[topics.config]\n"retention.ms" = 1\n');
  await expect.poll(() => hub.current().broker.hub.topics.partition('a', 0)!.logStartOffset).toBe(8);
  expect(await hub.values('a/#')).toEqual(EXPECTED);
});

test('a shutdown keeps the records whose removal is waiting for the index', async () => {
  const hub = await start();
  await publishStates(hub.current().mqttPort);
  const { broker } = hub.current();
  const log = broker.hub.topics.partition('a', 0)!;
  const { lastValues } = broker.messaging!;
  // The front end closes before retention stops.
  vi.spyOn(lastValues.retained, 'confirmLoaded').mockImplementationOnce(async () => {
    await lastValues.close();
    return true;
  });
  expect(await log.deleteRecords(log.highWatermark)).toHaveProperty('refused');
  await hub.restart();
  expect(await hub.values('a/dead')).toEqual({ 'a/dead': 'offline' });
  await deleteAll(hub.current());
  expect(await hub.values('a/#')).toEqual(EXPECTED);
});

test('a change to the mapping does not uncover an outdated retained message', async () => {
  const rule = '[[mapping]]\nmatch = "plant/#"\ntopic = "meters"\n';
  const hub = await start();
  await publishStates(hub.current().mqttPort);
  await deleteAll(hub.current());
  await hub.reload(rule);
  expect(await hub.values('a/#')).toEqual(EXPECTED);
  await hub.publish({ 'a/new': '1' });
  await hub.restart('');
  expect(await hub.values('a/#')).toEqual({ ...EXPECTED, 'a/new': '1' });
});

test('a restore does not uncover a superseded retained message, and a new one stands in again', async () => {
  const hub = await start();
  await publishStates(hub.current().mqttPort);
  await deleteAll(hub.current());
  const archive = join(hub.dataDirectory(), '..', 'backup');
  const run = async (command: string) =>
    expect(await captureCommand(command, '', {})).toMatchObject({ exitCode: 0 });
  await run(`backup ${archive} --admin ${hub.current().adminUrl}`);
  await hub.restart('', async () => {
    rmSync(hub.dataDirectory(), { recursive: true });
    await run(`restore ${archive} ${hub.dataDirectory()}`);
  });
  expect(await hub.values('a/#')).toEqual(EXPECTED);
  expect(await subscribed(hub.current().mqttPort)).toEqual(RECEIVED);
  await hub.publish({ 'a/dead': 'revived' }, RETAIN);
  await deleteAll(hub.current());
  await hub.crash();
  expect(await hub.values('a/#')).toEqual({ ...EXPECTED, 'a/dead': 'revived' });
});

test('a superseded message stays retained, is marked once, and loses its mark when it is cleared', async () => {
  const hub = await start();
  const marks = () => stateRecordsOf(hub.current(), '\0sa/dead');
  await publishStates(hub.current().mqttPort);
  await deleteAll(hub.current());
  await hub.publish({ 'a/dead': 'still offline' });
  await deleteAll(hub.current());
  expect(await marks()).toEqual(['mark']);
  const client = await hub.connect();
  await subscribe(client, 'a/dead');
  expect(await client.expect('publish')).toMatchObject({ payload: Buffer.from('online'), retain: true });
  await hub.publish({ 'a/dead': '' }, RETAIN);
  expect(await marks()).toEqual(['mark', 'tombstone']);
});

test('a tombstone in another partition hides a retained message, also after both have left the log', async () => {
  const hub = await start();
  await hub.createTopic('a', 2);
  await hub.publish({ 'a/1': 'online' }, RETAIN);
  const partition = 1 - (await hub.page('a/1')).items[0].partition;
  await (await hub.producer()).send({ topic: 'a', messages: [{ key: 'a/1', partition, value: null }] });
  await deleteAll(hub.current());
  expect(await hub.values()).toEqual({});
  await hub.crash();
  expect(await hub.values()).toEqual({});
});

test('a new index finds the retained messages whose records are gone, and forgets a cleared one', async () => {
  const hub = await start(OFF);
  await hub.publish({ 'a/1': 'online', 'a/2': 'online' }, RETAIN);
  await deleteAll(hub.current());
  await hub.restart('', () => rmSync(join(hub.dataDirectory(), 'last-values.cache'), { force: true }));
  expect(await hub.values()).toEqual({ 'a/1': 'online', 'a/2': 'online' });
  await hub.current().broker.messaging!.retained.clear('a/1');
  expect(await hub.values()).toEqual({ 'a/2': 'online' });
  await hub.current().broker.hub.topics.delete('a');
  expect(await hub.values()).toEqual({});
});

test('every node of a cluster has the same values, also without a replica and after a restart', async () => {
  const listener = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n';
  const cluster = await startCluster({
    clock: new StallFreeClock(),
    toml: `${listener}[[topic]]\nname = "a"\nreplication_factor = 1\n`,
  });
  onTestFinished(() => cluster.stop());
  const values = async ({ adminUrl }) => {
    const { items } = await (await fetch(`${adminUrl}/api/v1/mqtt/last-values?filter=a/%23`)).json();
    return Object.fromEntries(items.map(({ topic, value }) => [topic, value]));
  };
  await publishStates(cluster.node(1).mqttPort);
  // An earlier outage of the retained table must not keep the leader from marking.
  const { hub, messaging } = cluster.leaderOf('a').broker;
  await messaging!.lastValues.refresh();
  const refresh = vi
    .spyOn(hub.cluster.multiNode!.dataPlane, 'refreshOffsets')
    .mockResolvedValue(hub.topics.get('__mqtt_retained').partitions);
  await subscribe(await connect(cluster.leaderOf('a').mqttPort), 'other');
  refresh.mockRestore();
  await deleteAll(cluster.leaderOf('a'));
  // The other nodes never read the deleted records.
  for (const node of cluster.nodes)
    expect(node.broker.messaging!.lastValues.status().topics > 0).toBe(node === cluster.leaderOf('a'));
  for (const node of cluster.nodes) {
    await expect.poll(() => values(node)).toEqual(EXPECTED);
    expect(await subscribed(node.mqttPort)).toEqual(RECEIVED);
  }
  const { nodeId } = cluster.nodes.find((node) => node !== cluster.leaderOf('a'))!;
  await cluster.node(nodeId).stop();
  const restarted = await cluster.start(nodeId);
  await cluster.settled();
  expect(await values(restarted)).toEqual(EXPECTED);
});
