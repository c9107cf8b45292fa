// Editing a bridge drops nothing that it still matches, and its losses are listed until they are dismissed.
import { readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { openMetaStore } from '../../storage/index.ts';
import { startCluster } from '../helpers/cluster.ts';
import { copyCrashImage } from '../helpers/crash-image.ts';
import { startHub, type TestHub } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { startPoorLink } from '../helpers/poor-link.ts';
import { eventually } from '../helpers/wait.ts';
import { captureCommand } from '../src/cli/run-command.ts';
import { validConfig } from '../src/config/fixtures.ts';
import { bridgeTo, itemsOf, LISTENER, reaches, readingsOf } from './bridge-fixture.ts';

vi.setConfig({ testTimeout: 60_000 });

const SETTINGS = ['topics.state_partitions=1'];
const out = (...filters: string[]) => `out = ${JSON.stringify(filters)}\n`;
const numbered = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, at) => `${prefix}${at}`);

async function command({ adminUrl }: TestHub, line: string): Promise<string> {
  const { out, err } = await captureCommand(line, '', { environment: { POLYLOG_ADMIN: adminUrl } });
  return out + err;
}

async function lossesOf(hub: TestHub): Promise<string[]> {
  const problems = await itemsOf<{ kind: string; message: string }>(hub, 'problems');
  return problems.flatMap(({ kind, message }) =>
    kind === 'bridge-dropping' ? /messages: (.*)\. To/.exec(message)![1]! : [],
  );
}

const untilLost = (hub: TestHub, ...losses: string[]) =>
  eventually(async () => expect(await lossesOf(hub)).toEqual(losses));

/** Resolves when the values are stored. */
async function publish({ mqttPort }: TestHub, topic: string, values: readonly string[], qos: 0 | 1 = 1) {
  const client = await mqttJsOn(mqttPort, 5);
  await Promise.all(values.map((value) => client.publishAsync(topic, value, { qos })));
  await client.publishAsync('plant-local', '', { qos: 1 });
  await client.endAsync();
}

async function startNode(toml: string) {
  const { path, remove } = temporaryDirectory();
  const node = {
    hub: await startHub(path, toml, {}, SETTINGS),
    async restart(text = toml) {
      await node.hub.stop();
      node.hub = await startHub(path, text, {}, SETTINGS);
    },
    /** Restarts from the files that kill -9 would leave. */
    async crash(beforeStart: () => void) {
      const image = `${path}-crashed`;
      copyCrashImage(path, image);
      await node.hub.stop();
      rmSync(path, { recursive: true });
      renameSync(image, path);
      beforeStart();
      node.hub = await startHub(path, toml, {}, SETTINGS);
    },
  };
  onTestFinished(() => node.hub.stop().finally(remove));
  return node;
}

async function startCentre() {
  const { hub } = await startNode('');
  const link = await startPoorLink(hub.mqttPort);
  onTestFinished(link.close);
  link.isDown = true;
  return { link, received: async () => (await readingsOf(hub, 'plant')).map(({ value }) => value) };
}

async function startOutage(settings: string) {
  const { link, received } = await startCentre();
  const edge = await startNode(bridgeTo(link.port, settings));
  return { link, received, edge, edit: (next: string) => edge.restart(bridgeTo(link.port, next)) };
}

const QOS_0 = 'at QoS 0 during outages, which store_and_forward = true would queue';

describe('an edit during an outage', () => {
  test('that widens a filter sends the queue, and no older record that only the new filter matches', async () => {
    const { link, received, edge, edit } = await startOutage(out('plant/1/#'));
    await publish(edge.hub, 'plant/1/a', numbered('queued', 20));
    await publish(edge.hub, 'plant/2/a', ['private']);
    await edit(out('plant/+/a'));
    await publish(edge.hub, 'plant/2/a', ['later']);
    await edit(out('plant/#'));
    await edit(out('plant/#'));
    await reaches(edge.hub, { queued: 21 });
    link.isDown = false;
    await reaches(edge.hub, { state: 'connected', lag: 0, sent: 21, dropped: 0 });
    expect(await received()).toEqual([...numbered('queued', 20), 'later']);
    expect(await lossesOf(edge.hub)).toEqual([]);
  });

  test('that narrows a filter sends what it still matches, and lists the others', async () => {
    const { link, received, edge, edit } = await startOutage(out('plant/#'));
    await publish(edge.hub, 'plant/2/a', numbered('leak', 5));
    await publish(edge.hub, 'plant/1/a', numbered('queued', 3));
    await edit(out('plant/1/#'));
    await publish(edge.hub, 'plant/2/a', ['private']);
    link.isDown = false;
    await reaches(edge.hub, { state: 'connected', lag: 0, sent: 3, dropped: 5 });
    expect(await received()).toEqual(numbered('queued', 3));
    await edit(out('plant/1/#'));
    expect(await lossesOf(edge.hub)).toEqual(['5 excluded by a change of the filters']);
  });

  test('keeps the queue of more filters than a session can store as ended', async () => {
    const filters = numbered('plant/', 150).map((topic) => `${topic}/${'x'.repeat(900)}`);
    const { link, received, edge, edit } = await startOutage(out(...filters));
    await publish(edge.hub, filters[7]!, ['queued']);
    await edit(out('plant/#'));
    link.isDown = false;
    await reaches(edge.hub, { state: 'connected', lag: 0, sent: 1, dropped: 0 });
    expect(await received()).toEqual(['queued']);
    await edit(out('plant/#'));
    expect(await edge.hub.broker.messaging!.subscribers.read('$bridge/up')).toMatchObject({
      filters: { length: 2 },
    });
  });
});

describe('deleting the session', () => {
  test('of a configured bridge drops only its backlog', async () => {
    const { link, received } = await startCentre();
    // With the default delay, no attempt to connect would create a deleted session again in time.
    const edge = await startNode(bridgeTo(link.port, out('plant/#')).replace('20ms', '30s'));
    await publish(edge.hub, 'plant/a', numbered('old', 10));
    expect(await command(edge.hub, 'sessions delete $bridge/up')).toMatch(/^Deleted/i);
    await publish(edge.hub, 'plant/a', numbered('new', 35));
    link.isDown = false;
    await edge.restart();
    await reaches(edge.hub, { state: 'connected', lag: 0, sent: 35, dropped: 0 });
    expect(await received()).toEqual(numbered('new', 35));
  });

  test('of a removed bridge deletes it', async () => {
    const { edge } = await startOutage(out('plant/#'));
    await edge.restart('');
    await command(edge.hub, 'sessions delete $bridge/up');
    expect(await itemsOf(edge.hub, 'mqtt/sessions')).toEqual([]);
  });
});

describe('QoS 0 messages of an outage', () => {
  test('are listed during it and afterwards, and only once', async () => {
    const { link, edge, edit } = await startOutage(out('plant/#'));
    await publish(edge.hub, 'plant/a', numbered('kept', 4));
    expect(await lossesOf(edge.hub)).toEqual([]);
    await publish(edge.hub, 'plant/a', numbered('', 30), 0);
    await publish(edge.hub, 'yard/a', numbered('', 9), 0);
    await untilLost(edge.hub, `30 ${QOS_0}`);
    await publish(edge.hub, 'plant/a', numbered('', 10), 0);
    await reaches(edge.hub, { state: 'disconnected', queued: 4, dropped: 40, undismissed: { lost: 40 } });
    expect(await command(edge.hub, 'bridges list')).toContain('store_and_forward');
    await edit(out('plant/#'));
    await untilLost(edge.hub, `40 ${QOS_0}`);
    link.isDown = false;
    await reaches(edge.hub, { state: 'connected', lag: 0, sent: 4, dropped: 40 });
    await edit(out('plant/#'));
    expect(await lossesOf(edge.hub)).toEqual([`40 ${QOS_0}`]);
    expect(await (await fetch(`${edge.hub.adminUrl}/metrics`)).text()).toContain(
      'bridge_lost{bridge="up"} 40\n',
    );
  });

  test('stay dismissed when the bridge connects, and hide no later ones', async () => {
    const { link, edge, edit } = await startOutage(out('plant/#'));
    await publish(edge.hub, 'plant/a', ['kept']);
    await publish(edge.hub, 'plant/a', numbered('', 30), 0);
    await untilLost(edge.hub, `30 ${QOS_0}`);
    expect(await command(edge.hub, 'bridges dismiss up')).toBe('Lost messages dismissed: 30.\n');
    await edit(out('plant/#'));
    expect(await lossesOf(edge.hub)).toEqual([]);
    await publish(edge.hub, 'plant/a', numbered('', 2), 0);
    link.isDown = false;
    await reaches(edge.hub, { state: 'connected', lag: 0, sent: 1, undismissed: { lost: 2 } });
  });

  test('are no loss with store_and_forward', async () => {
    const { edge } = await startOutage(`${out('plant/#')}store_and_forward = true`);
    await publish(edge.hub, 'plant/a', numbered('', 30), 0);
    await reaches(edge.hub, { queued: 30, dropped: 0, undismissed: { lost: 0 } });
  });
});

describe('QoS 0 messages that were forwarded before a crash', () => {
  const UNCERTAIN = 'up to 100 at QoS 0 may have been lost in a crash';

  async function crashAfterForwarding(isDown: boolean) {
    const outage = await startOutage(out('plant/#'));
    const { link, edge } = outage;
    link.isDown = false;
    await reaches(edge.hub, { state: 'connected' });
    await publish(edge.hub, 'plant/a', numbered('', 100), 0);
    await reaches(edge.hub, { sent: 100 });
    await edge.crash(() => (link.isDown = isDown));
    return outage;
  }

  test('are listed as uncertain, and not counted as dropped', async () => {
    const { edge } = await crashAfterForwarding(false);
    await reaches(edge.hub, { state: 'connected', lag: 0, undismissed: { hasUnknownLoss: true } });
    await untilLost(edge.hub, UNCERTAIN);
    await reaches(edge.hub, { dropped: 0, droppedOffline: 0, undismissed: { lost: 0 } });
    expect(await command(edge.hub, 'status')).not.toContain('has not forwarded');
    await command(edge.hub, 'bridges dismiss up');
    await edge.restart();
    expect(await lossesOf(edge.hub)).toEqual([]);
  });

  test('leave the losses of the next outage exact', async () => {
    const { link, edge } = await crashAfterForwarding(true);
    await publish(edge.hub, 'plant/a', numbered('', 7), 0);
    await untilLost(edge.hub, `7 ${QOS_0}; ${UNCERTAIN}`);
    await edge.restart();
    await untilLost(edge.hub, `7 ${QOS_0}; ${UNCERTAIN}`);
    link.isDown = false;
    await reaches(edge.hub, { state: 'connected', lag: 0, dropped: 7 });
    await edge.restart();
    expect(await lossesOf(edge.hub)).toEqual([`7 ${QOS_0}; ${UNCERTAIN}`]);
  });

  test('stay dismissed when the bridge connects', async () => {
    const { link, edge } = await crashAfterForwarding(true);
    await untilLost(edge.hub, UNCERTAIN);
    await command(edge.hub, 'bridges dismiss up');
    link.isDown = false;
    await reaches(edge.hub, { state: 'connected', lag: 0 });
    expect(await lossesOf(edge.hub)).toEqual([]);
  });

  test('are none if the crash came during an outage', async () => {
    const { edge } = await startOutage(out('plant/#'));
    await publish(edge.hub, 'plant/a', numbered('', 30), 0);
    await edge.crash(() => {});
    await untilLost(edge.hub, `30 ${QOS_0}`);
  });

  test("are uncertain after the loss of a cluster's node", async () => {
    const { link } = await startCentre();
    link.isDown = false;
    const cluster = await startCluster({ toml: LISTENER + bridgeTo(link.port, out('plant/#')) });
    onTestFinished(() => cluster.stop());
    await cluster.electPreferred();
    const ownerId = cluster.nodes[0]!.broker.hub.cluster.coordinatorOf('session', '$bridge/up');
    const other = cluster.nodes.find(({ nodeId }) => nodeId !== ownerId)!;
    await reaches(other, { state: 'connected', nodeId: ownerId });
    await publish(other, 'plant/a', ['creates the topic']);
    await reaches(other, { sent: 1, lag: 0 });
    await publish(other, 'plant/a', numbered('', 100), 0);
    await reaches(other, { sent: 101 });
    cluster.kill(ownerId);
    await cluster.settled();
    await reaches(other, { state: 'connected', lag: 0, dropped: 0, undismissed: { lost: 0 } });
    await untilLost(other, UNCERTAIN);
  });
});

test('the queue in a deleted topic is listed, and the deletion of another topic is not', async () => {
  const { edge } = await startOutage(out('plant/#', 'yard/#'));
  await publish(edge.hub, 'plant/a', numbered('', 21));
  await reaches(edge.hub, { queued: 21 });
  await command(edge.hub, 'topics delete plant-local');
  await command(edge.hub, 'topics delete plant');
  expect(await lossesOf(edge.hub)).toEqual(['21 in deleted topics']);
  await publish(edge.hub, 'yard/a', ['not sampled']);
  await command(edge.hub, 'topics delete yard');
  await edge.restart();
  expect((await lossesOf(edge.hub))[0]).toMatch(
    /^(21 in deleted topics; an unknown number|22 in deleted topics)/,
  );
});

test('neither a message to the local prefix itself nor a deleted topic that has crossed is a loss', async () => {
  const { link, edge } = await startOutage(`${out('#')}local_prefix = "plant/"`);
  link.isDown = false;
  await publish(edge.hub, 'plant', ['outside']);
  await publish(edge.hub, 'plant/a', ['inside']);
  await reaches(edge.hub, { state: 'connected', sent: 1, lag: 0 });
  await command(edge.hub, 'topics delete plant');
  expect(await lossesOf(edge.hub)).toEqual([]);
});

test('the stored form of losses is read', async () => {
  const { edge } = await startOutage(out('plant/#'));
  const entries = JSON.parse(readFileSync(new URL('../fixtures/losses-1.json', import.meta.url), 'utf8'));
  await edge.hub.stop();
  const store = await openMetaStore(join(edge.hub.broker.hub.settings.dataDirectory, 'meta'));
  await store.transact({ put: entries });
  await store.close();
  await edge.restart();
  await reaches(edge.hub, { undismissed: { lost: 1935, hasUnknownLoss: true } });
});

test('a cluster widens a filter, drops a backlog and keeps losses, through any node and a failover', async () => {
  const { link, received } = await startCentre();
  const toml = (filter: string) => LISTENER + bridgeTo(link.port, out(filter));
  const cluster = await startCluster({ toml: toml('plant/1/#') });
  onTestFinished(() => cluster.stop());
  const ownerId = () => cluster.nodes[0]!.broker.hub.cluster.coordinatorOf('session', '$bridge/up');
  const other = () => cluster.nodes.find(({ nodeId }) => nodeId !== ownerId())!;
  await reaches(other(), { state: 'disconnected', nodeId: ownerId() });
  await publish(other(), 'plant/1/a', numbered('old', 10));
  expect(await command(other(), 'sessions delete $bridge/up')).toMatch(/^Deleted/i);
  await publish(other(), 'plant/1/a', numbered('queued', 20));
  await publish(other(), 'plant/2/a', ['private']);
  const { bridges } = validConfig(toml('plant/#')).broker.mqtt;
  for (const { broker } of cluster.nodes)
    await broker.reconfigure({ ...broker.config, mqtt: { ...broker.config.mqtt, bridges } });
  await reaches(other(), { state: 'disconnected', queued: 20 });
  await publish(other(), 'plant/2/a', numbered('', 7), 0);
  await untilLost(other(), `7 ${QOS_0}`);
  link.isDown = false;
  await reaches(other(), { state: 'connected', lag: 0, sent: 20 });
  expect(await received()).toEqual(numbered('queued', 20));

  await cluster.node(ownerId()).stop();
  await cluster.settled();
  await reaches(other(), { state: 'connected', undismissed: { lost: 7 } });
  expect(await command(other(), 'bridges dismiss up')).toBe('Lost messages dismissed: 7.\n');
  expect(await lossesOf(other())).toEqual([]);
});
