// The Delayed screen.
import { expect, it } from 'vitest';
import { Dashboard, HTML } from './dashboard.ts';
import { Site } from './site.ts';

const site = new Site(false, '[mqtt]\ndelayed_publish = true\n');
const ui = new Dashboard(site);

it('lists and cancels a pending message', async () => {
  const device = await site.mqtt('device');
  await device.publishAsync(`$delayed/3600/plant/${HTML}`, 'close', { qos: 1 });
  await ui.open('delayed');
  await ui.sees(`plant/${HTML}`);
  await ui.sees('1 pending');
  await ui.page.setViewportSize({ width: 360, height: 740 });
  expect(await ui.page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(360);
  await ui.click('Discard');
  await ui.confirm('Discard');
  await ui.sees('No messages are pending');
});
