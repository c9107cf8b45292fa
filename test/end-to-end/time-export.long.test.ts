// `polylog consume` and the records route select by each record's own time.
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { startCluster, type TestCluster } from '../helpers/cluster.ts';
import { startHub, type TestHub } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { captureCommand } from '../src/cli/run-command.ts';

const DECEMBER = '@2025-12-01:@2026-01-01';
const TOPICS = '[topics.config]\n"retention.ms" = -1\n"segment.bytes" = 65536\n';
const PADDING = 'x'.repeat(20_000);

function clientOf(adminUrl: string) {
  const run = (command: string, input = '') =>
    captureCommand(command, input, { environment: { POLYLOG_ADMIN: adminUrl } });
  return {
    run,
    /** Appends one batch. Each record's key is its date. */
    async append(topic: string, dates: string[], { partition = 0, value = '' } = {}) {
      const records = dates.map((key) =>
        JSON.stringify({ key, value, partition, timestampMs: Date.parse(key) }),
      );
      expect(await run(`produce ${topic} --json`, records.join('\n'))).toMatchObject({ exitCode: 0 });
    },
    async keys(command: string) {
      const { exitCode, out, err } = await run(`consume ${command} --format %k`);
      expect({ exitCode, err }).toEqual({ exitCode: 0, err: '' });
      return out.split('\n').slice(0, -1);
    },
    async read(topic: string, query: string) {
      const text = await (await fetch(`${adminUrl}/api/v1/topics/${topic}/records?${query}`)).text();
      const lines = text
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line));
      return { keys: lines.slice(0, -1).map(({ key }) => key), ...lines.at(-1).end };
    },
  };
}

/** Fills several segments for each month, and hides one late reading in the middle of a batch of March. */
async function appendMonths({ append }: ReturnType<typeof clientOf>): Promise<void> {
  for (const month of ['2025-11', '2025-12', '2026-01', '2026-02', '2026-03', '2026-04']) {
    for (let day = 10; day < (month === '2025-12' ? 12 : 22); day++) {
      await append('months', [`${month}-${day}`], { value: PADDING });
      if (month === '2026-03' && day === 15)
        await append('months', ['2026-03-15', '2025-12-31', '2026-03-15']);
    }
  }
}

async function expectFewSegmentsRead({ read }: ReturnType<typeof clientOf>): Promise<void> {
  const { keys, scannedBytes } = await read('months', 'from=@2025-12-01&to=@2026-01-01');
  expect(keys).toEqual(['2025-12-10', '2025-12-11', '2025-12-31']);
  expect(scannedBytes).toBeLessThan((await read('months', '')).scannedBytes / 5);
}

describe.each([1, 3])('with %i node(s)', (nodes) => {
  let cluster: TestCluster | undefined;
  let hub: TestHub;
  let client: ReturnType<typeof clientOf>;
  const directory = temporaryDirectory();
  const create = async (name: string, partitions = 1) => {
    await hub.broker.hub.topics.create({ name, partitions, replicationFactor: 1, config: {} });
    await cluster?.settled();
    client = clientOf((cluster?.nodes.find((node) => node !== cluster!.leaderOf(name)) ?? hub).adminUrl);
  };
  beforeAll(async () => {
    if (nodes > 1) cluster = await startCluster({ toml: TOPICS });
    hub = cluster?.node(1) ?? (await startHub(directory.path, TOPICS));
  }, 60_000);
  afterAll(() => (cluster ?? hub).stop().finally(directory.remove));

  it('exports a late upload, page by page, and nothing outside the range', async () => {
    await create('readings', 2);
    await client.append('readings', ['2025-12-01', '2025-11-30', '2025-12-30', '2026-01-01', '2025-12-31']);
    await client.append('readings', ['2026-01-02', '2025-12-15'], { partition: 1 });
    const december = ['2025-12-01', '2025-12-15', '2025-12-30', '2025-12-31'];
    expect(await client.keys(`readings ${DECEMBER}`)).toEqual(december);
    expect(await client.keys('readings @2026-01-01')).toEqual(['2026-01-01', '2026-01-02']);
    expect(await client.keys('readings :@2025-12-01')).toEqual(['2025-11-30']);
    const paged: string[] = [];
    for (let query = 'from=@2025-12-01&to=@2026-01-01'; query !== 'cursor=null';) {
      const { keys, next } = await client.read('readings', `${query}&limit=1`);
      paged.push(...keys);
      query = `cursor=${next}`;
    }
    expect(paged).toEqual(december);
  });

  it('exports history that was imported after newer records', async () => {
    await create('imported');
    await client.append('imported', ['2026-06-01']);
    await client.append('imported', ['2025-12-24']);
    expect(await client.keys(`imported ${DECEMBER}`)).toEqual(['2025-12-24']);
  });

  it('skips the segments that cannot match', async () => {
    await create('months');
    await appendMonths(client);
    await expectFewSegmentsRead(client);
  });

  it('warns if the range begins before records that were deleted', async () => {
    await create('trimmed');
    await client.append('trimmed', ['2025-12-05', '2025-12-10', '2025-12-20']);
    expect(await client.keys(`trimmed ${DECEMBER}`)).toHaveLength(3);
    await hub.broker.hub.topics.partition('trimmed', 0).deleteRecords(1);
    for (const range of [DECEMBER, '0:3'])
      await expect
        .poll(() => client.run(`consume trimmed ${range} --format %k`))
        .toMatchObject({
          exitCode: 0,
          out: '2025-12-10\n2025-12-20\n',
          err: expect.stringMatching(/^warning: the range begins before the log of partition trimmed-0,/),
        });
    expect(await client.keys('trimmed @2025-12-10')).toHaveLength(2);
    expect(await client.keys('trimmed')).toHaveLength(2);
  });

  it('keeps a time as one position for a group, a reset and --follow', async () => {
    await create('billed');
    await client.append('billed', ['2025-12-30', '2026-01-02', '2025-12-31']);
    expect(await client.keys(`billed ${DECEMBER} --group billing`)).toEqual(['2025-12-30']);
    expect(await client.keys('billed :@2026-02-01 --group billing')).toEqual(['2026-01-02', '2025-12-31']);
    await client.run('groups reset billing --to time:2026-01-01');
    expect(await client.keys('billed --group billing')).toEqual(['2026-01-02', '2025-12-31']);
    expect(await client.keys('billed @2026-01-01 --follow -n 2')).toEqual(['2026-01-02', '2025-12-31']);
  });
});

it('skips segments after a restart', async () => {
  const directory = temporaryDirectory();
  let hub = await startHub(directory.path, TOPICS);
  onTestFinished(() => hub.stop().finally(directory.remove));
  await hub.broker.hub.topics.ensure('months');
  await appendMonths(clientOf(hub.adminUrl));
  await hub.stop();
  hub = await startHub(directory.path, TOPICS);
  await expectFewSegmentsRead(clientOf(hub.adminUrl));
});

it("skips segments on a follower's replica", async () => {
  const cluster = await startCluster({ toml: `${TOPICS}[[topic]]\nname = "months"\n` });
  onTestFinished(() => cluster.stop());
  const leader = cluster.leaderOf('months');
  await appendMonths(clientOf(leader.adminUrl));
  await leader.stop();
  await cluster.settled();
  await expectFewSegmentsRead(clientOf(cluster.leaderOf('months').adminUrl));
});
