// The tests of every screen but Security. They run in order, once with and once without security.
import { once } from 'node:events';
import type { Producer } from 'kafkajs';
import type { MqttClient } from 'mqtt';
import { beforeAll, expect, it } from 'vitest';
import { type Dashboard, HTML } from './dashboard.ts';
import type { Site } from './site.ts';

export function testScreens(site: Site, ui: Dashboard): void {
  let producer: Producer;
  let device: MqttClient;

  beforeAll(async () => {
    producer = await site.producer();
    device = await site.mqtt(`device${HTML}`);
    await ui.open('overview');
    if (site.isSecure) await ui.signIn('admin');
  });

  it('shows commands for a first message on an empty hub', async () => {
    await ui.sees(`mosquitto_pub -h 127.0.0.1 -p ${site.hub.mqttPort}`);
    await ui.sees(`kcat -P -b 127.0.0.1:${site.hub.kafkaPort}`);
    for (const option of ['-u admin -P PASSWORD', 'security.protocol=SASL_PLAINTEXT'])
      expect(await ui.page.getByText(option).count()).toBe(site.isSecure ? 1 : 0);
  });

  it('creates, edits and deletes a topic', async () => {
    await ui.click('Topics');
    await ui.sees('No topics yet');
    await ui.click('Create topic');
    await ui.fill({ Name: HTML });
    await ui.click('Create');
    await ui.scope.getByRole('alert').waitFor();
    await ui.fill({ Name: 'scratch', Partitions: '2' });
    await ui.confirm('Create');
    await ui.click('Add partitions');
    await ui.click('Add');
    await ui.confirm('Add 1 partition');
    await ui.seesColumn(1, ['0', '1', '2'], ui.card('Partitions'));
    await ui.click('Edit', ui.row('retention.ms'));
    await ui.fill({ Value: '123456ms' });
    await ui.confirm('Save');
    await ui.sees('retention.ms 123,456 ms topic');
    await ui.click('Delete topic');
    await ui.confirm('Cancel');
    expect(await site.api('topics/scratch')).toMatchObject({ partitions: 3 });
    await ui.click('Delete topic');
    await ui.confirm('Delete topic');
    await ui.sees('No topics yet');
  });

  it('shows both forms of an MQTT message', async () => {
    const properties = { userProperties: { [HTML]: HTML }, contentType: HTML, responseTopic: HTML };
    await device.publishAsync(`plant/${HTML}`, HTML, { qos: 2, retain: true, properties });
    await ui.click('Records');
    await ui.click('plant');
    await ui.sees(`MQTT plant/${HTML} ${HTML}`);
    await ui.click('0:0');
    await ui.sees(
      `${HTML} ${HTML} mqtt.topic plant/${HTML} mqtt.client-id device${HTML}`,
      ui.card('Kafka record'),
    );
    await ui.sees(
      `QoS 2 Retain yes Publisher device${HTML} Content type ${HTML} Response topic ${HTML}`,
      ui.card('MQTT message'),
    );
    await ui.sees('Default mapping');
    expect(String(await ui.download('Download value'))).toBe(HTML);
  });

  it('shows the rule that maps a Kafka record, and resends its exact bytes', async () => {
    await producer.send({
      topic: 'states',
      messages: [{ key: '42', value: Buffer.from([0xff, 0]), headers: { [HTML]: Buffer.from([0xfe]) } }],
    });
    await ui.open('records', { topic: 'states', record: '0:0' });
    await ui.sees('Topic device/42/state', ui.card('MQTT message'));
    await ui.sees('match device/{id}/state', ui.card('Mapping'));
    await ui.click('Resend…');
    await ui.click('Produce');
    await ui.sees('at offset 1');
    const { key, value, headers } = await site.api('topics/states/records/0/0');
    expect(await site.api('topics/states/records/0/1')).toMatchObject({ key, value, headers });
  });

  it('publishes in either form to a subscriber', async () => {
    await device.subscribeAsync('sent/#', { qos: 1 });
    const received: unknown[] = [];
    device.on('message', (topic, payload, { properties }) =>
      received.push([topic, String(payload), properties?.userProperties?.['a']]),
    );
    await ui.click('Publish');
    await ui.click('Add user property');
    await ui.fill({ Topic: 'sent/1', Payload: HTML, 'User property name': 'a', 'User property value': HTML });
    await ui.click('Publish', ui.card('New message'));
    await ui.click('Create topic and send');
    await ui.sees('at offset 0');
    await ui.click('Kafka record');
    await ui.fill({ Topic: 'sent', Key: 'sent/2', Value: 'two' });
    await ui.click('Produce');
    await expect
      .poll(() => received)
      .toEqual([
        ['sent/1', HTML, HTML],
        ['sent/2', 'two', undefined],
      ]);
  });

  it('tests mappings in both directions', async () => {
    await ui.click('Mapping');
    await ui.fill({ 'MQTT topic': `device/${HTML}/state` });
    await ui.click('Test mapping');
    await ui.sees(`Kafka topic states Key ${HTML}`);
    await ui.fill({ 'Map from': 'kafkaTopic', 'Kafka topic': 'states', 'Record key': '7' });
    await ui.click('Test mapping');
    await ui.sees('MQTT topic device/7/state');
  });

  it("lists groups and sessions together, and as a topic's readers", async () => {
    const away = await site.mqtt(`away/${HTML}`, { protocolVersion: 4, clean: false });
    // An unacknowledged retained message would count as queued.
    await Promise.all([once(away, 'message'), away.subscribeAsync(`plant/${HTML}`, { qos: 1 })]);
    await away.endAsync();
    await producer.send({ topic: 'plant', messages: [{ key: `plant/${HTML}`, value: 'newer' }] });
    await site.api(`groups/${encodeURIComponent(HTML)}/offsets:reset`, { to: 'earliest', topics: ['plant'] });
    await ui.click('Consumers');
    await ui.sees(
      `${HTML} Kafka empty plant 2 away/${HTML} MQTT offline plant/${HTML} 1 device${HTML} MQTT connected`,
    );
    await ui.open('topics', { topic: 'plant' });
    await ui.seesColumn(1, [HTML, `away/${HTML}`], ui.card('Readers'));
    await ui.click(`away/${HTML}`);
    await ui.click('Delete session');
    await ui.confirm('Delete session');
    await ui.seesColumn(1, [HTML, `device${HTML}`]);
  });

  it('expands the topic tree and clears retained messages after a dry run', async () => {
    await ui.open('mqtt');
    await ui.click('plant');
    await ui.sees(`${HTML} newer retained ${HTML}`);
    await ui.click(`retained ${HTML}`);
    await ui.sees('Retained at');
    await ui.confirm('Close');
    await ui.click('Clear retained');
    await ui.fill({ 'Topic filter': 'plant/#' });
    await ui.click('Preview');
    await ui.sees('This clears 1 retained message.');
    await ui.sees(`plant/${HTML}`);
    expect((await site.api('mqtt/retained')).items).toHaveLength(1);
    await ui.confirm('Clear 1 message');
    expect((await site.api('mqtt/retained')).items).toEqual([]);
  });

  it('sorts devices by queue and drops, and disconnects one', async () => {
    const small = await site.mqtt('small', { properties: { maximumPacketSize: 200 } });
    // It reads no PINGRESP either.
    const stuck = await site.mqtt('stuck', {
      keepalive: 0,
      properties: { receiveMaximum: 1 },
      customHandleAcks() {},
    });
    for (const client of [small, stuck]) await client.subscribeAsync('load', { qos: 1 });
    await producer.send({ topic: 'load', messages: Array(10).fill({ value: 'x'.repeat(300) }) });
    // The address of the list that the Devices screen replaced.
    await ui.open('mqtt', { tab: 'clients', sort: 'backlog' });
    await ui.seesColumn(4, ['10', '0', '0']);
    await ui.click('Dropped');
    await ui.seesColumn(6, ['10', '0', '0']);
    const disconnected = once(small, 'disconnect');
    await ui.click('small');
    await ui.click('Disconnect');
    await ui.confirm('Disconnect');
    expect(await disconnected).toMatchObject([{ reasonCode: 0x98 }]);
  });

  it('aborts an open transaction', async () => {
    const transaction = await (await site.producer(HTML)).transaction();
    await transaction.send({ topic: 'sent', messages: [{ value: 'pending' }] });
    await ui.open('consumers', { tab: 'transactions' });
    await ui.click('Abort', ui.row(HTML));
    await ui.confirm('Abort');
    await ui.sees('No open transactions');
  });

  it('summarizes traffic, lag and problems', async () => {
    await ui.click('Overview');
    await ui.sees(`stuck MQTT 10 ${HTML} Kafka 2`, ui.card('Lagging consumers'));
    // Ten were too large, and one was queued for the deleted session.
    await ui.sees('MQTT messages dropped in the last minute: 11');
    await ui.sees('load', ui.card('Busiest topics'));
    await expect.poll(() => ui.page.locator('canvas').count()).toBe(5);
  });

  it('charts lag, and resets offsets after a preview', async () => {
    await ui.click(HTML);
    await ui.sees('Lag2', ui.card('Lag over time'));
    await ui.click('Reset offsets');
    await ui.fill({ 'Reset to': 'latest' });
    await ui.click('Preview');
    await ui.sees('plant 0 0 2');
    expect(await site.api(`consumers/kafka/${encodeURIComponent(HTML)}`)).toMatchObject({ lag: 2 });
    await ui.confirm('Apply reset');
    await ui.sees('Lag 0', ui.card('Lag'));
  });

  it('documents the API', async () => {
    await ui.click('API');
    await ui.fill({ Search: 'forms' });
    await ui.page.getByText('{offset}/forms').click();
    await ui.sees('userProperties array of object');
  });
}
