// The Records screen omits nothing without a notice, and its times mean the same in every zone.
import { beforeAll, expect, it } from 'vitest';
import { Dashboard } from './dashboard.ts';
import { Site } from './site.ts';

const site = new Site(false);
const ui = new Dashboard(site);

const START_MS = Math.floor(Date.now() / 60_000 - 60) * 60_000;
const timeOf = (second: number) => new Date(START_MS + second * 1000).toISOString();
let producer: Awaited<ReturnType<Site['producer']>>;

const send = (topic: string, length: number, message: (index: number) => object) =>
  producer.send({
    topic,
    messages: Array.from({ length }, (_, index) => ({ value: '', ...message(index) })),
  });
const linesOf = (file: Buffer) => String(file).trim().split('\n');

async function setZone(timezoneId: string) {
  const session = await ui.page.context().newCDPSession(ui.page);
  await session.send('Emulation.setTimezoneOverride', { timezoneId });
  return () => session.send('Emulation.setTimezoneOverride', { timezoneId: '' });
}

beforeAll(async () => {
  producer = await site.producer();
  for (const topic of ['plant', 'skewed', 'busy']) await site.api('topics', { topic, partitions: 3 });
  await send('plant', 900, (index) => ({
    partition: index % 3,
    timestamp: `${START_MS + index * 1000}`,
    key: `plant/${index % 2}`,
    value: JSON.stringify({ n: index, padding: index === 0 ? 'x'.repeat(2000) : '' }),
  }));
});

it('downloads every match, with text keys also for large values', async () => {
  await ui.open('records', { topic: 'plant', seek: 'offset', key: 'plant/0' });
  await ui.sees('200 records on this page');
  const records = linesOf(await ui.download('Download NDJSON')).map((line) => JSON.parse(line));
  expect(records.map(({ value }) => JSON.parse(value).n)).toEqual(
    Array.from({ length: 450 }, (_, n) => 2 * n),
  );
  expect(new Set(records.map(({ key }) => key))).toEqual(new Set(['plant/0']));
  await ui.sees('Saved 450 records');
  await ui.click('Only the listed');
  expect(linesOf(await ui.download('Download CSV'))).toHaveLength(1 + 200);
});

it.each([
  ['last', { at: '3' }, ['1', '2', '3']],
  ['time', { seek: 'time', at: '-1h' }, ['0', '1', '2', '3']],
  ['offset', { seek: 'offset', at: '2' }, ['2', '3']],
])(
  'downloads the listed range of a search by %s, although the log has grown',
  async (topic, params, values) => {
    await send(topic, 4, (index) => ({ partition: 0, value: `${index}` }));
    await ui.open('records', { topic, ...params });
    await ui.sees(`${values.length} records`);
    await send(topic, 2, () => ({ partition: 0, value: 'later' }));
    expect(linesOf(await ui.download('Download NDJSON')).map((line) => JSON.parse(line).value)).toEqual(
      values,
    );
  },
);

it('shows the progress of a long download, which can be cancelled', async () => {
  for (let index = 0; index < 20; index++) await send('long', 1, () => ({ value: 'x'.repeat(1_000_000) }));
  await ui.open('records', { topic: 'long', at: '20' });
  await ui.sees('20 records');
  await ui.page.route(/cursor=/, () => undefined);
  await ui.click('Download NDJSON');
  await ui.sees('Reading: 17 records');
  await ui.click('Cancel download');
  await ui.page.unrouteAll();
  expect(linesOf(await ui.download('Download NDJSON'))).toHaveLength(20);
});

it('finds the last matches although a busy partition has buried the newest', async () => {
  await send('skewed', 2, (index) => ({ partition: 0, timestamp: `${START_MS + index}`, value: 'hit' }));
  await send('skewed', 500, (index) => ({
    partition: 1,
    timestamp: `${START_MS + 1000 + index}`,
    value: index === 0 ? 'hit' : 'other',
  }));
  await ui.open('records', { topic: 'skewed', at: '2', contains: 'hit' });
  await ui.seesColumn(1, ['1:0', '0:1']);
});

it('ends a search at a time', async () => {
  await ui.open('records', { topic: 'plant' });
  await ui.fill({ Count: '2', Until: timeOf(10) });
  await ui.click('Search');
  await ui.seesColumn(1, ['0:3', '2:2']);
  await ui.fill({ Seek: 'time', Time: timeOf(7) });
  await ui.click('Search');
  await ui.seesColumn(1, ['1:2', '2:2', '0:3']);
  expect(linesOf(await ui.download('Download NDJSON'))).toHaveLength(3);
});

it('keeps the range and the filters between Records and Plots', async () => {
  await ui.fill({ 'MQTT filter': 'plant/1', Contains: '"n":9' });
  await ui.click('Search');
  await ui.seesColumn(1, ['0:3']);
  await ui.click('Plot history');
  await ui.sees('plant/1 2 7 8 9 9');
  await ui.sees('do not apply these filters of the records: contains: "n":9');
  await ui.click('Show records');
  await ui.seesColumn(1, ['0:3']);
  await ui.open('plots', { filter: 'plant/0', from: `${START_MS}`, to: `${START_MS + 3000}` });
  await ui.click('Show records');
  await ui.seesColumn(1, ['0:0', '2:0']);
});

it('shows the same plot in another zone, and accepts the times that it prints', async () => {
  let restore = await setZone('Asia/Kathmandu');
  await ui.open('records', { topic: 'plant', seek: 'offset', partition: '1', at: '3' });
  await ui.sees('+05:45', ui.row('1:3'));
  const printed = await ui.row('1:3').locator('time').textContent();
  await ui.open('plots', { filter: 'plant/0' });
  await ui.fill({ From: printed, To: printed.replace(/10\.000.*/, '15') });
  await ui.click('Plot');
  await ui.sees('plant/0 3 10 12 14 14');
  await restore();
  restore = await setZone('America/Phoenix');
  await ui.page.reload();
  await ui.sees('plant/0 3 10 12 14 14');
  await ui.sees('+05:45 to');
  expect(await ui.page.getByLabel('From').inputValue()).toContain('-07:00');
  await restore();
});

it('shows binary data below 0x80 as bytes', async () => {
  await send('bytes', 1, () => ({ key: Buffer.of(0, 7), value: Buffer.of(1, 0x41, 0, 0x7f) }));
  await ui.open('records', { topic: 'bytes' });
  await ui.sees('00 07 01 41 00 7f');
  await ui.click('0:0');
  await ui.sees('00000000 01 41 00 7f', ui.card('Value'));
  await ui.click('Resend…');
  expect(await ui.page.getByLabel('Value', { exact: true }).inputValue()).toBe('AUEAfw==');
});

it('lists the records of every partition after a pause, and keeps them for Plot', async () => {
  await ui.open('records', { topic: 'busy', live: '1' });
  await ui.sees('Live 0 received');
  await ui.click('Pause');
  const fromMs = Date.now() - 10_000;
  const reading = (index: number) => ({
    partition: index % 3,
    timestamp: `${fromMs + index}`,
    value: `${index}`,
  });
  await send('busy', 180, reading);
  await ui.click('Resume');
  const newestFirst = Array.from({ length: 180 }, (_, index) => `${179 - index}`);
  await ui.seesColumn(5, newestFirst, ui.page.locator('.table'));
  await ui.fill({ Plot: true });
  await ui.sees('179', ui.page.locator('figure'));
  await ui.seesColumn(5, newestFirst, ui.page.locator('.table'));
});

it('counts the records that were deleted during a pause, and those that it no longer lists', async () => {
  await ui.click('Pause');
  await send('busy', 1000, () => ({ partition: 0 }));
  await site.api('topics/busy/records:delete-before', { partitions: [{ partition: 0, offset: 100 }] });
  await ui.click('Resume');
  await ui.sees('1,140 received, up to 40 deleted before they were read; the latest 1,000 are listed');
});

it('fits the tables into 1,280 pixels', async () => {
  await site.api('groups/g/offsets:reset', { to: 'earliest', topics: ['plant'] });
  await ui.page.setViewportSize({ width: 1280, height: 720 });
  for (const [screen, params, text] of [
    ['records', { topic: 'plant' }, '100 records'],
    ['topics', {}, 'skewed'],
    ['topics', { topic: 'plant', time: timeOf(5) }, 'Last stable'],
    ['consumers', {}, 'plant'],
    ['consumers', { protocol: 'kafka', id: 'g' }, 'Assigned to'],
    ['plots', { filter: 'plant/+' }, 'plant/1'],
    ['mapping', {}, '{id}'],
  ] as const) {
    await ui.open(screen, params);
    await ui.sees(text);
    const overflows = await ui.page
      .locator('html, .table')
      .evaluateAll((elements) => elements.filter((one) => one.scrollWidth > one.clientWidth).length);
    expect(overflows, screen).toBe(0);
  }
});
