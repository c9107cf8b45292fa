// A Parquet sink on the Sinks screen.
import { mkdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { filesOf } from '../helpers/parquet-files.ts';
import { Dashboard } from './dashboard.ts';
import { Site } from './site.ts';

const directory = temporaryDirectory();
const lake = join(directory.path, 'lake');
mkdirSync(lake);
const site = new Site(
  false,
  `[[sink]]\nname = "lake"\ntopics = ["orders"]\nurl = "file://${lake}"\nretry_delay_max = "100ms"\n`,
);
const ui = new Dashboard(site);

afterAll(() => directory.remove());

it('shows the times of the files, flushes, and shows an outage and its end', async () => {
  await site.api('topics', { topic: 'orders' });
  await site.api('topics/orders/records', { value: 'first' });
  await ui.open('sinks');
  await ui.sees('Next file:');
  await ui.click('Flush');
  await ui.click('Flush', ui.page.locator('dialog'));
  await ui.sees('The records that were waiting are stored.');
  await ui.confirm('Close');
  await ui.sees('Last file:');
  expect(filesOf(lake, 'orders')).toHaveLength(1);

  renameSync(lake, `${lake}-away`);
  await site.api('sinks/lake:test', {});
  await ui.sees('retrying');
  renameSync(`${lake}-away`, lake);
  await ui.sees('Recovered from an error');

  await ui.page.setViewportSize({ width: 360, height: 740 });
  expect(await ui.page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(360);
});
