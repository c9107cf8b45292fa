// The Sinks screen, with a target that fails and then recovers.
import { afterAll, expect, it, vi } from 'vitest';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { sinkToml } from '../src/features/sinks/sink-hub.ts';
import { Dashboard, HTML } from './dashboard.ts';
import { Site } from './site.ts';

const endpoint = await SinkEndpoint.start();
const site = new Site(false, sinkToml('hook', endpoint.url, '["orders"]'));
const ui = new Dashboard(site);

afterAll(() => endpoint.close());

it("shows an outage and a target's text, and tests and resets the sink", async () => {
  endpoint.answer = () => 503;
  await ui.open('sinks');
  await ui.sees('topic missing No topic matches orders.');
  await site.api('topics', { topic: 'orders' });
  await site.api('topics/orders/records', { value: 'first' });
  await ui.sees('The server answered 503 Service Unavailable.');
  endpoint.answer = ({ method }) => (method === 'HEAD' ? 200 : { status: 422, body: HTML });
  await ui.sees(`orders/0 offset 0: 422 Unprocessable Entity: ${HTML}`);

  await ui.page.setViewportSize({ width: 1360, height: 800 });
  const target = ui.page.getByText(`orders → ${endpoint.url}`);
  expect(await target.evaluate((element) => element.getBoundingClientRect().height)).toBeLessThan(30);
  await ui.sees('1 held');
  await ui.click('Release');
  await ui.confirm('Release');
  await ui.sees('1 skipped');
  await ui.sees('incomplete');

  await ui.click('Review');
  await ui.sees('orders/0 offset 0');
  await ui.confirm('Cancel');

  await ui.click('Test');
  await ui.click('Run test');
  await ui.sees('answered a HEAD request with 200 OK');
  await ui.confirm('Cancel');

  endpoint.answer = () => 200;
  await ui.click('Reset');
  await ui.click('Preview');
  await ui.sees('orders 0 1 0');
  await ui.confirm('Apply reset');
  await vi.waitFor(() => expect(endpoint.values).toEqual(['first']), 15_000);

  await ui.page.setViewportSize({ width: 360, height: 740 });
  expect(await ui.page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(360);
});

it('pauses and resumes the sink', async () => {
  await ui.page.setViewportSize({ width: 1280, height: 800 });
  await ui.click('Pause');
  await ui.confirm('Pause');
  await site.api('topics/orders/records', { value: 'second' });
  await ui.sees('paused');
  await ui.click('Resume');
  expect(endpoint.values).toEqual(['first']);
  await ui.confirm('Resume');
  await vi.waitFor(() => expect(endpoint.values).toEqual(['first', 'second']), 15_000);
  await ui.sees('running');
});

it('skips only the records that the preview of a reset has counted', async () => {
  await site.api('sinks/hook:pause', {});
  await site.api('topics/orders/records', { value: 'skipped' });
  await ui.click('Reset');
  await ui.fill({ 'Reset to': 'latest' });
  await ui.click('Preview');
  await ui.sees('The reset skips 1 record');
  await site.api('topics/orders/records', { value: 'later' });
  await ui.confirm('Apply reset');
  await site.api('sinks/hook:resume', {});
  await vi.waitFor(() => expect(endpoint.values).toEqual(['first', 'second', 'later']), 15_000);
  const partitions = [{ topic: 'orders', partition: 1, offset: 0 }];
  await expect(site.api('sinks/hook:reset', { to: 'latest', partitions })).rejects.toThrow('is not copied');
});
