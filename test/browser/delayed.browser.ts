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
  await ui.sees(`plant/${HTML} close`);
  await ui.sees('1 pending');
  await ui.page.setViewportSize({ width: 360, height: 740 });
  expect(await ui.page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(360);
  await ui.click('Cancel delivery');
  await ui.sees(`This deletes 1 message to plant/${HTML}, due at`);
  await ui.sees('with the payload close.');
  await ui.confirm('Cancel delivery');
  await ui.sees('No messages are pending');
});

it('does not claim that nothing is pending when a later page has emptied', async () => {
  await ui.page.setViewportSize({ width: 1280, height: 720 });
  const device = await site.mqtt('device');
  for (let count = 0; count <= 50; count++)
    await device.publishAsync(`$delayed/${3600 + count}/plant/${count}`, 'x', { qos: 1 });
  await ui.click('Next');
  await ui.click('Cancel delivery', ui.row('plant/50'));
  await ui.confirm('Cancel delivery');
  await ui.sees('The previous pages have the rest.');
});
