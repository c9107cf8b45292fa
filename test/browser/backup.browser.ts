// The overview's Backup card, with a target that appears late.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { Dashboard } from './dashboard.ts';
import { Site } from './site.ts';

const directory = temporaryDirectory();
afterAll(directory.remove);
const target = join(directory.path, 'nas');
const site = new Site(false, `[backup]\nurl = "file://${target}"\ninterval = "200ms"\n`);
const ui = new Dashboard(site);

it('shows a failing target and its recovery', async () => {
  await ui.open('overview');
  await ui.sees('Failing');
  await ui.sees(`file://${target}: `);
  mkdirSync(target);
  await ui.sees('Up to date');
  await ui.sees('Oldest point');
  expect(await ui.page.getByText('No backup').count()).toBe(0);

  await ui.page.setViewportSize({ width: 360, height: 740 });
  expect(await ui.page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(360);
});
