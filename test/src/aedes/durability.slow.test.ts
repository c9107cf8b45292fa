// An aedes application loses no acknowledged message, and no command that arrives while it restarts.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { describe, expect, it, vi } from 'vitest';
import { AedesState } from '../../../src/aedes/aedes-state.ts';
import { openAedesStore } from '../../../src/aedes/aedes-store.ts';
import { publish, publishPacket, subscribe } from '../../helpers/mqtt-operations.ts';
import { DISK_FULL, interceptStateWrites, openHub, startBroker } from './aedes-application.ts';

const allow = (_client, _packet, done) => setImmediate(done, null);

/** Each way in which an application sets its hook. */
const HOOKS = {
  'the default hook': (polylog) => startBroker(polylog),
  'a hook in the options': (polylog) => startBroker(polylog, { authorizePublish: allow }),
  async 'a hook that is assigned later'(polylog) {
    const broker = await startBroker(polylog);
    broker.aedes.authorizePublish = allow;
    return broker;
  },
  async 'a hook that calls its predecessor'(polylog) {
    const broker = await startBroker(polylog);
    const previous = broker.aedes.authorizePublish;
    broker.aedes.authorizePublish = (client, packet, done) => previous(client, packet, done);
    return broker;
  },
};

describe.each(Object.entries(HOOKS))('PUBACK with %s', (_, start) => {
  it('is not sent while the disk is full', async () => {
    const polylog = await openHub();
    const broker = await start(polylog);
    const full = vi
      .spyOn(polylog.publisher, 'publish')
      .mockResolvedValue({ refused: 'storage', message: DISK_FULL.message });
    const sensor = await broker.connect('sensor');
    sensor.send(publishPacket('plant/1'));
    await expect(sensor.next()).rejects.toThrow('the connection ended');
    full.mockRestore();
    await publish(await broker.connect('sensor'), 'plant/1', { dup: true });
    expect(polylog.stored()).toBe(1);
  });

  it('follows the record and its queued copy, which survive a kill once each', async () => {
    const polylog = await openHub();
    const broker = await start(polylog);
    await broker.addOfflineDevice();
    const sensor = await broker.connect('sensor');
    const payloads = Array.from({ length: 20 }, (_, index) => `${index + 1}`);
    sensor.send(
      ...payloads.map((payload) =>
        publishPacket('plant/1', { payload, messageId: Number(payload), retain: payload === '1' }),
      ),
    );
    for (const payload of payloads) expect((await sensor.expect('puback')).messageId).toBe(Number(payload));
    const restarted = await polylog.kill();
    expect(polylog.stored()).toBe(20);
    expect(await (await startBroker(restarted)).queued()).toEqual(payloads);
  });
});

describe("an application's own hooks", () => {
  it('can deny a message that the previous hook allowed, and rewrite another', async () => {
    const polylog = await openHub();
    const published = vi.fn((_packet, _client, done) => done());
    const broker = await startBroker(polylog, { published });
    await broker.addOfflineDevice();
    const previous = broker.aedes.authorizePublish;
    broker.aedes.authorizePublish = (client, packet, done) =>
      previous(client, packet, () => {
        packet.payload = Buffer.from(`${packet.payload}!`);
        done(packet.topic === 'plant/denied' ? new Error('denied') : null);
      });
    await expect(publish(await broker.connect('sensor'), 'plant/denied')).rejects.toThrow('connection ended');
    await publish(await broker.connect('sensor'), 'plant/1', { payload: 'on' });
    expect(await broker.queued()).toEqual(['on!']);
    expect(published.mock.calls.filter(([, client]) => client !== null)).toMatchObject([
      [{ topic: 'plant/1' }, { id: 'sensor' }, expect.any(Function)],
    ]);
  });

  it('publishes nothing when the application only asks the hook', async () => {
    const polylog = await openHub();
    const broker = await startBroker(polylog);
    const sensor = await broker.connect('sensor');
    await new Promise((resolve) =>
      broker.aedes.authorizePublish(broker.aedes.clients.sensor, publishPacket('plant/1'), resolve),
    );
    await publish(sensor, 'plant/2');
    expect(polylog.stored()).toBe(1);
  });

  it('does not delay PUBACK with a listener that has not finished', async () => {
    const broker = await startBroker(await openHub());
    const listener = vi.fn();
    await new Promise((resolve) => broker.aedes.subscribe('plant/#', listener, resolve));
    await publish(await broker.connect('sensor'), 'plant/1');
    expect(listener).toHaveBeenCalledOnce();
  });
});

it.each([1, 2])(
  'acknowledges and reports a QoS %i message that can never be stored, so that later ones pass',
  async (qos) => {
    const polylog = await openHub();
    await polylog.hub.topics.create({
      name: 'plant',
      partitions: 1,
      replicationFactor: 1,
      config: { 'max.message.bytes': '1000' },
    });
    const broker = await startBroker(polylog);
    const reported = once(broker.aedes, 'clientError');
    await publish(await broker.connect('sensor'), 'plant/1', { qos, payload: 'x'.repeat(2000) });
    expect((await reported)[1]).toMatchObject({ code: 'too-large' });
    await publish(await broker.connect('sensor'), 'plant/1');
    expect(polylog.stored()).toBe(1);
  },
);

it('does not repeat a stored QoS 2 message whose `published` hook has failed', async () => {
  const polylog = await openHub();
  const published = (_packet, client, done) => done(client && new Error('hook'));
  const broker = await startBroker(polylog, { published });
  await expect(publish(await broker.connect('sensor'), 'plant/1', { qos: 2, messageId: 1 })).rejects.toThrow(
    'ended',
  );
  await publish(await broker.connect('sensor'), 'plant/1', { qos: 2, messageId: 1, dup: true });
  expect(polylog.stored()).toBe(1);
});

describe('records of other writers', () => {
  it('reach an offline device if they arrive during a restart, also in a new topic', async () => {
    const polylog = await openHub();
    const first = await startBroker(polylog);
    await first.addOfflineDevice();
    const delivered = new Promise((resolve) =>
      first.aedes.subscribe('plant/valve', (_packet, done) => resolve(done())),
    );
    await polylog.command('before');
    await delivered;
    await publish(await first.connect('sensor'), 'plant/1', { payload: 'own' });
    await first.stop();
    await polylog.command('during');
    await polylog.publish('plant/valve', 'published', { qos: 1 });
    await polylog.command('new topic', 'yard');
    const queued = await (await startBroker(await polylog.kill())).queued();
    expect(queued.filter((payload) => payload !== 'new topic')).toEqual([
      'before',
      'own',
      'during',
      'published',
    ]);
    expect(queued).toHaveLength(5);
  });

  it('are not replayed at the first start, nor at the second', async () => {
    const polylog = await openHub();
    await polylog.command('history');
    // A session from before the broker kept offsets.
    const { persistence, mq } = await openAedesStore(polylog);
    await persistence.addSubscriptions({ id: 'device' }, [{ topic: 'plant/#', qos: 1 }]);
    await new Promise((resolve) => mq.close(resolve));
    const first = await startBroker(polylog);
    const restarted = await polylog.kill();
    expect(await first.queued()).toEqual([]);
    expect(await (await startBroker(restarted)).queued()).toEqual([]);
  });

  it('are retained, but reach no hook or new subscriber late', async () => {
    const polylog = await openHub();
    await (await startBroker(polylog)).stop();
    await polylog.publish('plant/state', 'retained', { qos: 1, retain: true });
    for (let count = 0; count < 50; count++) await polylog.command('open');
    const topics = [];
    const broker = await startBroker(polylog, {
      published: (packet, _client, done) => done(void topics.push(packet.topic)),
    });
    const newcomer = await broker.connect('newcomer', true);
    await subscribe(newcomer, 'plant/#');
    expect(`${(await newcomer.expect('publish')).payload}`).toBe('retained');
    await polylog.command('live');
    expect(`${(await newcomer.expect('publish')).payload}`).toBe('live');
    expect(topics.filter((topic) => topic.startsWith('plant')).length).toBeLessThanOrEqual(1);
  });

  it('wait for a full disk without preventing the start', async () => {
    const polylog = await openHub();
    const first = await startBroker(polylog);
    await first.addOfflineDevice();
    await first.stop();
    await polylog.command('close');
    const disk = interceptStateWrites(polylog);
    disk.isFull = true;
    const second = await startBroker(polylog);
    expect(disk.refusedCount).toBeGreaterThan(0);
    disk.isFull = false;
    const device = await second.connect('device');
    expect(`${(await device.expect('publish')).payload}`).toBe('close');
  });

  it('include those of another broker on the hub', async () => {
    const polylog = await openHub();
    const other = { stateTopic: '__aedes_other' };
    const first = await startBroker(polylog, {}, other);
    await first.addOfflineDevice();
    await first.stop();
    await publish(await (await startBroker(polylog)).connect('backend'), 'plant/valve', { payload: 'close' });
    expect(await (await startBroker(polylog, {}, other)).queued()).toEqual(['close']);
  });
});

it('reads the offsets of the fixture', async () => {
  const state = await AedesState.open((await openHub()).hub, '__aedes_fixture');
  const lines = readFileSync(new URL('../../fixtures/aedes-offsets-1.txt', import.meta.url), 'utf8');
  const records = lines
    .trim()
    .split('\n')
    .map((line) => line.split(' ').map((hex) => Buffer.from(hex, 'hex')));
  await state.write(
    '',
    records.map(([key, value]) => ({ key, value })),
  );
  expect([...state.offsets]).toEqual([
    ['', 0],
    ['3f2a8c1e-5b7d-4e90-a6c4-1d2e3f405162/2', 2 ** 32 + 7],
  ]);
});
