// MQTT 5 clients of an aedes broker on the hub's store.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { describe, expect, it, vi } from 'vitest';
import { AedesState } from '../../../src/aedes/aedes-state.ts';
import { connect, publish, publishPacket, subscribe, subscribeWith } from '../../helpers/mqtt-operations.ts';
import { interceptStateWrites, openHub, startBroker } from './aedes-application.ts';

const HOUR = 3600;
const LARGE = 'x'.repeat(3_000_000);

const connect5 = (broker, clientId, sessionExpiryInterval = HOUR, options = {}) =>
  connect(broker.port, { clientId, clean: false, properties: { sessionExpiryInterval }, ...options });

async function leave(broker, client, properties = {}) {
  const left = once(broker.aedes, 'clientDisconnect');
  client.send({ cmd: 'disconnect', properties });
  await left;
}

async function addSession(broker, clientId, seconds = HOUR) {
  const client = await connect5(broker, clientId, seconds);
  await subscribe(client, 'plant/#');
  return client;
}

const send = (broker, payload, fields = {}) =>
  new Promise((resolve) =>
    broker.aedes.publish(publishPacket('plant/valve', { payload, ...fields }), resolve),
  );

/** Resumes the session, and returns whether it was present and the payloads that precede a new message. */
async function resume(broker, clientId) {
  const client = await connect5(broker, clientId);
  client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'plant/#', qos: 1 }] });
  const payloads = [];
  while (payloads.at(-1) !== 'end') {
    const packet = await client.next();
    if (packet.cmd === 'suback') void send(broker, 'end');
    else payloads.push(`${packet.payload}`);
  }
  return { isPresent: client.connack.sessionPresent, queued: payloads.slice(0, -1) };
}

const NEW_SESSION = { isPresent: false, queued: [] };

/** Moves the hub's clock forward, as if that time had really passed. */
function passTime({ hub: { clock } }, seconds) {
  vi.spyOn(clock, 'now').mockImplementation(() => Date.now() + seconds * 1000);
  vi.spyOn(clock.guard, 'ageMs').mockImplementation((stampMs) => clock.now() - stampMs);
}

describe.each([1, 2])('a publish at QoS %i', (qos) => {
  const acknowledgement = qos === 1 ? 'puback' : 'pubrec';

  it('gets a failure code if it can never be stored, and does not block the next one', async () => {
    const polylog = await openHub();
    const broker = await startBroker(polylog);
    const errors = [];
    broker.aedes.on('clientError', (_client, error) => errors.push(error.code));
    await leave(broker, await addSession(broker, 'device'));
    const sensor = await connect5(broker, 'sensor');
    const userProperties = { name: Array.from({ length: 300 }, () => 'value') };
    for (const fields of [{ payload: LARGE }, { properties: { userProperties } }]) {
      sensor.send(publishPacket('plant/1', { qos, retain: true, ...fields }));
      const { reasonCode, properties } = await sensor.expect(acknowledgement);
      expect(reasonCode).toBeGreaterThanOrEqual(0x80);
      expect(properties.reasonString).toMatch(/exceed/);
    }
    expect(errors).toEqual(['too-large', 'limit']);
    expect(await publish(sensor, 'plant/1', { qos, messageId: 1, payload: 'next' })).toBe(0);
    expect(polylog.stored()).toBe(1);
    expect((await resume(broker, 'device')).queued).toEqual(['next']);
  });

  it('ends the connection without an acknowledgement after the hub has closed', async () => {
    const polylog = await openHub();
    const broker = await startBroker(polylog);
    const will = { topic: 'plant/will', payload: Buffer.from('gone') };
    const sensor = await connect5(broker, 'sensor', HOUR, { will });
    await publish(sensor, 'plant/1', { qos });
    const reported = once(broker.aedes, 'clientError');
    await polylog.stop();
    sensor.send(publishPacket('plant/1', { qos }));
    await expect(sensor.next()).rejects.toThrow('the connection ended');
    expect((await reported)[1].isTemporary).toBe(true);
  });

  it("still gets Not authorized from the application's hook", async () => {
    const polylog = await openHub();
    const authorizePublish = (_client, _packet, done) => done(new Error('denied'));
    const sensor = await connect5(await startBroker(polylog, { authorizePublish }), 'sensor');
    sensor.send(publishPacket('plant/1', { qos }));
    expect((await sensor.expect(acknowledgement)).reasonCode).toBe(0x87);
    expect(polylog.stored()).toBe(0);
  });
});

describe('a session', () => {
  it('loses its queued messages when it expires', async () => {
    const broker = await startBroker(await openHub());
    const device = await addSession(broker, 'device', 1);
    const expired = once(broker.aedes, 'sessionExpired');
    await leave(broker, device);
    await Promise.all(Array.from({ length: 50 }, () => send(broker, 'stale')));
    await expired;
    expect(await resume(broker, 'device')).toEqual(NEW_SESSION);
  });

  it('passes nothing to the next one if it ends during an append', async () => {
    const polylog = await openHub();
    const broker = await startBroker(polylog);
    const device = await addSession(broker, 'device');
    const { publish: append } = polylog.publisher;
    vi.spyOn(polylog.publisher, 'publish').mockImplementationOnce(async (...request) => {
      await leave(broker, device, { sessionExpiryInterval: 0 });
      return append(...request);
    });
    await send(broker, 'stale');
    expect(await resume(broker, 'device')).toEqual(NEW_SESSION);
  });

  it('stays ended if the disk is full, without an error event', async () => {
    const polylog = await openHub();
    const disk = interceptStateWrites(polylog);
    const broker = await startBroker(polylog);
    const device = await addSession(broker, 'device');
    await send(broker, 'stale');
    await device.expect('publish');
    disk.isFull = true;
    await leave(broker, device, { sessionExpiryInterval: 0 });
    disk.isFull = false;
    expect(await resume(broker, 'device')).toEqual(NEW_SESSION);
  });

  it('expires during a restart, unless its interval is longer or MQTT 3 has resumed it', async () => {
    const polylog = await openHub();
    const first = await startBroker(polylog);
    await leave(first, await addSession(first, 'short'));
    await leave(first, await addSession(first, 'extended'), { sessionExpiryInterval: 3 * HOUR });
    await leave(first, await addSession(first, 'never', 0xffff_ffff));
    await leave(first, await addSession(first, 'older'));
    await leave(first, await first.connect('older'));
    await send(first, 'open');
    await first.stop();
    const restarted = await polylog.kill();
    passTime(restarted, 2 * HOUR);
    const second = await startBroker(restarted);
    expect(await second.aedes.persistence.countOffline()).toMatchObject({ clientsCount: 3 });
    expect(await resume(second, 'short')).toEqual(NEW_SESSION);
    for (const clientId of ['extended', 'never', 'older']) {
      const { isPresent, queued } = await resume(second, clientId);
      expect([isPresent, queued[0]]).toEqual([true, 'open']);
    }
  });

  it('counts its interval and the delay of its will from the start after a crash', async () => {
    const polylog = await openHub();
    const first = await startBroker(polylog);
    const will = { topic: 'yard/will', payload: Buffer.from('gone'), properties: { willDelayInterval: 600 } };
    await subscribe(await connect5(first, 'device', HOUR, { will }), 'plant/#');
    const restarted = await polylog.kill();
    const second = await startBroker(restarted);
    const { persistence } = second.aedes;
    const dueWills = () => persistence.streamWill(second.aedes.brokers).toArray();
    await send(second, 'stale');
    expect(await dueWills()).toEqual([]);
    passTime(restarted, 601);
    expect(await dueWills()).toMatchObject([{ clientId: 'device' }]);
    expect(await persistence.subscriptionsByClient({ id: 'device' })).toHaveLength(1);
    passTime(restarted, HOUR);
    expect(await resume(second, 'device')).toEqual(NEW_SESSION);
  });

  it('is deleted after a restart although its client never returns', async () => {
    const polylog = await openHub();
    const first = await startBroker(polylog);
    await leave(first, await addSession(first, 'device'));
    await send(first, 'stale');
    await first.stop();
    const setTimer = vi.spyOn(polylog.hub.clock, 'setTimer');
    const { persistence } = (await startBroker(polylog)).aedes;
    passTime(polylog, 2 * HOUR);
    setTimer.mock.calls.findLast(([delayMs]) => delayMs === 60_000)[1]();
    await expect.poll(() => persistence.countOffline()).toEqual({ subsCount: 0, clientsCount: 0 });
    expect(await persistence.outgoingStream({ id: 'device' }).toArray()).toEqual([]);
  });

  it('does not expire while a connection that has taken it over lasts', async () => {
    const polylog = await openHub();
    const broker = await startBroker(polylog);
    await addSession(broker, 'device');
    const previous = broker.aedes.clients.device;
    // The old connection is closing, and is unregistered only after the new one has been registered.
    const registerClient = broker.aedes.registerClient.bind(broker.aedes);
    broker.aedes.registerClient = (client) => {
      previous.close();
      registerClient(client);
    };
    await Promise.all([once(broker.aedes, 'clientDisconnect'), connect5(broker, 'device')]);
    passTime(polylog, 2 * HOUR);
    expect(await broker.aedes.persistence.subscriptionsByClient({ id: 'device' })).toHaveLength(1);
  });

  it('keeps its subscription options and identifiers across a restart', async () => {
    const polylog = await openHub();
    const first = await startBroker(polylog);
    const device = await connect5(first, 'device');
    await subscribeWith(device, [{ topic: 'plant/#', qos: 1, nl: true }], { subscriptionIdentifier: 7 });
    await leave(first, device);
    await send(first, 'queued');
    const second = await startBroker(await polylog.kill());
    const resumed = await connect5(second, 'device');
    const identified = (payload) => ({
      payload: Buffer.from(payload),
      properties: { subscriptionIdentifier: 7 },
    });
    expect(await resumed.expect('publish')).toMatchObject(identified('queued'));
    await publish(resumed, 'plant/own');
    await send(second, 'live');
    expect(await resumed.expect('publish')).toMatchObject(identified('live'));
  });

  it('is read from the fixture', async () => {
    const { hub } = await openHub();
    const lines = readFileSync(new URL('../../fixtures/aedes-expiries-1.txt', import.meta.url), 'utf8');
    const records = lines
      .trim()
      .split('\n')
      .map((line) => line.split(' ').map((hex) => Buffer.from(hex, 'hex')))
      .map(([key, value]) => ({ key, value }));
    await (await AedesState.open(hub, '__aedes_fixture')).write('', records);
    expect([...(await AedesState.open(hub, '__aedes_fixture')).expiries]).toEqual([
      ['connected', { seconds: 3600 }],
      ['offline', { seconds: 60, sinceMs: 1_799_000_000_000 }],
    ]);
  });
});

describe('properties', () => {
  const PROPERTIES = {
    payloadFormatIndicator: true,
    contentType: 'text/plain',
    responseTopic: 'plant/reply',
    correlationData: Buffer.from([0, 255]),
    // These two also resemble the JSON of a Buffer.
    userProperties: { type: 'Buffer', data: ['1', '2'] },
  };
  const withExpiry = (properties, seconds) => ({
    ...properties,
    messageExpiryInterval: expect.toSatisfy((remaining) => remaining <= seconds && remaining > seconds - 60),
  });

  async function startWithOwnListener() {
    const polylog = await openHub(undefined, [{ name: 'mqtt', protocol: 'mqtt', bind: '127.0.0.1:0' }]);
    const own = await connect(Number(polylog.address('mqtt').split(':').at(-1)));
    return { polylog, own, broker: await startBroker(polylog) };
  }

  it("cross between aedes and the hub's own clients: live, queued and retained", async () => {
    const { broker, own } = await startWithOwnListener();
    await subscribe(own, 'plant/from-aedes');
    await leave(broker, await addSession(broker, 'away'));
    const live = await addSession(broker, 'live');
    const fields = { retain: true, properties: { ...PROPERTIES, messageExpiryInterval: 600 } };
    await publish(await connect5(broker, 'sensor'), 'plant/from-aedes', fields);
    const packets = [await own.expect('publish'), await live.expect('publish')];
    await publish(own, 'plant/from-hub', fields);
    packets.push(await live.expect('publish'));
    for (const client of [await connect5(broker, 'away'), await addSession(broker, 'new')])
      packets.push(await client.expect('publish'), await client.expect('publish'));
    for (const { properties } of packets) expect(properties).toEqual(withExpiry(PROPERTIES, 600));
  });

  it("of a Kafka record are those that the hub's own clients get", async () => {
    const { polylog, broker, own } = await startWithOwnListener();
    const live = await addSession(broker, 'live');
    await subscribe(own, 'plant/#');
    const headers = {
      site: 'north',
      binary: Buffer.from([0xff]),
      control: 'a\u0001',
      'mqtt.response-topic': 'plant/#',
      'mqtt.content-type': 'text/plain',
      'mqtt.expiry': '600',
    };
    await polylog.produce('plant', {
      key: 'plant/valve',
      value: 'open',
      headers,
      timestampMs: Date.now() - 200_000,
    });
    const expected = withExpiry({ contentType: 'text/plain', userProperties: { site: 'north' } }, 400);
    for (const client of [own, live]) expect((await client.expect('publish')).properties).toEqual(expected);
  });

  it('expire a queued and a retained message', async () => {
    const broker = await startBroker(await openHub());
    await leave(broker, await addSession(broker, 'device'));
    await send(broker, 'expired', { retain: true, messageExpiry: Date.now() - 1 });
    await send(broker, 'valid', { properties: { messageExpiryInterval: 600 } });
    expect((await resume(broker, 'device')).queued).toEqual(['valid']);
  });

  it('do not let an expired retained message delete its successor', async () => {
    const polylog = await openHub();
    const disk = interceptStateWrites(polylog);
    const { persistence } = (await startBroker(polylog)).aedes;
    const retain = (topic, fields) =>
      persistence.storeRetained(publishPacket(topic, { retain: true, ...fields }));
    const retained = () => persistence.createRetainedStream('plant/#').toArray();
    for (const topic of ['plant/1', 'plant/2']) await retain(topic, { messageExpiry: Date.now() - 1 });
    const flush = Promise.withResolvers();
    disk.delay = flush.promise;
    const replacing = retain('plant/1', { payload: 'new' });
    expect(await retained()).toEqual([]);
    flush.resolve();
    await replacing;
    await retain('yard/1');
    expect(await retained()).toMatchObject([{ topic: 'plant/1', payload: 'new' }]);
    expect(disk.deletions).toEqual(['rplant/2']);
  });
});
