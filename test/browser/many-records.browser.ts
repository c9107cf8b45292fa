// A hub with 1,000 topics and a million records: each screen loads a bounded part, and a download has everything.
import { beforeAll, expect, it } from 'vitest';
import { Dashboard } from './dashboard.ts';
import { Site } from './site.ts';

const site = new Site(false);
const ui = new Dashboard(site);

const RECORDS = 1_000_000;
const BATCH = 10_000;
const START_MS = Date.now() - 2 * RECORDS;

beforeAll(async () => {
  for (let start = 0; start < 1000; start += 50)
    await Promise.all(
      Array.from({ length: 50 }, (_, index) =>
        site.api('topics', { topic: `t-${start + index}`, partitions: 1 }),
      ),
    );
  await site.api('topics', { topic: 'plant', partitions: 4 });
  const producer = await site.producer();
  for (let start = 0; start < RECORDS; start += BATCH) {
    const messages = Array.from({ length: BATCH }, (_, index) => {
      const n = start + index;
      return { partition: n % 4, key: `plant/${n % 20}`, timestamp: `${START_MS + n}`, value: `{"n":${n}}` };
    });
    await producer.send({ topic: 'plant', messages });
  }
}, 240_000);

it('lists one page of topics, and finds any of them', async () => {
  await ui.open('topics', { sort: 'records' });
  await ui.sees('plant delete 4 1,000,000');
  expect(await ui.page.locator('tbody tr').count()).toBeLessThanOrEqual(200);
  await ui.fill({ Search: 't-999' });
  await ui.seesColumn(1, ['t-999']);
});

it('finds the last records, those before a time, and a single old match', async () => {
  for (const [params, values] of [
    [{ at: '2' }, ['{"n":999999}', '{"n":999995}']],
    [{ at: '2', to: `${START_MS + 500_000}` }, ['{"n":499999}', '{"n":499998}']],
    [{ contains: ':7}' }, ['{"n":7}']],
  ] as const) {
    await ui.open('records', { topic: 'plant', ...params });
    await ui.seesColumn(5, values);
  }
});

it('downloads all 50,000 matches', async () => {
  await ui.open('records', { topic: 'plant', seek: 'offset', key: 'plant/7' });
  await ui.sees('200 records');
  expect(
    String(await ui.download('Download CSV'))
      .trim()
      .split('\n'),
  ).toHaveLength(1 + 50_000);
});

it('accounts for every record of a burst in a tail', async () => {
  await ui.open('records', { topic: 'plant', live: '1' });
  await ui.sees('Live 0 received');
  const messages = Array.from({ length: 20_000 }, (_, n) => ({ partition: n % 4, value: `${n}` }));
  await (await site.producer()).send({ topic: 'plant', messages });
  const counted = async () => {
    const status = (await ui.page.getByText(/\d received/).textContent())!.replaceAll(',', '');
    return [...status.matchAll(/(\d+) (received|skipped)/g)].reduce(
      (sum, [, count]) => sum + Number(count),
      0,
    );
  };
  await expect.poll(counted).toBe(20_000);
});

it('lists the latest records after a long pause', async () => {
  await ui.open('records', { topic: 't-0', live: '1' });
  await ui.sees('Live 0 received');
  await ui.click('Pause');
  const messages = Array.from({ length: 30_000 }, (_, n) => ({ value: `${n}` }));
  await (await site.producer()).send({ topic: 't-0', messages });
  await ui.click('Resume');
  await ui.sees('the latest 1,000 are listed');
  const cells = await ui.page.locator('td:nth-child(5)').allInnerTexts();
  expect(cells.slice(0, 3).map(Number)).toEqual([29_999, 29_998, 29_997]);
});

it('pages through a ranking', async () => {
  await ui.open('topics', { sort: 'records', search: 't-1' });
  const names = new Set();
  for (const [page, rows] of [50, 50, 11].entries()) {
    if (page > 0) await ui.click('Next');
    await ui.sees(`Page ${page + 1}`);
    const links = ui.page.locator('tbody .row-link');
    await expect.poll(() => links.count()).toBe(rows);
    for (const name of await links.allInnerTexts()) names.add(name);
  }
  expect(names.size).toBe(111);
  await ui.sees('The order by name has all');
});
