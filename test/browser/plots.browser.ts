// The Plots screen, on a week of readings.
import { text } from 'node:stream/consumers';
import { beforeAll, expect, it } from 'vitest';
import { Dashboard, HTML } from './dashboard.ts';
import { Site } from './site.ts';

const site = new Site(false);
const ui = new Dashboard(site);

const MINUTE_MS = 60_000;
const READINGS = 7 * 24 * 60 - 10;
const START_MS = Math.floor(Date.now() / MINUTE_MS - READINGS) * MINUTE_MS;
const SPIKE = 3333;
const SPIKE_MS = START_MS + SPIKE * MINUTE_MS;
const WEEK = { filter: 'plant/+/temp', from: '-7d' };
const OTHER = `plant/${HTML}/temp`;

const params = () => new URLSearchParams(ui.page.url().split('?')[1]);
const seesColumn = (column, cells) => ui.seesColumn(column, cells, ui.page.locator('.table'));
const loaded = () => ui.page.getByRole('button', { name: 'Download CSV', disabled: false }).waitFor();

beforeAll(async () => {
  const producer = await site.producer();
  for (const key of ['plant/7/temp', OTHER]) {
    const messages = Array.from({ length: READINGS }, (_, index) => {
      const celsius = key === OTHER ? '10' : index === SPIKE ? 95 : 20 + (index % 3);
      const timestamp = String(START_MS + index * MINUTE_MS);
      return { key, timestamp, value: JSON.stringify({ seq: index, celsius }) };
    });
    for (let start = 0; start < READINGS; start += 2500)
      await producer.send({ topic: 'plant', messages: messages.slice(start, start + 2500) });
  }
});

/** The time of the highest pixel in the colour of a series. Text and grid lines are nearly grey. */
async function peakOnChart() {
  const box = await ui.page.locator('.u-over').boundingBox();
  const x = await ui.page.locator('canvas').evaluate((canvas) => {
    const { data, width } = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height);
    let at = 0;
    while (data[at + 3] < 40 || Math.abs(data[at] - data[at + 2]) < 70) at += 4;
    const { left, width: shownWidth } = canvas.getBoundingClientRect();
    return left + (((at / 4) % width) * shownWidth) / width;
  });
  return { x, y: box.y + box.height / 2 };
}

it('finds a spike of one reading in a week by zooming in on the chart', async () => {
  await ui.open('plots', WEEK);
  await loaded();
  await ui.sees('in steps of 15 min');
  await seesColumn(2, ['10,070', '10,070']);
  await seesColumn(5, ['10', '95']);
  for (const step of ['1 min', '2 s']) {
    const { x, y } = await peakOnChart();
    await ui.page.mouse.move(x - 20, y);
    await ui.page.mouse.down();
    await ui.page.mouse.move(x + 20, y, { steps: 4 });
    await ui.page.mouse.up();
    await ui.sees(`in steps of ${step}`);
    await loaded();
  }
  expect(Number(params().get('from'))).toBeLessThan(SPIKE_MS);
  expect(Number(params().get('to'))).toBeGreaterThan(SPIKE_MS);
  const csv = String(await ui.download('Download CSV'));
  expect(csv).toMatch(/^\uFEFFtopic,field,/);
  expect(csv).toContain(`,${SPIKE_MS},1,95,95,95,95,95\r\n`);
});

it('restores a zoomed plot from its link, and zooms out', async () => {
  const status = await ui.page.getByText('in steps of').textContent();
  await ui.page.reload();
  await ui.sees(status);
  await seesColumn(5, ['10', '95']);
  const fromMs = Number(params().get('from'));
  await ui.click('Zoom out');
  expect(Number(params().get('from'))).toBeLessThan(fromMs);
});

it('plots the whole retention, another field, and the time of a maximum', async () => {
  await ui.click('All');
  await seesColumn(2, ['10,070', '10,070']);
  await ui.click('seq');
  await seesColumn(5, ['10069', '10069']);
  await ui.click('celsius');
  await ui.click('95');
  await ui.sees('in steps of 30 s');
  await seesColumn(5, ['10', '95']);
});

it('shows progress, and the reason for a partial result', async () => {
  let parts = 0;
  await ui.page.route(/series\?.*step=/, async (route) => {
    if (++parts > 1) return;
    const json = await (await route.fetch()).json();
    await route.fulfill({ json: { ...json, isPartial: true, partialMessage: `Too slow ${HTML}.` } });
  });
  await ui.open('plots', { ...WEEK, field: 'celsius' });
  await ui.sees(`The plot is incomplete. Too slow ${HTML}.`);
  expect(await ui.page.getByLabel('Plot progress').evaluate((bar) => [bar.value, bar.max])).toEqual([1, 13]);
  await ui.click('Stop');
  await ui.sees('Loading stopped before the start of the range.');
  await ui.page.unrouteAll();
  await ui.click('Retry');
  await seesColumn(2, ['10,070', '10,070']);
  expect(await ui.page.getByRole('alert').count()).toBe(0);
});

it('starts at the first reading of a new topic, unless a range is chosen', async () => {
  const messages = [7, 4, 1].map((minutes) => ({
    key: 'new/1',
    timestamp: `${Date.now() - minutes * MINUTE_MS}`,
    value: '1',
  }));
  await (await site.producer()).send({ topic: 'new', messages });
  await ui.open('plots', { filter: 'new/1' });
  await ui.sees('in steps of 1 s');
  await seesColumn(2, ['3']);
  await ui.click('24 hours');
  await ui.sees('in steps of 2 min');
});

it('includes imported readings in All', async () => {
  const messages = [Date.now(), START_MS].map((timeMs) => ({
    key: 'late/1',
    timestamp: `${timeMs}`,
    value: '1',
  }));
  await (await site.producer()).send({ topic: 'late', messages });
  await ui.open('plots', { filter: 'late/1', from: 'earliest' });
  await seesColumn(2, ['2']);
  await ui.sees('in steps of 15 min');
});

it("draws states from before the range, explains retention, and sends the browser's time zone", async () => {
  const at = (key, hours, value) => ({ key, value, timestamp: `${Date.now() - hours * 60 * MINUTE_MS}` });
  const messages = [
    at('well/setpoint', 50, '2'),
    at('well/pump', 30, 'ON'),
    at('well/pump', 14, 'OFF'),
    at('well/pump', 7, 'ON'),
  ];
  await (await site.producer()).send({ topic: 'well', messages });
  const request = ui.page.waitForRequest(/series\?.*well.*previous=true/);
  await ui.open('plots', { filter: 'well/+', from: '-24h' });
  const timeZone = await ui.page.evaluate(() => new Intl.DateTimeFormat().resolvedOptions().timeZone);
  expect(new URL((await request).url()).searchParams.get('timeZone')).toBe(timeZone);
  await seesColumn(2, ['2', '0']);
  await ui.sees('2 since');
  await ui.open('plots', { ...WEEK, from: '-30d' });
  await ui.sees('polylog topics alter plant --config retention.ms=30d');
  await loaded();
});

it('gives a reader in another zone the same buckets, times, hidden lines and file', async () => {
  const browser = ui.page.context().browser();
  async function read(timezoneId, url, hiddenTopic) {
    const page = await browser.newPage({ timezoneId });
    await page.goto(url);
    const button = page.getByRole('button', { name: 'Download CSV', disabled: false });
    await button.waitFor();
    if (hiddenTopic) await page.locator('.u-legend').getByText(hiddenTopic).click();
    await page.locator('.u-series.u-off').waitFor();
    const [download] = await Promise.all([page.waitForEvent('download'), button.click()]);
    const plot = {
      url: page.url(),
      range: (await page.getByText('in steps of').textContent()).split(',')[0],
      hidden: await page.locator('.u-off .u-label').allInnerTexts(),
      csv: await text(await download.createReadStream()),
    };
    await page.close();
    return plot;
  }
  const range = `from=${SPIKE_MS - 200 * 1440 * MINUTE_MS}&to=${SPIKE_MS}`;
  const sent = await read(
    'Asia/Kolkata',
    `${site.hub.adminUrl}/#/plots?filter=plant/%2B/temp&${range}`,
    'plant/7/temp',
  );
  expect(sent).toMatchObject({ range: expect.stringContaining('+05:30'), hidden: ['plant/7/temp'] });
  expect(await read('America/St_Johns', sent.url)).toEqual(sent);
});

it('repeats a part that has reached the time limit', async () => {
  await ui.page.route(
    /series\?.*step=/,
    async (route) => {
      const json = await (await route.fetch()).json();
      await route.fulfill({ json: { ...json, series: [], isPartial: true, partialReason: 'time' } });
    },
    { times: 1 },
  );
  await ui.open('plots', WEEK);
  await seesColumn(2, ['10,070', '10,070']);
});

it('explains a bad time, a bad filter and a field without numbers', async () => {
  for (const [fields, message] of [
    [{ From: 'noon' }, '"noon" is not a time'],
    [{ From: '-1h', Field: 'absent' }, 'without a number'],
    [{ 'MQTT topic or filter': 'a/#/b' }, '"a/#/b" is not a filter'],
  ]) {
    await ui.fill(fields);
    await ui.click('Plot');
    await ui.sees(message);
  }
});

it('leads from a device to its plot, adds a topic, and exports records', async () => {
  const device = await site.mqtt('pump');
  for (const topic of ['pump/1', 'pump/1', 'fan/1']) await device.publishAsync(topic, 'ON', { qos: 1 });
  await (await site.mqtt('other')).publishAsync('pump/2', '=1+1', { qos: 1 });
  await ui.open('devices', { id: 'pump' });
  await ui.click('Plot history');
  await ui.sees('fan/1 1 1 1 1 1 pump/1 2 1 1 1 1');
  await ui.click('Add topic');
  await ui.fill({ 'Topic 3': 'pump/2' });
  await ui.click('Plot');
  await ui.sees('Left out: 1 message without a number.');
  await ui.open('records', { topic: 'pump' });
  await ui.sees('3 records');
  expect(String(await ui.download('Download CSV'))).toMatch(
    /^\uFEFFtimeUtc,.*,pump\/2,'=1\+1,utf8,utf8,\r\n$/s,
  );
});
