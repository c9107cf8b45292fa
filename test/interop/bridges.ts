// Bridges to and from a real Mosquitto.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { createConnection, createServer, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { connect } from 'mqtt';
import { run } from '../helpers/child.ts';
import { mqttJsOn, Queue } from '../helpers/mqtt-clients.ts';
import { startPoorLink } from '../helpers/poor-link.ts';
import { freePort } from '../helpers/ports.ts';
import type { InteropCase } from './case.ts';
import { withDedicatedHub } from './dedicated-hub.ts';
import { withMosquitto } from './mosquitto-broker.ts';

const DURABLE = 'persistence true\nmax_queued_messages 1000000';

/** A persistent subscriber that reconnects. It reports each message as `payload` or `payload retained`. */
async function observe(port: number, filter: string, qos: 1 | 2 = 1) {
  const client = connect(`mqtt://127.0.0.1:${port}`, {
    protocolVersion: 5,
    clientId: randomUUID(),
    clean: false,
    reconnectPeriod: 100,
    properties: { sessionExpiryInterval: 600 },
  });
  const messages = new Queue<string>();
  client.on('message', (_topic, payload, { retain }) =>
    messages.push(`${payload}${retain ? ' retained' : ''}`),
  );
  await client.subscribeAsync(filter, { qos, rap: true });
  const distinct = new Set<string>();
  return {
    client,
    next: () => messages.next(),
    /** Waits for `count` different messages in total, and returns them in order of first arrival. */
    async distinct(count: number) {
      while (distinct.size < count) distinct.add(await messages.next());
      return [...distinct];
    },
  };
}

async function publishAll(
  port: number,
  topic: string,
  payloads: readonly string[],
  retain = false,
): Promise<void> {
  const client = await mqttJsOn(port, 4);
  await Promise.all(payloads.map((payload) => client.publishAsync(topic, payload, { qos: 1, retain })));
  await client.endAsync();
}

/** Alternates between the brokers, so that an echo would arrive before the next expected message. */
async function expectOneCopyEachWay(hubPort: number, mosquittoPort: number): Promise<void> {
  const observers = [await observe(hubPort, 'edge/#'), await observe(mosquittoPort, 'edge/#')];
  for (const [index, port] of [hubPort, mosquittoPort, hubPort, mosquittoPort, hubPort].entries()) {
    const retain = index >= 2;
    await publishAll(port, 'edge/a', [`${index}`], retain);
    for (const { next } of observers) equal(await next(), `${index}${retain ? ' retained' : ''}`);
  }
  for (const { client } of observers) await client.endAsync();
}

const fromMosquitto = (setting: string): InteropCase => ({
  name: `mosquitto bridge to the hub (${setting || 'defaults'}): one copy each way, and its state`,
  needs: ['mosquitto'],
  run: () =>
    withDedicatedHub('', async ({ mqttPort }) => {
      const state = await observe(mqttPort, '$SYS/broker/connection/+/state');
      await publishAll(mqttPort, 'ready', ['yes'], true);
      const settings = `connection hub\naddress 127.0.0.1:${mqttPort}\ntopic edge/# both 1\ntopic ready in 1\n${setting}`;
      await withMosquitto(settings, async ({ port }) => {
        equal(await state.next(), '1 retained');
        // The bridge subscribes in order, so this message shows that both filters are active.
        const ready = await observe(port, 'ready');
        await ready.next();
        await ready.client.endAsync();
        await expectOneCopyEachWay(mqttPort, port);
      });
      equal(await state.next(), '0 retained');
      await state.client.endAsync();
    }),
});

const beyondReceiveMaximum: InteropCase = {
  name: 'mosquitto bridge to the hub: 1,500 queued QoS 2 messages arrive once, despite Receive Maximum',
  needs: ['mosquitto'],
  run: () =>
    withDedicatedHub('', async ({ mqttPort }) => {
      const atHub = await observe(mqttPort, 'up');
      const state = await observe(mqttPort, '$SYS/broker/connection/+/state');
      const sockets: Socket[] = [];
      const link = createServer((edge) => {
        sockets.push(edge);
        pipeline(edge, createConnection(mqttPort, '127.0.0.1'), edge, () => undefined);
      });
      const linkPort = await freePort();
      link.listen(linkPort, '127.0.0.1');
      const settings = `${DURABLE}\nconnection hub\naddress 127.0.0.1:${linkPort}
topic up out 2\nbridge_protocol_version mqttv50\nrestart_timeout 1`;
      await withMosquitto(settings, async ({ port }) => {
        equal(await state.next(), '1 retained');
        link.close();
        sockets.pop()!.destroy();
        const payloads = Array.from({ length: 1500 }, (_, index) => `${index}`);
        const device = await mqttJsOn(port, 4);
        for (const payload of payloads) await device.publishAsync('up', payload, { qos: 2 });
        await device.endAsync();
        link.listen(linkPort, '127.0.0.1');
        for (const payload of payloads) equal(await atHub.next(), payload);
        equal(sockets.length, 1);
      }).finally(() => Promise.all([link.close(), atHub.client.endAsync(), state.client.endAsync()]));
    }),
};

const unusualAcknowledgements: InteropCase = {
  name: 'mosquitto bridge to the hub: stays connected after a message that is too large or has no subscriber',
  needs: ['mosquitto'],
  run: () =>
    withDedicatedHub('', async ({ mqttPort, adminPort }) => {
      await publishAll(mqttPort, 'down/seen', ['ready'], true);
      const settings = `message_size_limit 100\nconnection hub\naddress 127.0.0.1:${mqttPort}
topic down/# in 2\ntopic up out 1\nbridge_protocol_version mqttv50`;
      const atHub = await observe(mqttPort, '$SYS/broker/connection/+/state');
      await atHub.client.subscribeAsync('up', { qos: 1 });
      await withMosquitto(settings, async ({ port }) => {
        equal(await atHub.next(), '1 retained');
        const seen = await observe(port, 'down/seen');
        await seen.next();
        for (const qos of [1, 2] as const)
          for (const payload of ['unwanted', 'x'.repeat(101)])
            await atHub.client.publishAsync('down/unseen', payload, { qos });
        await atHub.client.publishAsync('down/seen', 'last', { qos: 1 });
        // The reply follows the acknowledgements on the bridge's connection. A disconnect would report state 0 first.
        const reply = seen.next().then((payload) => publishAll(port, 'up', [payload]));
        await Promise.all([reply, atHub.next().then((payload) => equal(payload, 'last'))]);
        const metrics = await (await fetch(`http://127.0.0.1:${adminPort}/metrics`)).text();
        match(metrics, /^polylog_dropped_total\{reason="refused"\} 2$/m);
        await seen.client.endAsync();
      });
      await atHub.client.endAsync();
    }),
};

const PHASE_MESSAGES = 2000;
const NUMBERS = Array.from({ length: 3 * PHASE_MESSAGES }, (_, index) => `${index}`);
const phase = (index: number) => NUMBERS.slice(index * PHASE_MESSAGES, (index + 1) * PHASE_MESSAGES);

const toMosquitto = (version: string): InteropCase => ({
  name: `mosquitto bridge from the hub (MQTT ${version}): no loss through an outage and SIGKILL of the hub`,
  needs: ['mosquitto', 'kcat'],
  run: () =>
    withMosquitto(DURABLE, (mosquitto) => {
      const config = `[[bridge]]\nname = "up"\nurl = "mqtt://127.0.0.1:${mosquitto.port}"\nprotocol_version = "${version}"
out = ["edge/#", "up/#"]\nin = ["edge/#", "down/#"]\nreconnect_delay_max = "200ms"\ninflight_max = 10\n`;
      return withDedicatedHub(config, async (hub) => {
        await expectOneCopyEachWay(hub.mqttPort, mosquitto.port);
        const [up, down] = [await observe(mosquitto.port, 'up/#'), await observe(hub.mqttPort, 'down/#')];
        await Promise.all([
          publishAll(hub.mqttPort, 'up/n', phase(0)),
          publishAll(mosquitto.port, 'down/n', NUMBERS),
        ]);
        await mosquitto.stop();
        await publishAll(hub.mqttPort, 'up/n', phase(1));
        await hub.killAndStart();
        const input = Buffer.from(phase(2).join('\n'));
        await run('kcat', ['-P', '-b', `127.0.0.1:${hub.kafkaPort}`, '-t', 'up', '-k', 'up/n'], { input });
        const response = await fetch(`http://127.0.0.1:${hub.adminPort}/api/v1/mqtt/bridges`);
        const [view] = ((await response.json()) as { items: { lag: number }[] }).items;
        ok(view !== undefined && view.lag >= 2 * PHASE_MESSAGES, JSON.stringify(view));
        await mosquitto.start();
        await up.distinct(PHASE_MESSAGES + 100);
        await hub.killAndStart();
        for (const observer of [up, down]) {
          deepEqual(await observer.distinct(NUMBERS.length), NUMBERS);
          await observer.client.endAsync();
        }
        return `${NUMBERS.length} messages each way, in order`;
      });
    }),
});

const exactlyOnce = (version: string): InteropCase => ({
  name: `mosquitto bridge from the hub (MQTT ${version}): QoS 2 crosses once through cuts and SIGKILL of the hub`,
  needs: ['mosquitto'],
  run: () =>
    withMosquitto(`${DURABLE}\nmax_inflight_messages ${version === '5' ? 20 : 1}`, async (mosquitto) => {
      // If Mosquitto fails to write a repeated PUBREL, it sends that PUBLISH again, against [MQTT-4.3.3-6].
      const link = await startPoorLink(mosquitto.port, { hidesCuts: true });
      const config = `[[bridge]]\nname = "up"\nurl = "mqtt://127.0.0.1:${link.port}"\nprotocol_version = "${version}"
out = ["edge/#", "up/#"]\nin = ["edge/#", "down/#"]\nreconnect_delay_max = "50ms"\nqos = 2\n`;
      return withDedicatedHub(config, async (hub) => {
        await expectOneCopyEachWay(hub.mqttPort, mosquitto.port);
        const up = await observe(mosquitto.port, 'up/#', 2);
        const numbers = NUMBERS.slice(0, 600);
        link.isDown = true;
        link.cut();
        for (const [port, topic] of [
          [hub.mqttPort, 'up/n'],
          [mosquitto.port, 'down/n'],
        ] as const) {
          const device = await mqttJsOn(port, 4);
          for (const number of numbers) await device.publishAsync(topic, number, { qos: 2 });
          await device.endAsync();
        }
        let segments = 0;
        link.onReturned = () => void (++segments % 23 === 0 && link.cut());
        link.isDown = false;
        for (const number of numbers) {
          equal(await up.next(), number);
          if (number === '50' || number === '300') await hub.killAndStart();
        }
        await up.client.publishAsync('down/n', 'end', { qos: 2 });
        const down = await observe(hub.mqttPort, '$replay/earliest/down/#');
        for (const number of [...numbers, 'end']) equal(await down.next(), number);
        await Promise.all([up.client.endAsync(), down.client.endAsync()]);
        return `${numbers.length} messages each way, over ${link.connections} connections`;
      }).finally(link.close);
    }),
});

const stateOnMosquitto = (version: string): InteropCase => ({
  name: `bridge to mosquitto (${version}): its state follows a kill, a stop and a silent link`,
  needs: ['mosquitto'],
  run: () =>
    withMosquitto(DURABLE, async ({ port }) => {
      const state = await observe(port, 'site/7/bridge/state');
      const link = await startPoorLink(port);
      const config = `[[bridge]]\nname = "up"\nurl = "mqtt://127.0.0.1:${link.port}"\nprotocol_version = "${version}"
out = ["plant/#"]\nremote_prefix = "site/7/"\nstate_topic = "bridge/state"\nkeepalive = "5s"\nreconnect_delay_max = "100ms"`;
      const expectState = async (value: number) => equal(await state.next(), `${value} retained`);
      await withDedicatedHub(config, async (hub) => {
        await expectState(1);
        await hub.killAndStart();
        await expectState(0);
        await expectState(1);
        await hub.restart(() => expectState(0));
        await expectState(1);
        link.isDown = true;
        link.silence();
        await expectState(0);
        link.isDown = false;
        await expectState(1);
      }).finally(link.close);
      await expectState(0);
      await state.client.endAsync();
    }),
});

export const bridges: readonly InteropCase[] = [
  ...['', 'bridge_protocol_version mqttv31', 'bridge_protocol_version mqttv50'].map(fromMosquitto),
  unusualAcknowledgements,
  beyondReceiveMaximum,
  ...['5', '3.1.1'].map(toMosquitto),
  ...['5', '3.1.1'].map(exactlyOnce),
  ...['5', '3.1.1'].map(stateOnMosquitto),
];
