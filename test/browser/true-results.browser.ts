// A count that is only a bound says so, and so does a result that leaves records out.
import { expect, it } from 'vitest';
import { Dashboard } from './dashboard.ts';
import { Site } from './site.ts';

const site = new Site(false, '[storage]\ncheck_interval = "100ms"\n');
const ui = new Dashboard(site);

const HELD = 'An open transaction holds later records back.';

async function send(topic: string, length: number, message: (index: number) => object = () => ({})) {
  const messages = Array.from({ length }, (_, index) => ({ value: `${index}`, ...message(index) }));
  await (await site.producer()).send({ topic, messages });
}

async function begin(topic: string) {
  const transaction = await (await site.producer(topic)).transaction();
  await transaction.send({ topic, messages: [{ value: '0' }, { value: '1' }] });
  return transaction;
}

it('calls the offsets of a compacted topic an upper bound, although records still arrive', async () => {
  const config = { 'cleanup.policy': 'compact', 'segment.bytes': 1024, 'min.cleanable.dirty.ratio': 0 };
  await site.api('topics', { topic: 'states', config });
  for (let index = 0; index < 4; index++)
    await send('states', 1, () => ({ key: 'k', value: 'x'.repeat(700) }));
  await ui.open('topics');
  await ui.sees('≤ 4', ui.row('states'));
  await ui.click('states');
  await ui.sees('Records ≤ 4');
  await ui.ask('Delete topic');
  await ui.sees('Delete states and up to 4 records');
  await ui.sees('New records are still arriving.');
  await ui.confirm('Delete topic');
});

it('previews a reset and a retention of a topic with transactions as upper bounds', async () => {
  await site.api('topics', { topic: 'sales' });
  await (await begin('sales')).commit();
  await expect.poll(() => site.api('topics/sales')).toMatchObject({ records: 3 });
  await site.api('groups/billing/offsets:reset', { to: 'latest', topics: ['sales'] });
  await ui.open('consumers', { protocol: 'kafka', id: 'billing' });
  await ui.ask('Reset offsets');
  await ui.click('Preview');
  await ui.sees('skips 0 records and repeats up to 3 records');
  await ui.click('Cancel');
  await ui.open('topics', { topic: 'sales' });
  await ui.ask('Edit', ui.row('retention.ms'));
  await ui.fill({ Value: '1ms' });
  await ui.click('Save');
  await ui.sees('This deletes up to 3 of up to 3 records');
  await ui.page.keyboard.press('Escape');
});

it('names the open transaction in a search, a plot and a tail, and links to it', async () => {
  await site.api('topics', { topic: 'held' });
  const transaction = await begin('held');
  await send('held', 5, () => ({ key: 'held/a' }));
  await ui.open('records', { topic: 'held', key: 'held/a' });
  await ui.sees(HELD);
  await ui.click('Show open transactions');
  await ui.sees('held', ui.card('Open transactions'));
  await ui.open('plots', { filter: 'held/a' });
  await ui.sees(HELD);
  await ui.open('records', { topic: 'held', live: '1' });
  await ui.sees('Waiting for records');
  await ui.sees(HELD);
  await transaction.abort();
  await ui.sees('5 received');
  await ui.page.getByText(HELD).waitFor({ state: 'detached' });
});

it("names the open transaction in the topic tree and among a device's messages", async () => {
  await site.api('topics', { topic: 'yard', partitions: 1 });
  const transaction = await begin('yard');
  const crane = await site.mqtt('crane');
  await crane.publishAsync('yard/crane', 'up', { qos: 1 });
  await ui.open('mqtt');
  await ui.sees(HELD, ui.card('Topics and their last values'));
  await ui.open('devices', { id: 'crane' });
  await ui.sees(HELD, ui.card('Messages from the device'));
  await transaction.abort();
});

it('lists the last records to arrive, also with a filter that must search further back', async () => {
  await site.api('topics', { topic: 'late', partitions: 2 });
  await send('late', 120, () => ({ partition: 0, value: 'hit' }));
  const timestamp = `${Date.now() - 3_600_000}`;
  await send('late', 150, (index) => ({ partition: 1, timestamp, value: index === 0 ? 'hit' : 'other' }));
  await ui.open('records', { topic: 'late' });
  await ui.seesColumn(
    1,
    Array.from({ length: 100 }, (_, index) => `1:${149 - index}`),
  );
  await ui.open('records', { topic: 'late', at: '2', contains: 'hit' });
  await ui.seesColumn(1, ['1:0', '0:119']);
});

it.each([{ seek: 'last' }, { seek: 'offset' }, { live: '1' }])(
  'downloads the listed records of %j, or warns',
  async (params) => {
    const topic = `gone-${Object.values(params)}`;
    const deleteBefore = (offset: number) =>
      site.api(`topics/${topic}/records:delete-before`, { partitions: [{ partition: 0, offset }] });
    await site.api('topics', { topic });
    if (!params.live) await send(topic, 5);
    await ui.open('records', { topic, ...params });
    if (params.live) {
      await ui.sees('Pause Live');
      await send(topic, 5);
    }
    await ui.sees('0:4');
    if (params.live) await ui.click('Pause');
    await deleteBefore(2);
    expect(
      String(await ui.download('Download NDJSON'))
        .trim()
        .split('\n'),
    ).toHaveLength(3);
    await ui.sees('2 records that the hub has deleted since the search');
    await deleteBefore(5);
    await ui.click('Download CSV');
    await ui.sees('The records have been deleted since they were listed.');
    await site.api(`topics/${topic}`, undefined, 'DELETE');
    await send(topic, 5);
    await ui.click('Download CSV');
    await ui.sees('was deleted and created again');
    await ui.click('0:4');
    await ui.sees('was deleted and created again', ui.page.getByRole('dialog'));
  },
);

it('warns about a misspelt JSON Schema keyword before storing it, and replaces that version', async () => {
  const versions = async () => (await fetch(`${site.hub.adminUrl}/subjects/meter-value/versions`)).json();
  const register = async (keyword: string) => {
    await ui.ask('Register schema');
    await ui.fill({ Subject: 'meter-value', Definition: `{"type": "object",\n"${keyword}": ["id"]}` });
    await ui.click('Register');
  };
  await ui.open('schemas');
  await register('require');
  await ui.sees('Line 2: "require" is not a JSON Schema keyword, so it checks nothing.');
  expect(await versions()).toMatchObject({ error_code: 40401 });
  await ui.confirm('Register anyway');
  await ui.ask('Delete version');
  await ui.sees('It is the only version');
  await ui.confirm('Delete version');
  await register('required');
  await ui.sees('"required"', ui.card('Definition'));
  expect(await versions()).toEqual([2]);
});

it('explains why a validated topic cannot keep invalid messages', async () => {
  await site.api('topics', { topic: 'meter' });
  await site.api('topics', { topic: 'checked', config: { 'polylog.schema.validation': true } });
  await ui.open('topics', { topic: 'meter' });
  await ui.ask('Turn on validation');
  await ui.fill({ 'Keep invalid messages in': 'checked' });
  await ui.click('Turn on');
  await ui.sees('"checked" is validated, so it cannot keep invalid messages');
  await ui.click('Cancel');
});

it('hides a line with the keyboard, and shows it again as the only topic', async () => {
  await send('room', 4, (index) => ({ key: `room/${index % 2}` }));
  await ui.open('plots', { filter: 'room/+', from: '-1h' });
  await ui.page.getByRole('button', { name: 'Download CSV', disabled: false }).focus();
  const entry = (pressed: boolean) => ui.page.getByRole('button', { name: 'room/0', pressed });
  await entry(true).waitFor();
  await ui.page.getByRole('button', { name: '(payload)' }).focus();
  await ui.page.keyboard.press('Tab');
  for (const [key, isShown] of [
    ['Enter', false],
    ['Space', true],
    ['Enter', false],
  ] as const) {
    await ui.page.keyboard.press(key);
    await entry(isShown).waitFor();
  }
  expect(ui.page.url()).toContain('hide=room');
  await ui.click('room/0', ui.page.locator('.table'));
  await ui.seesColumn(1, ['room/0'], ui.page.locator('.table'));
  await entry(true).waitFor();
});

it('says in the API reference how to log in', async () => {
  await ui.page.goto(`${site.hub.adminUrl}/docs`);
  await ui.sees('Authorization: Bearer TOKEN');
  await ui.sees('POST /api/v1/auth/login exchanges');
});
