// The dashboard of a hub without security.
import { describe, expect, it } from 'vitest';
import { Dashboard, HTML } from './dashboard.ts';
import { serve } from './proxy.ts';
import { testRecords } from './records.ts';
import { testScreens } from './screens.ts';
import { Site } from './site.ts';

const site = new Site(false);
const ui = new Dashboard(site);

describe('screens', () => testScreens(site, ui));
describe('records', () => testRecords(site, ui));

it('opens and closes a record with the keyboard, and restores the focus', async () => {
  await ui.open('records', { topic: 'plant' });
  await ui.page.getByRole('link', { name: '0:1' }).focus();
  for (const key of ['Tab', 'Enter']) await ui.page.keyboard.press(key);
  await ui.sees('Record 0:0 of plant');
  await ui.page.keyboard.press('Escape');
  await ui.sees('0:0', ui.page.locator('a:focus'));
  expect(ui.page.url()).not.toContain('record=');
});

it('remembers the theme', async () => {
  await ui.click('Dark theme');
  await ui.page.reload();
  await ui.page.locator('html[data-theme=dark]').waitFor();
});

it('stretches a chart that is alone in its row', async () => {
  await ui.page.setViewportSize({ width: 1100, height: 720 });
  await ui.open('overview');
  const chart = await ui.card('Highest lag').boundingBox();
  expect(chart?.width).toBe((await ui.page.locator('.stats').boundingBox())?.width);
});

it('fits every screen into 360 px', async () => {
  await ui.page.setViewportSize({ width: 360, height: 740 });
  for (const [screen, params, text] of [
    ['overview', {}, 'Highest lag'],
    ['records', { topic: 'plant' }, 'newer'],
    ['topics', { topic: 'plant' }, HTML],
    ['consumers', {}, 'stuck'],
    ['mqtt', {}, 'series'],
    ['publish', {}, 'New message'],
    ['mapping', {}, '{id}'],
    ['cluster', {}, 'plant'],
    ['security', {}, 'Security is off'],
  ] as const) {
    await ui.open(screen, params);
    await ui.sees(text);
    expect(await ui.page.evaluate('document.documentElement.scrollWidth'), screen).toBeLessThanOrEqual(360);
  }
  await ui.page.setViewportSize({ width: 1280, height: 720 });
});

it('tails without gaps or repeats across a pause and a hub restart', async () => {
  const publish = (payload: string) => site.api('mqtt/publish', { topic: 'plant/live', payload });
  await ui.open('records', { topic: 'plant' });
  await ui.click('Live tail');
  await ui.sees('Live 0 received');
  await publish('one');
  await ui.seesColumn(5, ['one']);
  await ui.click('Pause');
  await publish('two');
  await ui.sees('Paused 1 received');
  await ui.click('Resume');
  await ui.seesColumn(5, ['two', 'one']);
  await site.hub.stop();
  await ui.sees('Reconnecting');
  await site.start();
  await publish('three');
  await ui.seesColumn(5, ['three', 'two', 'one']);
  await ui.page.getByText('Reconnecting').waitFor({ state: 'detached' });
});

it("refuses a write from another origin's page", async () => {
  const action = `${site.hub.adminUrl}/api/v1/config:reload`;
  const origin = await serve((_request, response) =>
    response
      .setHeader('content-type', 'text/html')
      .end(`<form method="post" action="${action}"><button>Go</button></form>`),
  );
  await ui.page.goto(origin);
  const [response] = await Promise.all([ui.page.waitForResponse(action), ui.click('Go')]);
  expect(response.status()).toBe(403);
  await ui.sees('cross-origin');
});
