// The topic tree with `mqtt.last_values`.
import { it } from 'vitest';
import { Dashboard, HTML } from './dashboard.ts';
import { Site } from './site.ts';

const site = new Site(false, '[mqtt]\nlast_values = true\n');
const ui = new Dashboard(site);

it('shows an old reading with its age after a restart, and leads to its plot', async () => {
  await site.api('topics', { topic: 'garden' });
  const timestampMs = Date.now() - 3.5 * 3_600_000;
  await site.api('topics/garden/records', { key: 'garden/soil', value: HTML, timestampMs });
  await site.api('topics/garden/records', { key: 'garden/meter', value: '1207' });
  await site.hub.stop();
  await site.start();
  await ui.open('mqtt', { root: 'garden' });
  await ui.sees(`soil ${HTML}`);
  await ui.sees('3 h ago');
  await ui.click('meter');
  await ui.sees('garden/meter 1');
});
