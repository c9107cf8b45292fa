// Delivery, the queue limits and the reported count agree on what is queued. The hub has a real log and four partitions.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { IPublishPacket } from 'mqtt-packet';
import { expect, it, onTestFinished, vi } from 'vitest';
import { startHub } from '../../../../helpers/hub.ts';
import { connect, publish, publishPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { eventually } from '../../../../helpers/wait.ts';
import { leave, message, PERSISTENT } from '../../sessions/persistence/sessions-fixture.ts';

vi.setConfig({ testTimeout: 60_000 });

const numbers = (count: number, first = 0) => Array.from({ length: count }, (_, at) => String(first + at));

async function start(...settings: string[]) {
  const directory = await mkdtemp(join(tmpdir(), 'polylog-queue-'));
  const open = () => startHub(directory, '[[topic]]\nname = "cmd"\npartitions = 4\n', {}, settings);
  let running = await open();
  onTestFinished(async () => {
    await running.stop();
    await rm(directory, { recursive: true });
  });
  const site = {
    topics: () => running.broker.hub.topics,
    partitions: () => site.topics().get('cmd')!.partitions,
    warnings: () => running.logged.filter((line) => line.includes('mqtt-queue-limit')),
    sender: () => connect(running.mqttPort),
    device: () => connect(running.mqttPort, { clientId: 'd7', ...PERSISTENT }),
    async restart() {
      await running.stop();
      running = await open();
    },
    async sleep(filter = 'cmd/d7/#') {
      const device = await site.device();
      await subscribe(device, filter);
      await leave(device);
    },
    /** Appends one batch without MQTT attributes, as a Kafka producer does. */
    async produce(partition: number, keys: string[], payload: string, options = {}) {
      const value = Buffer.from(payload);
      await site.partitions()[partition]!.append({ acks: 'flushed', ...options }, (writer) => {
        for (const key of keys) {
          writer.startRecord(1000, Buffer.from(key), 0, key.length, 0);
          writer.endRecord(value, 0, value.length, null);
        }
      }).acknowledged;
    },
    /** Checks the reported count, and that exactly these messages precede a new one. */
    async expectQueue(payloads: string[], skipped = 0) {
      // The hub estimates while it is building the index. Its first exact count must be right.
      const queued = await eventually(async () => {
        const session = await (await fetch(`${running.adminUrl}/api/v1/mqtt/sessions/d7`)).json();
        expect(session.queuedIsEstimate).toBe(false);
        return session.queued;
      });
      expect(queued).toBe(payloads.length);
      const device = await site.device();
      const packets: IPublishPacket[] = [];
      while (packets.length <= payloads.length) {
        if (packets.length === payloads.length) await site.produce(0, ['cmd/d7/set'], 'new');
        packets.push(await message(device));
        device.send({ cmd: 'puback', messageId: packets.at(-1)!.messageId! });
      }
      expect(packets.map(({ payload }) => String(payload))).toEqual([...payloads, 'new']);
      const reports = packets.map(({ properties }) =>
        Number(properties?.userProperties?.['polylog.skipped'] ?? 0),
      );
      expect(reports).toEqual([skipped, ...payloads.map(() => 0)]);
      await leave(device);
    },
  };
  return site;
}

it('keeps the arrival order of commands in the middle of large batches', async () => {
  const site = await start();
  await site.sleep();
  const keys = numbers(1000, -500).map((device) => `cmd/d${device}/set`);
  for (const [at, partition] of [2, 0, 2, 1, 0, 2].entries()) await site.produce(partition, keys, String(at));
  await site.expectQueue(numbers(6));
});

it('does not count QoS 0 messages towards the limit', async () => {
  const site = await start('mqtt.queue_count_max=1000');
  await site.sleep();
  const sender = await site.sender();
  for (const payload of numbers(10)) {
    await publish(sender, 'cmd/d7/set', { payload });
    sender.send(...numbers(300).map(() => publishPacket('cmd/d7/set', { qos: 0 })));
  }
  await publish(sender, 'cmd/d7/set', { payload: '10' });
  await site.expectQueue(numbers(11));
});

it('does not count aborted records towards the limit', async () => {
  const site = await start('mqtt.queue_count_max=1000');
  await site.sleep();
  for (let producerId = 0; producerId < 10; producerId++) {
    const producer = { producerId, producerEpoch: 0, coordinatorEpoch: 0 };
    await site.produce(producerId % 4, ['cmd/d7/set'], String(producerId));
    await site.produce(1, Array(300).fill('cmd/d7/set'), 'aborted', {
      ...producer,
      baseSequence: 0,
      recordCount: 300,
      transactional: true,
    });
    await site.partitions()[1]!.endTransaction({ ...producer, outcome: 'abort' });
  }
  await site.expectQueue(numbers(10));
});

it('does not count expired messages towards the limit', async () => {
  const site = await start('mqtt.queue_count_max=2');
  await site.sleep();
  const sender = await site.sender();
  for (const payload of numbers(2)) {
    await publish(sender, 'cmd/d7/set', { payload });
    await publish(sender, 'cmd/d7/set', { properties: { messageExpiryInterval: 0 } });
  }
  await site.expectQueue(numbers(2));
});

it("reports nothing for another device's commands", async () => {
  const site = await start('mqtt.queue_count_max=100');
  await site.sleep();
  await site.produce(0, Array(150).fill('cmd/d8/set'), 'other');
  await site.produce(0, ['cmd/d7/set'], 'own');
  await site.expectQueue(['own']);
  expect(site.warnings()).toEqual([]);
});

it("keeps the newest messages by arrival, whatever their producer's clock, and reports the others once", async () => {
  const site = await start('mqtt.queue_count_max=5', 'mqtt.queue_age_max=1h');
  await site.sleep();
  for (let at = 0; at < 12; at++) await site.produce((at * 3) % 4, ['cmd/d8/set', 'cmd/d7/set'], String(at));
  await site.restart();
  await site.expectQueue(numbers(5, 7), 7);
  expect(site.warnings()).not.toEqual([]);
  await site.expectQueue([]);
});

it.each(['records', 'topic'])(
  'resends a retained message after the deletion of its source %s',
  async (kind) => {
    const site = await start();
    const properties = { contentType: 'text/plain' };
    await publish(await site.sender(), 'cmd/d7/mode', { payload: 'eco', retain: true, properties });
    await site.restart();
    if (kind === 'topic') await site.topics().delete('cmd');
    else for (const partition of site.partitions()) await partition.deleteRecords(partition.highWatermark);
    let device = await site.device();
    await subscribe(device, 'cmd/d7/#');
    const { messageId, topic, payload } = await message(device);
    for (const restarts of [false, true]) {
      device.socket.destroy();
      if (restarts) await site.restart();
      device = await site.device();
      const resent = await message(device);
      expect(resent).toMatchObject({ messageId, topic, payload, retain: true, dup: true });
      expect(resent.properties).toEqual(properties);
    }
  },
);

it.each(['cmd/d7/#', '+/d7/set'])(
  'reads at most 32 KiB of the log for each message of %s',
  async (filter) => {
    // The last-value index would read the same partitions in the background.
    const site = await start('mqtt.last_values=false');
    await site.sleep(filter);
    const keys = (first: number) => numbers(100, first).map((device) => `cmd/d${device}/set`);
    for (let round = 0; round < 8; round++)
      await Promise.all(
        numbers(30).map((batch) => site.produce(round % 4, keys(100 * Number(batch)), String(round))),
      );
    await site.restart();
    const reads = site.partitions().map((partition) => vi.spyOn(partition, 'read'));
    const device = await site.device();
    for (const payload of numbers(8)) expect(String((await message(device)).payload)).toBe(payload);
    const ranges = await Promise.all(reads.flatMap(({ mock }) => mock.results.map(({ value }) => value)));
    expect(ranges.length).toBeGreaterThanOrEqual(8);
    expect(ranges.reduce((sum, { start, end }) => sum + end - start, 0)).toBeLessThan(8 * 32 * 1024);
  },
);
