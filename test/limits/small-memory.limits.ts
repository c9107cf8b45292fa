// Ordinary loads on a hub with 256 MiB. The kernel can drop mapped files, so only anonymous memory is counted.
import { readFileSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { recordBatch } from '../helpers/raw-kafka.ts';
import { LimitedHub, MIB } from './harness/limited-hub.ts';
import { connectMany, MqttSocket, times } from './harness/mqtt-socket.ts';

const LIMIT_MIB = 256;
const ANONYMOUS_MIB_MAX = 240;
const WAIT = { timeout: 100_000, interval: 500 };

const persistent = (clientId: string) => ({
  clientId,
  clean: false,
  properties: { sessionExpiryInterval: 3600 },
});

async function start() {
  const hub = await LimitedHub.start('[storage]\ncheck_interval = "2s"', '', LIMIT_MIB);
  let peakMiB = 0;
  const sampler = setInterval(() => {
    const status = readFileSync(`/proc/${hub.process.pid}/status`, 'utf8');
    peakMiB = Math.max(peakMiB, (Number(/^RssAnon:\s+(\d+)/m.exec(status)?.[1]) * 1024) / MIB);
  }, 20);
  onTestFinished(() => {
    clearInterval(sampler);
    return hub.stop();
  });
  const expectWithinLimit = () => {
    console.log(`peak anonymous memory: ${Math.round(peakMiB)} MiB`);
    expect(peakMiB).toBeLessThanOrEqual(ANONYMOUS_MIB_MAX);
    expect(hub.process.log()).not.toContain('memory-short');
  };
  return { hub, expectWithinLimit };
}

it('stays within its memory through a producer, a plot and a compaction beside 1,000 devices', async () => {
  const { hub, expectWithinLimit } = await start();
  const devices = await connectMany(hub, 1000, (index) => persistent(`d${index}`));
  await Promise.all(devices.map((device, index) => device.subscribe([`greedy/${index}/cmd`], 1)));
  const readings = times(5000, (index) => ({
    key: Buffer.from(`greedy/${index % 1000}/power`),
    value: Buffer.from(`{"watts":${index},"volts":230.1,"note":"measured at the main panel"}`),
    headers: [],
  }));
  const batch = recordBatch(readings, { timestampsMs: readings.map(() => Date.now()) });
  const kafka = await hub.kafka('greedy');
  const responses = await Promise.all(times(200, () => kafka.produce('greedy', 0, batch)));
  expect(responses.filter(({ error }) => error !== 0)).toEqual([]);

  const plot = await hub.http('admin', '/series?filter=greedy/7/power&field=watts&from=-1h&step=1m');
  const { points } = (await plot.json()).series[0];
  expect(points.reduce((sum, { count }) => sum + count, 0)).toBe(1000);
  await expect.poll(() => hub.metric('polylog_series_disk_cache_building'), WAIT).toBe(0);

  const body = JSON.stringify({ config: { 'cleanup.policy': 'compact' } });
  expect((await hub.http('admin', '/topics/greedy', { method: 'PATCH', body })).status).toBe(200);
  await expect
    .poll(() => hub.process.log(), WAIT)
    .toMatch(/compaction\.done.*greedy|greedy.*compaction\.done/);
  expectWithinLimit();
});

it('stays within its memory with 600 topics of 60 KB and 5,000 of 128 levels', async () => {
  const { hub, expectWithinLimit } = await start();
  const long = times(600, (index) => `greedy/${'x'.repeat(60_000)}/${index}`);
  const deep = times(5000, (index) => `greedy/${times(127, (level) => `${level}-${index}`).join('/')}`);
  const away = await MqttSocket.connect(hub, 'greedy', persistent('away'));
  await away.subscribe(['greedy/+/7', deep[7]!], 1);
  away.socket.end();
  await away.next('disconnect');
  const sender = await MqttSocket.connect(hub, 'greedy');
  expect(new Set(await sender.publish([...long, ...deep]))).toEqual(new Set([0]));
  const back = await MqttSocket.connect(hub, 'greedy', persistent('away'));
  for (const topic of [long[7], deep[7]]) expect((await back.next('publish'))?.topic).toBe(topic);
  expectWithinLimit();
});
