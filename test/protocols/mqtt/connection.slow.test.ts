// Connections over real sockets: CONNECT, takeover, keep alive, invalid packets and shutdown.
import type { Socket } from 'node:net';
import { Readable } from 'node:stream';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { FakePartition } from '../../helpers/fake-mqtt-hub.ts';
import { connectPacket } from '../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../helpers/wait.ts';
import { serve } from './front-end-fixture.ts';

const SUCCESS = 0;

// A reset would discard output that the client has not received yet.
it('does not reset a client that acknowledges messages after its DISCONNECT', async () => {
  const client = await (await serve()).client(5);
  client.socket.allowHalfOpen = true;
  client.send({ cmd: 'pingreq' }, { cmd: 'disconnect' });
  expect(await client.end()).toMatchObject([{ cmd: 'pingresp' }]);
  // A write reports the reset that the previous one caused.
  for (const messageId of [1, 2, 3]) {
    const puback = client.encode({ cmd: 'puback', messageId });
    expect(await new Promise((resolve) => client.socket.write(puback, resolve))).toBeFalsy();
  }
});

describe('CONNECT', () => {
  it.each([3, 4, 5] as const)('at level %i is accepted with Session Present 0', async (version) => {
    const { client } = await serve();
    const { connack } = await client(version);
    expect(connack).toMatchObject({ sessionPresent: false });
    expect(connack.reasonCode ?? connack.returnCode).toBe(SUCCESS);
  });

  it('returns the server limits and capabilities in MQTT 5', async () => {
    const { client } = await serve({ receiveMaximum: 20, packetBytesMax: 5000 });
    const { connack } = await client(5, { clean: false, properties: { sessionExpiryInterval: 100 } });
    expect(connack.sessionPresent).toBe(false);
    expect(connack.properties).toEqual({
      receiveMaximum: 20,
      topicAliasMaximum: 32,
      retainAvailable: true,
      maximumPacketSize: 5000,
      sharedSubscriptionAvailable: true,
    });
  });

  it('assigns a client identifier where there is none', async () => {
    const { client } = await serve();
    const { connack } = await client(5, { clientId: '' });
    expect(connack.properties?.assignedClientIdentifier).toBe('auto-uuid-1');
    expect((await client(4, { clientId: '' })).connack.returnCode).toBe(SUCCESS);
  });

  it.each([
    ['an empty client ID and a persistent session', 4, '10 0c 0004 4d515454 04 00 0000 0000', 2],
    ['an unsupported protocol level', 4, '10 0d 0004 4d515454 06 02 0000 0001 63', 1],
  ] as const)('with %s gets return code', async (_label, version, hex, returnCode) => {
    const { raw, expectAlive } = await serve();
    const client = await raw(version);
    client.send(hex);
    expect(await client.expect('connack')).toMatchObject({ returnCode });
    await client.end();
    await expectAlive();
  });

  it.each([
    ['reserved flags in its fixed header', '11 0e 0004 4d515454 05 02 0000 00 0001 63', 0x81],
    ['a reserved connect flag', '10 0e 0004 4d515454 05 03 0000 00 0001 63', 0x81],
    ['an authentication method', '10 12 0004 4d515454 05 02 0000 04 15000161 0001 63', 0x8c],
    ['a duplicate property', '10 14 0004 4d515454 05 02 0000 06 210001210001 0001 63', 0x82],
    ['a will for $SYS', '10 18 0004 4d515454 05 06 0000 00 0001 63 00 0004 24535953 0001 78', 0x90],
  ] as const)('with %s is rejected with an MQTT 5 reason code', async (_label, hex, reasonCode) => {
    const { raw, frontEnd } = await serve();
    const client = await raw(5);
    client.send(hex);
    expect(await client.expect('connack')).toMatchObject({ reasonCode, sessionPresent: false });
    await client.end();
    expect(frontEnd.counters.connectionsRefused).toBe(1);
  });

  it('with a client identifier beyond the limit is refused', async () => {
    const { raw } = await serve({ clientIdBytesMax: 10 });
    const client = await raw(5);
    client.send(connectPacket(5, { clientId: 'x'.repeat(11) }));
    expect(await client.expect('connack')).toMatchObject({ reasonCode: 0x85 });
  });

  it.each([
    ['PUBLISH', '30 03 000174'],
    ['PINGREQ', 'c0 00'],
    ['packet type 0', '00 00'],
    ['a CONNECT with another protocol name [MQTT-3.1.2-1]', '10 0d 0004 4d515458 04 02 0000 0001 63'],
    ['an HTTP request', Buffer.from('GET / HTTP/1.1\r\n\r\n')],
    ['a Remaining Length of 256 MiB', '10 ffffff7f'],
    ['an oversized CONNECT', '10 81 80 04'],
    ['an unterminated Remaining Length', '10 ffffffff'],
  ])('is required first: %s closes the connection without a response', async (_label, bytes) => {
    const { raw, expectAlive } = await serve();
    const client = await raw(4);
    client.send(bytes);
    expect(await client.end()).toEqual([]);
    await expectAlive();
  });

  it('must arrive within the connect timeout', async () => {
    const { raw, hub, frontEnd } = await serve({ connectTimeoutMs: 5000 });
    const client = await raw(4);
    client.send('10');
    await untilTrue(() => frontEnd.counters.socketsOpened > 0);
    hub.clock.advance(5000);
    expect(await client.end()).toEqual([]);
  });

  it('a second time is a protocol error [MQTT-3.1.0-2]', async () => {
    const { client } = await serve();
    const connected = await client(5);
    connected.send(connectPacket(5));
    expect(await connected.expect('disconnect')).toMatchObject({ reasonCode: 0x82 });
    await connected.end();
  });

  it('can be pipelined with other packets', async () => {
    const { raw } = await serve();
    const client = await raw(4);
    client.send(
      connectPacket(4),
      { cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'a/#', qos: 1 }] },
      { cmd: 'publish', topic: 'a/b', payload: 'x', qos: 1, messageId: 2, dup: false, retain: false },
      { cmd: 'pingreq' },
    );
    const seen = new Set<string>();
    while (seen.size < 5) seen.add((await client.next()).cmd);
    expect(seen).toEqual(new Set(['connack', 'suback', 'puback', 'pingresp', 'publish']));
  });

  it('whose CONNACK would be too large for the client gets nothing', async () => {
    const { raw } = await serve();
    const client = await raw(5);
    client.send(connectPacket(5, { properties: { maximumPacketSize: 2 } }));
    expect(await client.end()).toEqual([]);
  });

  it('beyond the listener’s limit of connections is not served', async () => {
    const { client, raw } = await serve({}, 1);
    await client(4);
    expect(await (await raw(4)).end()).toEqual([]);
  });
});

describe('session takeover', () => {
  it('closes the old connection with 0x8E and serves the new one', async () => {
    const { client } = await serve();
    const old = await client(5, { clientId: 'same' });
    old.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 0 }] });
    await old.expect('suback');
    const newer = await client(5, { clientId: 'same' });
    expect(await old.expect('disconnect')).toMatchObject({ reasonCode: 0x8e });
    await old.end();
    newer.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'a', qos: 0 }] });
    await newer.expect('suback');
    newer.send({ cmd: 'publish', topic: 'a', payload: 'x', qos: 0, dup: false, retain: false });
    expect(await newer.expect('publish')).toMatchObject({ topic: 'a' });
  });

  it('is not undone when the old connection closes late', async () => {
    const { client } = await serve();
    const connections = [];
    for (let index = 0; index < 5; index++) connections.push(await client(4, { clientId: 'same' }));
    const last = connections.pop()!;
    for (const connection of connections) await connection.end();
    last.send({ cmd: 'pingreq' });
    await last.expect('pingresp');
    const next = await client(5, { clientId: 'same' });
    await last.end();
    next.send({ cmd: 'pingreq' });
    await next.expect('pingresp');
  });

  it('compares client IDs case-sensitively', async () => {
    const { client } = await serve();
    const [upper, lower] = [await client(4, { clientId: 'A' }), await client(4, { clientId: 'a' })];
    for (const connection of [upper, lower]) {
      connection.send({ cmd: 'pingreq' });
      await connection.expect('pingresp');
    }
  });
});

describe('keep alive', () => {
  it('closes a connection that is idle for 1.5 intervals', async () => {
    const { client, hub } = await serve();
    const quiet = await client(5, { keepalive: 10 });
    hub.clock.advance(14_999);
    quiet.send({ cmd: 'pingreq' });
    await quiet.expect('pingresp');
    hub.clock.advance(14_999);
    quiet.send({ cmd: 'puback', messageId: 9 }, { cmd: 'pingreq' });
    await quiet.expect('pingresp');
    hub.clock.advance(15_000);
    expect(await quiet.expect('disconnect')).toMatchObject({ reasonCode: 0x8d });
    await quiet.end();
  });

  it('of 0 never times out', async () => {
    const { client, hub } = await serve({ sysIntervalMs: 0 });
    const quiet = await client(4, { keepalive: 0 });
    hub.clock.advance(1e9);
    quiet.send({ cmd: 'pingreq' });
    await quiet.expect('pingresp');
  });

  it('restarts when reading resumes after backpressure', async () => {
    const { client, hub } = await serve({ receiveMaximum: 1 });
    hub.flushMode = 'manual';
    hub.topics.getOrCreate('t');
    const partition = hub.topics.partition('t', 0) as FakePartition;
    const waiting = await client(5, { keepalive: 10 });
    waiting.send('32 07 000174 0001 00 78', '32 07 000174 0002 00 78');
    await untilTrue(() => partition.logEndOffset === 1);
    hub.clock.advance(14_999);
    partition.flush();
    await untilTrue(() => partition.logEndOffset === 2);
    partition.flush();
    for (const messageId of [1, 2]) expect(await waiting.expect('puback')).toMatchObject({ messageId });
    hub.clock.advance(14_999);
    waiting.send({ cmd: 'pingreq' });
    await waiting.expect('pingresp');
    hub.clock.advance(15_000);
    expect(await waiting.expect('disconnect')).toMatchObject({ reasonCode: 0x8d });
  });

  it.each([0, 61, 65_535])('of %i s is overridden by Server Keep Alive in MQTT 5', async (keepalive) => {
    const { client, hub } = await serve({ keepaliveMaxSeconds: 60 });
    const quiet = await client(5, { keepalive });
    expect(quiet.connack.properties?.serverKeepAlive).toBe(60);
    hub.clock.advance(90_000);
    expect(await quiet.expect('disconnect')).toMatchObject({ reasonCode: 0x8d });
  });

  it('within the maximum is not overridden', async () => {
    const { client } = await serve({ keepaliveMaxSeconds: 60 });
    expect((await client(5, { keepalive: 60 })).connack.properties?.serverKeepAlive).toBeUndefined();
  });
});

describe('a protocol violation', () => {
  it.each([
    ['invalid flags', 'c1 00', 0x81],
    ['packet type 0', '00 00', 0x82],
    ['a server-only packet', 'd0 00', 0x82],
    ['AUTH', 'f0 00', 0x82],
    ['an unterminated Remaining Length', '30 ffffffff', 0x81],
    ['PINGREQ with a body', 'c0 01 00', 0x81],
    ['a packet beyond the limit', '30 ffff7f', 0x95],
    ['QoS 3', '36 07 000174 0001 00 78', 0x81],
    ['packet identifier 0', '32 06 000174 0000 00', 0x82],
    ['an empty topic', '30 03 0000 00', 0x82],
    ['a wildcard in a topic', '30 04 000123 00', 0x90],
    ['an ill-formed topic', '30 04 0001ff 00', 0x81],
    ['U+0000 in a topic', '30 04 000100 00', 0x81],
    ['a topic alias above the maximum', '30 07 000174 03 230021', 0x94],
    ['a topic alias of 0', '30 07 000174 03 230000', 0x94],
    ['an undefined topic alias', '30 06 0000 03 230001', 0x82],
    ['a misplaced property', '30 07 000174 03 210001', 0x81],
    ['a wildcard in a response topic', '30 08 000174 04 08000123', 0x82],
    ['a misplaced wildcard in a filter', '82 07 0001 00 0002 6123', 0x81],
    ['a broken filter', '82 08 0001 00 0002 6123 00', 0x8f],
    ['No Local on a shared subscription', '82 10 0001 00 000a 2473686172652f672f74 04', 0x82],
    ['SUBSCRIBE without filters', '82 03 0001 00', 0x82],
  ] as const)('(%s) disconnects only that client, with a reason code', async (_label, hex, reasonCode) => {
    const { client, expectAlive } = await serve();
    const other = await client(4);
    const bad = await client(5);
    bad.send(hex, { cmd: 'pingreq' });
    expect(await bad.expect('disconnect')).toMatchObject({ reasonCode });
    expect(await bad.end()).toEqual([]);
    other.send({ cmd: 'pingreq' });
    await other.expect('pingresp');
    await expectAlive();
  });

  it('is reported without a Reason String if that would exceed Maximum Packet Size [MQTT-3.14.2-3]', async () => {
    const { client } = await serve();
    const bad = await client(5, { properties: { maximumPacketSize: 30 } });
    bad.send('c1 00');
    const { reasonCode, properties } = await bad.expect('disconnect');
    expect([reasonCode, properties?.reasonString]).toEqual([0x81, undefined]);
  });

  it('closes an MQTT 3 connection without a response', async () => {
    const { client } = await serve();
    const bad = await client(4);
    bad.send('36 05 000174 0001', { cmd: 'pingreq' });
    expect(await bad.end()).toEqual([]);
  });

  it('discards all later packets [MQTT-4.8.0-1]', async () => {
    const { client, hub } = await serve();
    hub.topics.getOrCreate('t');
    const bad = await client(4);
    bad.send('30 04 000174 31', '31', 'c1 00');
    await bad.end();
    expect(hub.topics.partition('t', 0)?.logEndOffset).toBe(1);
  });
});

describe('a client that does not read responses', () => {
  it('is paused until it does, without blocking other clients', async () => {
    const unreadBytesMax = 256 * 1024;
    const { client, expectAlive, port } = await serve({ unreadBytesMax });
    const pause = vi.spyOn(Readable.prototype, 'pause');
    onTestFinished(() => pause.mockRestore());
    const paused = () => (pause.mock.contexts as Socket[]).find(({ localPort }) => localPort === port);
    const stalled = await client(5);
    stalled.socket.pause();
    // Enough to fill both kernel socket buffers. Each response is five bytes.
    const count = 2_000_000;
    stalled.send(Buffer.alloc(4 * count, Buffer.from('62020001', 'hex')));
    await untilTrue(() => paused() !== undefined);
    // Allow for the responses to one more input chunk.
    expect(paused()!.writableLength).toBeLessThan(unreadBytesMax + 128 * 1024);
    await expectAlive();
    let responseBytes = 0;
    stalled.socket.removeAllListeners('data').on('data', (bytes: Buffer) => {
      responseBytes += bytes.length;
    });
    stalled.socket.resume();
    await untilTrue(() => responseBytes === 5 * count);
  });
});

describe('DISCONNECT', () => {
  it('closes the connection and discards later packets', async () => {
    const { client, hub } = await serve();
    hub.topics.getOrCreate('t');
    const leaving = await client(4);
    leaving.send({ cmd: 'disconnect' }, '30 03 000174');
    expect(await leaving.end()).toEqual([]);
    expect(hub.topics.partition('t', 0)?.logEndOffset).toBe(0);
  });

  it('cannot set a session expiry if CONNECT had none', async () => {
    const { client } = await serve();
    const leaving = await client(5);
    leaving.send('e0 07 00 05 1100000001');
    expect(await leaving.expect('disconnect')).toMatchObject({ reasonCode: 0x82 });
  });
});

describe('shutdown', () => {
  it('acknowledges pending publishes, then sends DISCONNECT to MQTT 5 clients', async () => {
    const { client, hub, frontEnd } = await serve();
    hub.flushMode = 'manual';
    hub.topics.getOrCreate('t');
    const [v4Client, v5Client] = [await client(4), await client(5)];
    for (const device of [v4Client, v5Client]) {
      device.send({
        cmd: 'publish',
        topic: 't',
        payload: 'x',
        qos: 1,
        messageId: 5,
        dup: false,
        retain: false,
      });
      device.send({ cmd: 'pingreq' });
      await device.expect('pingresp');
    }
    const drained = frontEnd.drain();
    (hub.topics.partition('t', 0) as unknown as { flush(): void }).flush();
    for (const device of [v4Client, v5Client])
      expect(await device.expect('puback')).toMatchObject({ messageId: 5 });
    expect(await v5Client.expect('disconnect')).toMatchObject({ reasonCode: 0x8b });
    expect(await v4Client.end()).toEqual([]);
    await drained;
  });

  it('reports progress for a will that is written after its connection has closed', async () => {
    const { client, hub, frontEnd } = await serve();
    hub.topics.getOrCreate('t');
    const will = { topic: 't', payload: Buffer.from('offline'), qos: 1 } as const;
    await client(4, { clientId: 'device', clean: false, will });
    const { flushMode } = hub;
    hub.flushMode = 'manual';
    let steps = 0;
    const drained = frontEnd.drain(() => steps++);
    await untilTrue(() => steps === 2);
    hub.flushMode = flushMode;
    (hub.topics.partition('t', 0) as FakePartition).flush();
    await drained;
    expect(steps).toBe(3);
  });

  it('refuses new connections', async () => {
    const { frontEnd, raw } = await serve();
    await frontEnd.drain();
    await expect(raw(4)).rejects.toThrow();
  });

  it('is idempotent', async () => {
    const { frontEnd, client } = await serve();
    const connected = await client(4);
    await Promise.all([frontEnd.close(), frontEnd.close(), frontEnd.drain()]);
    await connected.end();
    expect(frontEnd.listeners()).toEqual([]);
  });
});

describe('listeners', () => {
  it('report their bound port and connection count', async () => {
    const { frontEnd, port, client } = await serve();
    await client(4);
    expect(frontEnd.listeners()).toEqual([
      { name: 'mqtt', protocol: 'mqtt', host: '127.0.0.1', port, connections: 1 },
    ]);
  });

  it('fail if the port is in use', async () => {
    const { frontEnd, port } = await serve();
    await expect(
      frontEnd.listen({ name: 'second', host: '127.0.0.1', port, connectionsMax: 1 }),
    ).rejects.toThrow('EADDRINUSE');
  });
});
