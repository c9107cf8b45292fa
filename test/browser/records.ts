// Tests of seeking, filtering, viewing and downloading records.
import { pack } from 'msgpackr';
import { beforeAll, expect, it } from 'vitest';
import { type Dashboard, HTML } from './dashboard.ts';
import type { Site } from './site.ts';

const START_MS = Date.now() - 3_600_000;
const LARGE = `${'é'.repeat(50_000)}the end`;

const timeOf = (index: number) => new Date(START_MS + index * 1000).toISOString();

export function testRecords(site: Site, ui: Dashboard): void {
  beforeAll(async () => {
    const producer = await site.producer();
    await site.api('topics', { topic: 'series', partitions: 2 });
    const messages = Array.from({ length: 202 }, (_, index) => ({
      partition: index % 2,
      timestamp: String(START_MS + index * 1000),
      key: `series/${index}`,
      value: `{"n":${index}}`,
      headers: index === 4 ? { note: HTML } : {},
    }));
    await producer.send({ topic: 'series', messages });
    await producer.send({
      topic: 'views',
      messages: ['{"id":18446744073709551615}', pack([2n ** 63n - 1n]), LARGE, null].map((value) => ({
        value,
      })),
    });
    await producer.send({
      topic: 'numbers',
      messages: ['1.5', '2.5'].map((value) => ({ key: HTML, value })),
    });
    for (let index = 0; index < 20; index++)
      await producer.send({
        topic: 'long',
        messages: [{ key: `k${index}`, value: Buffer.alloc(1_000_000) }],
      });
  });

  it.each([
    [{ Count: '3' }, ['1:100', '1:99', '1:98']],
    [{ Partitions: '1', Seek: 'offset', Offset: '99' }, ['1:99', '1:100']],
    [{ Seek: 'time', Time: timeOf(200) }, ['0:100', '1:100']],
    [{ Key: 'series/1' }, ['1:0']],
    [{ Header: `note=${HTML}` }, ['0:2']],
    [{ Contains: ':7}' }, ['1:3']],
    [{ 'MQTT filter': '+/10' }, ['0:5']],
  ])('searches by %j', async (fields, positions) => {
    await ui.open('records', { topic: 'series', at: '1' });
    await ui.seesColumn(1, ['1:100']);
    await ui.fill(fields);
    await ui.click('Search');
    await ui.seesColumn(1, positions);
  });

  it('keeps the search in the URL', async () => {
    await ui.page.reload();
    await ui.seesColumn(1, ['0:5']);
    await ui.page.goBack();
    await ui.seesColumn(1, ['1:100']);
  });

  it('continues on the next page', async () => {
    await ui.open('records', { topic: 'series', seek: 'offset' });
    await ui.click('Next');
    await ui.seesColumn(1, ['0:100', '1:100']);
  });

  it('shows the progress of a long scan, which can be stopped', async () => {
    await ui.page.route(/cursor=/, () => undefined);
    await ui.open('records', { topic: 'long', key: 'k19' });
    await ui.sees('Scanned 17 of 20 offsets');
    await ui.click('Stop');
    await ui.sees('Stopped after 17');
    await ui.page.unrouteAll();
    await ui.click('Search');
    await ui.seesColumn(1, ['0:19']);
  });

  it('looks up offsets by time', async () => {
    await ui.open('topics', { topic: 'series' });
    await ui.fill({ 'Offset by time': timeOf(51) });
    await ui.click('Look up');
    await ui.seesColumn(2, ['26', '25'], ui.card('Partitions'));
  });

  it.each([
    ['0:0', 'JSON', '"id": 18446744073709551615'],
    ['0:1', 'MessagePack', '[ 9223372036854775807 ]'],
    ['0:1', 'Hex', '00000000 91 d3 7f ff'],
    ['0:2', 'Load all 97.7 KiB', 'the end'],
    ['0:3', 'Text', 'Null (tombstone)'],
  ])('shows record %s with %s', async (record, button, text) => {
    await ui.open('records', { topic: 'views', record });
    await ui.click(button, ui.card('Value'));
    await ui.sees(text, ui.card('Value'));
  });

  it('downloads whole values as NDJSON', async () => {
    await ui.open('records', { topic: 'views' });
    const lines = String(await ui.download('Download NDJSON'))
      .trim()
      .split('\n');
    expect(lines.map((line) => JSON.parse(line).value).slice(2)).toEqual([LARGE, null]);
  });

  it('plots a payload or a field', async () => {
    await ui.open('records', { topic: 'numbers', plot: '1' });
    await ui.sees(`${HTML}2.5`, ui.page.locator('figure'));
    await ui.open('records', { topic: 'series' });
    await ui.fill({ Plot: true, 'Field to plot': 'n' });
    await ui.sees('n201', ui.page.locator('figure'));
  });

  it('plots the first numeric field by default', async () => {
    await ui.fill({ 'Field to plot': 'absent' });
    await ui.sees('No numbers to plot');
    await ui.fill({ 'Field to plot': '' });
    await ui.sees('n201', ui.page.locator('figure'));
  });

  it('explains a missing topic', async () => {
    await ui.open('records', { topic: HTML });
    await ui.sees('does not exist', ui.page.getByRole('alert'));
    await ui.open('topics', { topic: 'absent' });
    await ui.sees('"absent" does not exist');
    expect(await ui.page.getByText('Browse records').count()).toBe(0);
  });
}
