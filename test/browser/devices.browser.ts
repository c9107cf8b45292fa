// The Devices screen, with real devices that have markup in every field.
import { once } from 'node:events';
import { expect, it } from 'vitest';
import { Dashboard, HTML } from './dashboard.ts';
import { PASSWORD, Site } from './site.ts';

const site = new Site(true, '[security]\nmark_devices = true\n[mqtt]\ndenied_action = "disconnect"\n');
const ui = new Dashboard(site);
const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 3600 } };
const RECEIPT = [{ name: 'polylog.receipt', value: `c-1${HTML}` }];
const FLAPPER = `flap${HTML}`;

it('lists the devices, and marks those that need attention', async () => {
  await ui.open('devices');
  await ui.signIn('admin');
  await ui.sees('No devices yet');
  await site.api('users', { name: HTML, password: PASSWORD });
  await site.api('access/rules', {
    rules: [{ user: '*', effect: 'allow', operations: ['read', 'write'], kind: 'mqtt', name: 'plant/#' }],
  });
  const will = {
    topic: `plant/will${HTML}`,
    payload: Buffer.from(HTML),
    properties: { willDelayInterval: 600 },
  };
  const device = await site.mqtt(HTML, { ...PERSISTENT, username: HTML, will });
  await device.subscribeAsync(`plant/set${HTML}`, { qos: 1 });
  await device.publishAsync(`plant/state${HTML}`, HTML, { qos: 1 });
  device.stream.destroy();
  await expect
    .poll(() => site.api(`mqtt/devices/${encodeURIComponent(HTML)}`))
    .toMatchObject({ connected: false });
  for (const topic of [`set${HTML}`, 'other', `set${HTML}`])
    await site.api('mqtt/publish', {
      topic: `plant/${topic}`,
      payload: 'x',
      qos: 1,
      userProperties: RECEIPT,
    });
  for (let count = 0; count < 3; count++) {
    // MQTT 3 has no negative acknowledgement, so the hub disconnects, with the topic in its reason.
    const flapper = await site.mqtt(FLAPPER, { protocolVersion: 4, username: HTML });
    const closed = once(flapper, 'close');
    flapper.publish(`forbidden/${HTML}`, 'x', { qos: 1 });
    await closed;
  }
  for (let count = 0; count < 4; count++) await site.mqtt('twin');
  await expect(site.mqtt(`typo${HTML}`, { password: 'wrong' })).rejects.toThrow();

  await ui.page.reload();
  await ui.seesColumn(1, [HTML, FLAPPER, 'twin', `typo${HTML}`]);
  await ui.seesColumn(
    3,
    [HTML, HTML, 'admin', ''].map((user) => `${user}\n127.0.0.1`.trim()),
  );
  await ui.seesColumn(4, ['2', '0', '0', '0']);
  await ui.sees('Connected 1 Offline 3 Flapping 1 Duplicate ID 1 Refused 1');
  await ui.sees(`Not authorized to publish to "forbidden/${HTML}"`, ui.row(FLAPPER));
});

it('filters, searches and sorts', async () => {
  await ui.click('Quietest');
  await ui.sees(' ago', ui.row(HTML).first());
  await ui.click('Reconnects');
  await ui.seesColumn(5, ['3', '2', '0', '0']);
  await ui.click('Warnings');
  await ui.seesColumn(1, ['twin', FLAPPER, `typo${HTML}`]);
  await ui.fill({ Search: 'ADMIN' });
  await ui.seesColumn(1, ['twin']);
  await ui.card('Refused').click();
  await ui.seesColumn(1, [`typo${HTML}`]);
  await ui.click(`typo${HTML}`);
  await ui.sees('Invalid credentials', ui.card('Refusals'));
});

it('only counts a closed tab, until its counter is chosen', async () => {
  await (await site.mqtt('tab')).endAsync();
  await ui.open('devices');
  await ui.sees('Offline 3 Transient 1');
  await ui.seesColumn(1, [HTML, FLAPPER, 'twin', `typo${HTML}`]);
  await ui.card('Transient').click();
  await ui.seesColumn(1, ['tab']);
});

it("shows a device's queue, will, subscriptions, connections and messages", async () => {
  await ui.open('devices', { id: HTML });
  await ui.sees('Connection lost', ui.card('State'));
  await ui.sees('Queued 2', ui.card('Queued'));
  await ui.sees(`User ${HTML} Address 127.0.0.1`, ui.card('Details'));
  await ui.sees(`Will plant/will${HTML}`, ui.card('Details'));
  await ui.sees(`plant/set${HTML} 1`, ui.card('Subscriptions'));
  await ui.sees(`plant/state${HTML} ${HTML}`, ui.card('Messages from the device'));
  await ui.sees(`plant/set${HTML} x queued c-1${HTML}`, ui.card('Messages to the device'));
  await ui.click('Positions');
  await ui.sees('Queued 2', ui.card('Queued'));
  await ui.click('Device');
  await ui.click(`plant/state${HTML}`);
  await ui.sees('of plant');
});

it("names the user and the missing rule of a device's denied requests", async () => {
  await ui.open('devices', { id: FLAPPER });
  await ui.sees(`User ${HTML}: no rule allows write on mqtt "forbidden/`, ui.card('Denied requests'));
});

it('fits into 360 px', async () => {
  await ui.page.setViewportSize({ width: 360, height: 740 });
  for (const [params, text] of [
    [{}, 'twin'],
    [{ id: HTML }, 'plant/state'],
    [{ id: FLAPPER }, 'keeps losing'],
  ] as const) {
    await ui.open('devices', params);
    await ui.sees(text);
    expect(await ui.page.evaluate('document.documentElement.scrollWidth'), text).toBeLessThanOrEqual(360);
  }
  await ui.open('devices');
  await ui.sees('twin');
  const isCut = (cell: Element) => cell.scrollWidth > cell.clientWidth;
  expect(await ui.page.getByRole('cell', { name: FLAPPER, exact: true }).evaluate(isCut)).toBe(false);
  expect(await ui.row(FLAPPER).locator('.device-state > .muted').evaluate(isCut)).toBe(false);
});

it('cancels the queued messages, and keeps the subscriptions', async () => {
  await ui.open('devices', { id: HTML });
  await ui.click('Cancel messages');
  await ui.click('Drop messages');
  await ui.sees('Queued messages cancelled: 2. Already sent, and not acknowledged: 0.');
  await ui.confirm('Close');
  await ui.sees('Queued 0', ui.card('Queued'));
  await ui.sees(`plant/set${HTML} 1`, ui.card('Subscriptions'));
});

it('deletes a session', async () => {
  await ui.open('devices', { id: HTML });
  await ui.click('Delete session');
  await ui.confirm('Delete session');
  await ui.seesColumn(4, ['0', '0', '0', '0']);
});

it('shows an added device as never connected, and says when commands cannot wait for it', async () => {
  await site.api('device-logins:add', { devices: [{ name: 'boxed', password: PASSWORD }] });
  await ui.open('devices', { state: 'never-connected' });
  await ui.seesColumn(1, ['boxed']);
  await ui.sees('Never connected', ui.row('boxed'));
  await site.mqtt('boxed', { username: 'boxed' });
  await ui.open('devices', { id: 'boxed' });
  await ui.sees('Commands cannot wait for this device');
});
