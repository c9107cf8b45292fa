// The remedies for a bridge's losses and for a sink's dead letters.
import { afterAll, expect, it } from 'vitest';
import { bridgeTo } from '../end-to-end/bridge-fixture.ts';
import { startPoorLink } from '../helpers/poor-link.ts';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { sinkToml } from '../src/features/sinks/sink-hub.ts';
import { Dashboard } from './dashboard.ts';
import { Site } from './site.ts';

const endpoint = await SinkEndpoint.start();
const link = await startPoorLink(Number(new URL(endpoint.url).port));
link.isDown = true;
const sink = sinkToml('hook', endpoint.url, '["orders"]', 'dead_letter_topic = "dead"');
const site = new Site(false, sink + bridgeTo(link.port, 'out = ["plant/#"]'));
const ui = new Dashboard(site);

afterAll(() => Promise.all([link.close(), endpoint.close()]));

it("dismisses a bridge's losses", async () => {
  await (await site.mqtt('meter')).publishAsync('plant/a', 'lost', { qos: 0 });
  await ui.open('mqtt', { tab: 'bridges' });
  await ui.sees('Undismissed losses: 1 at QoS 0 during outages');
  await ui.click('Dismiss losses');
  await ui.confirm('Dismiss losses');
  await ui.page.getByText('Undismissed losses').waitFor({ state: 'detached' });
});

it("reviews a sink's dead letter, and sends its record again", async () => {
  endpoint.answer = ({ body }) => (String(body).includes('refused') ? 422 : 200);
  await site.api('topics', { topic: 'orders' });
  for (const value of ['refused', 'accepted']) await site.api('topics/orders/records', { value });
  await ui.open('sinks');
  await ui.sees('1 dead letter');
  await ui.click('Review');
  await ui.sees('orders/0 offset 0');
  endpoint.answer = () => 200;
  await ui.click('Send again');
  await ui.sees('Delivered 1 of 1 record.');
  await ui.confirm('Close');
  await expect.poll(() => endpoint.values).toEqual(['accepted', 'refused']);
  await ui.page.getByText('1 dead letter').waitFor({ state: 'detached' });
});

it('dismisses only the dead letters that it showed', async () => {
  endpoint.answer = ({ body }) => (String(body).includes('refused') ? 422 : 200);
  const reject = async (count: number) => {
    for (const value of ['refused', 'accepted']) await site.api('topics/orders/records', { value });
    await expect.poll(async () => (await site.api('sinks/hook/given-up')).items).toHaveLength(count);
  };
  await reject(1);
  await ui.ask('Dismiss');
  await ui.sees('Forget 1 dead letter? They stay in their topic, but can no longer be sent again.');
  await reject(2);
  await ui.confirm('Dismiss');
  expect((await site.api('sinks/hook/given-up')).items).toMatchObject([{ offset: 4 }]);
});
