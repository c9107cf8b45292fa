// Exploring device data: the topic tree, field filters, plots, binary payloads, problems and the phone layout.
import { gzipSync } from 'node:zlib';
import { encode as encodeCbor } from 'cborg';
import { Packr } from 'msgpackr';
import { beforeAll, expect, it } from 'vitest';
import { Dashboard, HTML } from './dashboard.ts';
import { Site } from './site.ts';

const site = new Site(false);
const ui = new Dashboard(site);

const DEVICES = 60;
const FIELD = `t${HTML}`;
const topicOf = (device: number) => `fleet/${HTML}/a-long-building-name/sensor-${device}`;

beforeAll(async () => {
  await site.api('topics', { topic: 'orders', partitions: 2 });
  for (const partition of [0, 0, 1, 1, 1]) await site.api('topics/orders/records', { partition, value: 'x' });
  for (const [group, offset] of [
    ['ahead', 1],
    [HTML, 0],
  ] as const)
    await site.api(`groups/${encodeURIComponent(group)}/offsets:reset`, {
      to: `offset:${offset}`,
      partitions: [{ topic: 'orders', partition: 0 }],
    });
  const client = await site.mqtt(HTML);
  for (let round = 0; round < 5; round++)
    await Promise.all(
      Array.from({ length: DEVICES }, (_, device) => {
        const reading = { ts: Date.now(), seq: round, [FIELD]: 100 * device + round, site: { name: HTML } };
        return client.publishAsync(topicOf(device), JSON.stringify(reading), { qos: 1 });
      }),
    );
  const reading = { [HTML]: HTML, level: 7 };
  for (const payload of [
    new Packr({ useRecords: false }).pack(reading),
    Buffer.from(encodeCbor(reading)),
    gzipSync(JSON.stringify(reading)),
  ])
    await client.publishAsync('packed', payload, { qos: 1 });
});

it("counts topics, and returns from a topic's history to the same page of the open tree", async () => {
  await ui.open('mqtt');
  await ui.sees('fleet 60 topics at least 300 recent messages');
  for (const name of ['fleet', HTML, 'a-long-building-name', 'Next', 'sensor-7']) await ui.click(name);
  await ui.sees('sensor-7 5 700 702 704 704');
  await ui.page.goBack();
  await ui.sees('Page 2');
  await expect.poll(() => ui.page.getByRole('link', { name: 'sensor-7' }).isVisible()).toBe(true);
});

it('finds topics at any depth', async () => {
  await ui.fill({ Search: `${HTML}/A-long-building-name/sensor-59` });
  await expect.poll(() => ui.page.locator('.level').allInnerTexts()).toEqual([topicOf(59)]);
  await ui.fill({ Search: HTML + HTML });
  await ui.sees('No matching topics');
});

it('filters on JSON fields beyond the listed records, and shows whole keys', async () => {
  await ui.open('records', { topic: 'fleet', at: '10' });
  await ui.fill({ 'JSON fields': `${JSON.stringify(FIELD)} = 300 and site.name = ${JSON.stringify(HTML)}` });
  await ui.click('Search');
  await ui.seesColumn(4, [topicOf(3)]);
  const isCut = (cell: Element) => cell.scrollWidth > cell.clientWidth;
  expect(await ui.page.locator('td.key').evaluate(isCut)).toBe(false);
  await ui.fill({ 'JSON fields': HTML });
  await ui.click('Search');
  await ui.sees(`"${HTML}" is not a comparison`, ui.page.getByRole('alert'));
});

it('plots a measurement instead of the time, with a line per key', async () => {
  await ui.open('records', { topic: 'fleet', at: '300', plot: '1' });
  await ui.sees(FIELD, ui.page.getByRole('group', { name: 'Numeric fields' }).locator('[aria-pressed=true]'));
  await ui.sees('sensor-101004', ui.page.locator('figure'));
  await ui.sees('50 more', ui.page.locator('figure'));
  await ui.click('seq');
  await ui.sees('sensor-104', ui.page.locator('figure'));
});

it('detects MessagePack, CBOR and gzip', async () => {
  await ui.open('records', { topic: 'packed', plot: '1' });
  const member = `${JSON.stringify(HTML)}:${JSON.stringify(HTML)}`;
  await ui.seesColumn(5, [
    `gzip {${member},"level":7}`,
    `CBOR {"level":7,${member}}`,
    `MessagePack {${member},"level":7}`,
  ]);
  await ui.sees('packed7', ui.page.locator('figure'));
  await ui.click('0:2');
  await ui.sees(`Decoded from gzip. { ${JSON.stringify(HTML)}: `, ui.card('Value'));
});

it("shows a topic's offsets first and its settings in units, and folds those without effect", async () => {
  await ui.open('topics', { topic: 'orders' });
  await ui.sees('retention.ms 7 days', ui.card('Settings'));
  expect(await ui.page.locator('h2').first().textContent()).toBe('Partitions');
  for (const name of ['remote.storage.enable', 'min.compaction.lag.ms'])
    expect(await ui.page.getByText(name).isHidden()).toBe(true);
  await ui.page.getByText('settings without effect').click();
  await ui.sees('remote.storage.enable false');
});

it('sorts consumers by lag, and marks lag without commits as a lower bound', async () => {
  await site.api('groups/zulu/offsets:reset', { to: 'earliest', topics: ['orders'] });
  await ui.open('consumers');
  await ui.seesColumn(1, ['zulu', HTML, 'ahead']);
  await ui.seesColumn(5, ['5', '≥ 2', '≥ 1']);
  await ui.click('Name');
  await ui.seesColumn(1, [HTML, 'ahead', 'zulu']);
});

it('folds the navigation and the search form on a phone', async () => {
  await ui.page.setViewportSize({ width: 360, height: 740 });
  await ui.open('records', { topic: 'fleet', contains: HTML.slice(1), plot: '1' });
  await ui.sees('100 records');
  const controls = [ui.page.getByLabel('JSON fields'), ui.page.getByRole('link', { name: 'Overview' })];
  const visibility = () => Promise.all(controls.map((control) => control.isVisible()));
  expect(await visibility()).toEqual([false, false]);
  await ui.page.getByRole('button', { name: /^Search ./ }).click();
  await ui.click('Menu');
  await expect.poll(visibility).toEqual([true, true]);
  expect(await ui.page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(360);
  for (const name of ['Search', 'Records']) await ui.click(name);
  await ui.sees('Choose a topic');
  await expect.poll(visibility).toEqual([true, false]);
});

it('links a problem to its details', async () => {
  await ui.open('overview');
  const problem = ui.page.getByRole('listitem').filter({ hasText: `"${HTML}" has no members` });
  // A group counts as idle 15 s after its last commit.
  await problem.waitFor({ timeout: 45_000 });
  await ui.click('Details', problem);
  await ui.sees('≥ 2 Up to 3 more without a commit', ui.card('Lag'));
  await ui.sees('1 no commit up to 3', ui.card('Positions'));
});
