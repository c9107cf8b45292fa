// Schema validation on a topic's page.
import { it } from 'vitest';
import { Dashboard, HTML } from './dashboard.ts';
import { Site } from './site.ts';

const site = new Site(false);
const ui = new Dashboard(site);

it('shows the counts, the latest failure and why it was not kept', async () => {
  const config = { 'polylog.schema.validation': true, 'polylog.schema.rejects.topic': 'absent' };
  await site.api('topics', { topic: 'checked', config });
  const device = await site.mqtt(HTML, { protocolVersion: 4 });
  await device.publishAsync('checked/7', '1', { qos: 1 });
  await ui.open('topics', { topic: 'checked' });
  await ui.sees('0 valid, 1 invalid');
  await ui.sees(`client ${HTML}: Subject "checked-value" has no schema`);
  await ui.sees('topic "absent" does not exist');
});
