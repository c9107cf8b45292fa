// Where a queue starts in the partitions that redirects add to it, and which limit they count against.
import { expect, it, onTestFinished, vi } from 'vitest';
import { mappingOf } from '../../../protocols/mapping/hub-mapping.ts';
import { PARTITIONS_MAX } from '../../../src/features/queues/limits.ts';
import { FairShare } from '../../../storage/base/fair-share.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { connect, subscribe } from '../../helpers/mqtt-operations.ts';
import { leave } from '../mqtt/sessions/persistence/sessions-fixture.ts';
import { BASE, type MappedHub, startMappedHub } from './hub-fixture.ts';

const JOB = { topic: 'enriched', headers: { 'mqtt.topic': 'jobs/1' } };

async function start(toml: string, directory?: string) {
  const running = await startMappedHub(toml, directory);
  onTestFinished(() => running.stop());
  return running;
}

async function join({ port }: MappedHub, name = 'q') {
  const client = await connect(port('mqtt'));
  expect(await subscribe(client, `$queue/${name}/jobs/#`)).toEqual([1]);
  return { client, next: async () => String((await client.expect('publish')).payload) };
}

it.each(['Kafka', 'HTTP'])(
  'starts at the first redirect that is written over %s after an upgrade',
  async (protocol) => {
    const directory = temporaryDirectory();
    onTestFinished(() => directory.remove());
    const first = await start(BASE, directory.path);
    // Release 0.4.0 has no index.
    vi.spyOn(mappingOf(first.hub).redirects, 'addAt').mockReturnValueOnce(undefined);
    await first.produce(JOB, 'old');
    await leave((await join(first)).client);
    if (protocol === 'Kafka') await first.produce(JOB, 'new');
    else await first.run('produce enriched --header mqtt.topic=jobs/1', 'new\n');
    await first.stop();
    const second = await start(BASE, directory.path);
    expect([...second.hub.mapping.redirectStarts('jobs/#').values()]).toEqual([1]);
    expect(await (await join(second)).next()).toBe('new');
  },
);

it('delivers no copy that precedes the queue once copies are followed', async () => {
  const running = await start(BASE);
  const copy = { ...JOB, headers: { ...JOB.headers, 'mqtt.client-id': 'app' } };
  await running.produce(copy, 'old');
  const worker = await join(running);
  await running.reload(`${BASE}copied_headers = "follow"\n`);
  await running.produce(copy, 'new');
  expect(await worker.next()).toBe('new');
});

it('adds mapped topics and new queues after redirects have reached their limit', async () => {
  const running = await start(BASE);
  const worker = await join(running);
  const take = vi.spyOn(FairShare.prototype, 'take');
  onTestFinished(() => take.mockRestore());
  await running.produce(JOB, 'redirected');
  expect(await worker.next()).toBe('redirected');
  for (const share of new Set(take.mock.contexts as FairShare[]))
    if (share.limit === PARTITIONS_MAX) share.limit = share.total;
  await running.produce({ ...JOB, topic: 'surplus' });
  const other = await join(running, 'other');
  await running.produce({ topic: 'jobs', key: 'jobs/2' }, 'mapped');
  expect([await worker.next(), await other.next()]).toEqual(['mapped', 'mapped']);
  expect(await running.hub.queues.ask('describe', 'q', {})).toMatchObject({
    problem: expect.stringContaining('redirected partitions'),
  });
});
