// MQTT over WebSocket (section 6) and behind the PROXY protocol.
import { connect as connectTcp } from 'node:net';
import mqtt from 'mqtt';
import mqttPacket from 'mqtt-packet';
import { describe, expect, it, onTestFinished } from 'vitest';
import { WebSocket } from 'ws';
import { addressList } from '../../../../../protocols/net/address-list.ts';
import { readProxyHeader } from '../../../../../protocols/net/proxy-protocol.ts';
import { isOriginAllowed } from '../../../../../protocols/net/websocket/origin.ts';
import type { ListenerOptions } from '../../../../../protocols/port/index.ts';
import { connectPacket, publishPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import type { Serving } from '../../front-end-fixture.ts';
import { serve } from '../../front-end-fixture.ts';

async function listen(serving: Serving, options: Partial<ListenerOptions>): Promise<number> {
  const { port } = await serving.frontEnd.listen({
    name: 'second',
    host: '127.0.0.1',
    port: 0,
    connectionsMax: 10,
    ...options,
  });
  return port;
}

/** A WebSocket client that collects received bytes. `ended` is the HTTP status or the close code. */
class Frames {
  readonly socket: WebSocket;
  readonly ended: Promise<number>;
  #bytes = Buffer.alloc(0);

  constructor(port: number, { path = '/mqtt', subprotocols = ['mqtt'], headers = {} } = {}) {
    this.socket = new WebSocket(`ws://127.0.0.1:${port}${path}`, subprotocols, { headers });
    this.socket.on('message', (data: Buffer) => {
      this.#bytes = Buffer.concat([this.#bytes, data]);
    });
    this.ended = new Promise((resolve) => {
      this.socket.on('unexpected-response', (_request, response) => resolve(response.statusCode ?? 0));
      this.socket.on('close', resolve);
    });
    this.socket.on('error', () => undefined);
    onTestFinished(() => this.socket.terminate());
  }

  async opened(): Promise<void> {
    await new Promise((resolve) => this.socket.once('open', resolve));
  }

  get hex(): string {
    return this.#bytes.toString('hex');
  }

  async expect(hex: RegExp): Promise<void> {
    await untilTrue(() => hex.test(this.hex));
  }
}

const CONNECT = mqttPacket.generate(connectPacket(4, { clientId: 'ws' }));
const PING = Buffer.from('c000', 'hex');
const CONNACK = '20020000';

async function connected(port: number, clientId = 'ws'): Promise<Frames> {
  const frames = new Frames(port);
  await frames.opened();
  frames.socket.send(mqttPacket.generate(connectPacket(4, { clientId })));
  await frames.expect(new RegExp(`^${CONNACK}`));
  return frames;
}

describe('WebSocket', () => {
  it('an MQTT.js client can publish and subscribe', async () => {
    const serving = await serve();
    const port = await listen(serving, { protocol: 'mqtt-ws' });
    const client = await mqtt.connectAsync(`ws://127.0.0.1:${port}/mqtt`, { protocolVersion: 5 });
    onTestFinished(() => client.endAsync(true));
    await client.subscribeAsync('a/#', { qos: 2 });
    const received = new Promise<string>((resolve) =>
      client.once('message', (_topic, body) => resolve(body.toString())),
    );
    await client.publishAsync('a/b', 'x'.repeat(100_000), { qos: 2 });
    expect((await received).length).toBe(100_000);
    expect(
      serving.frontEnd.listeners().map(({ protocol, connections }) => `${protocol} ${connections}`),
    ).toEqual(['mqtt 0', 'mqtt-ws 1']);
  });

  it('accepts packets that span frames or share a frame', async () => {
    const port = await listen(await serve(), { protocol: 'mqtt-ws' });
    const frames = new Frames(port);
    await frames.opened();
    for (const byte of CONNECT) frames.socket.send(Buffer.from([byte]));
    frames.socket.send(PING.subarray(0, 1), { fin: false });
    frames.socket.send(PING.subarray(1), { fin: true });
    frames.socket.send(Buffer.concat([PING, PING]));
    await frames.expect(new RegExp(`^${CONNACK}d000d000d000$`));
  });

  it('sends the output of one event-loop iteration as one frame', async () => {
    const port = await listen(await serve(), { protocol: 'mqtt-ws' });
    const frames = new Frames(port);
    await frames.opened();
    const sizes: number[] = [];
    frames.socket.on('message', (data: Buffer) => sizes.push(data.length));
    frames.socket.send(Buffer.concat([CONNECT, PING, PING, PING]));
    await frames.expect(/d000d000d000$/);
    expect(sizes.at(-1)).toBeGreaterThanOrEqual(6);
  });

  it.each([
    ['40 KB of cookies', { headers: { Cookie: `a=${'x'.repeat(40_000)}` } }, 431],
    ['no subprotocol', { subprotocols: [] as string[] }, 400],
    ['an unknown subprotocol', { subprotocols: ['soap'] }, 400],
    [
      'a rebound DNS name',
      { headers: { Host: 'page.example:8083', Origin: 'http://page.example:8083' } },
      403,
    ],
    ['an origin that is not listed', { headers: { Origin: 'https://elsewhere.example' } }, 403],
  ])('rejects %s', async (_title, options, status) => {
    const serving = await serve();
    const port = await listen(serving, { protocol: 'mqtt-ws', origins: ['https://here.example'] });
    expect(await new Frames(port, options).ended).toBe(status);
    await untilTrue(() => serving.hub.log.events('warn').includes('mqtt-websocket-refused'));
    expect(serving.frontEnd.counters.connectionsRefused).toBe(1);
  });

  it.each([
    ['a listed origin', ['https://here.example'], { Origin: 'https://here.example' }],
    ['any origin', ['*'], { Origin: 'https://elsewhere.example' }],
    ['its own address as origin', [], { Host: '127.0.0.1:8083', Origin: 'http://127.0.0.1:8083' }],
    ['no origin', [], {}],
  ])('accepts %s', async (_title, origins, headers) => {
    const port = await listen(await serve(), { protocol: 'mqtt-ws', origins });
    const frames = new Frames(port, { headers: headers as Record<string, string> });
    await frames.opened();
    expect(frames.socket.protocol).toBe('mqtt');
    expect(frames.socket.extensions).toBe('');
  });

  it.each([
    ['127.0.0.1', 'localhost:8083', 'https://localhost:8083', {}, true],
    ['::1', '[::1]:8083', 'http://[::1]:8083', {}, true],
    ['::1', '::1:8083', 'http://::1:8083', {}, true],
    ['0.0.0.0', 'broker:8083', 'http://broker:8083', {}, true],
    ['0.0.0.0', 'page.example:8083', 'http://page.example:8083', { 'user-agent': 'Mozilla/5.0' }, false],
    ['0.0.0.0', 'page.example:8083', 'http://page.example:8083', { pragma: 'no-cache' }, false],
    ['127.0.0.1', '127.0.0.1.example:8083', 'http://127.0.0.1.example:8083', {}, false],
    ['127.0.0.1', '127.0.0.1:8083', 'http://127.0.0.1:3000', {}, false],
    ['0.0.0.0', '127.0.0.1:8083', 'null', {}, false],
  ])('bound to %s, with Host %s, Origin %s and %j, allows: %s', (bound, host, origin, more, allowed) => {
    expect(isOriginAllowed({ host, origin, ...more }, { origins: [], host: bound })).toBe(allowed);
  });

  it.each([
    ['/', ['mqtt'], 'mqtt'],
    ['/mqtt', ['mqttv3.1'], 'mqttv3.1'],
    ['/?token=1', ['mqttv3.1', 'mqtt'], 'mqtt'],
  ])('accepts path %s with subprotocols %j', async (path, subprotocols, selected) => {
    const frames = new Frames(await listen(await serve(), { protocol: 'mqtt-ws' }), { path, subprotocols });
    await frames.opened();
    expect(frames.socket.protocol).toBe(selected);
    frames.socket.send(mqttPacket.generate(connectPacket(3)));
    await frames.expect(new RegExp(`^${CONNACK}$`));
  });

  it('closes unfinished handshakes at the connect timeout and keeps established connections', async () => {
    const serving = await serve({ connectTimeoutMs: 5000 });
    const port = await listen(serving, { protocol: 'mqtt-ws' });
    const silent = await serving.raw(4, port);
    const partial = await serving.raw(4, port);
    partial.send(Buffer.from('GET /mqtt HTTP/1.1\r\n'));
    const frames = new Frames(port);
    await frames.opened();
    frames.socket.send(CONNECT);
    await frames.expect(new RegExp(`^${CONNACK}$`));
    await untilTrue(() => serving.frontEnd.listeners()[1]?.connections === 3);
    serving.hub.clock.advance(5000);
    await Promise.all([silent.end(), partial.end()]);
    await untilTrue(() => serving.frontEnd.listeners()[1]?.connections === 1);
    expect(serving.frontEnd.counters.webSocketsRefused).toBe(2);
    frames.socket.send(PING);
    await frames.expect(/d000$/);
  });

  it('accepts any path and 30 KB of cookies', async () => {
    const port = await listen(await serve(), { protocol: 'mqtt-ws' });
    const frames = new Frames(port, { path: '/ws/a?b=c', headers: { Cookie: `a=${'x'.repeat(30_000)}` } });
    await frames.opened();
    frames.socket.send(CONNECT);
    await frames.expect(new RegExp(`^${CONNACK}`));
  });

  it('returns an error status for plain HTTP requests', async () => {
    const port = await listen(await serve(), { protocol: 'mqtt-ws' });
    expect((await fetch(`http://127.0.0.1:${port}/mqtt`)).status).toBe(426);
    expect((await fetch(`http://127.0.0.1:${port}/`)).status).toBe(426);
    expect((await fetch(`http://127.0.0.1:${port}/other`)).status).toBe(426);
  });

  it('closes on a text frame [MQTT-6.0.0-1]', async () => {
    const port = await listen(await serve(), { protocol: 'mqtt-ws' });
    const frames = new Frames(port);
    await frames.opened();
    frames.socket.send('text');
    expect(await frames.ended).toBe(1003);
  });

  it('limits the message size before and after CONNECT', async () => {
    const serving = await serve({ packetBytesMax: 200_000 });
    const port = await listen(serving, { protocol: 'mqtt-ws' });
    const early = new Frames(port);
    await early.opened();
    early.socket.send(Buffer.alloc(150_000, 0x10));
    expect(await early.ended).toBe(1006);
    const late = new Frames(port);
    await late.opened();
    late.socket.send(mqttPacket.generate(connectPacket(5, { clientId: 'ws' })));
    await late.expect(/^20..0000/);
    late.socket.send(Buffer.alloc(200_001));
    expect(await late.ended).toBe(1009);
    await untilTrue(() => serving.frontEnd.counters.packetsTooLarge === 1);
    const DISCONNECT = 14;
    expect(serving.frontEnd.counters.sent[DISCONNECT]).toBe(0);
    await serving.expectAlive();
  });

  it('applies a reloaded message size limit to new connections', async () => {
    const serving = await serve({}, 10, { protocol: 'mqtt-ws' });
    serving.frontEnd.reconfigure({ packetBytesMax: 100_000 });
    const frames = await connected(serving.port);
    frames.socket.send(Buffer.alloc(100_001));
    expect(await frames.ended).toBe(1009);
  });

  it('counts incomplete messages in the input budget', async () => {
    const serving = await serve({ inputBytesTotalMax: 100_000 }, 10, { protocol: 'mqtt-ws' });
    const clients = [await connected(serving.port, 'a'), await connected(serving.port, 'b')];
    for (const { socket } of clients) socket.send(Buffer.alloc(60_000), { fin: false });
    expect(await Promise.race(clients.map(({ ended }) => ended))).toBe(1000);
    expect(serving.frontEnd.counters.memoryEvictions).toBeGreaterThan(0);
  });

  it('handles the publishes that a throttled client sent before closing', async () => {
    const serving = await serve({ publishRateMax: 2 });
    const watcher = await serving.client(4);
    await subscribe(watcher, 'a');
    const frames = await connected(await listen(serving, { protocol: 'mqtt-ws' }));
    const payloads = ['1', '2', '3', '4', '5', '6'];
    for (const payload of payloads)
      frames.socket.send(mqttPacket.generate(publishPacket('a', { payload, qos: 0 })));
    frames.socket.close();
    await frames.ended;
    const ticker = setInterval(() => serving.hub.clock.advance(500), 1);
    onTestFinished(() => clearInterval(ticker));
    for (const payload of payloads) expect(`${(await watcher.expect('publish')).payload}`).toBe(payload);
  });

  it('counts a closed connection towards the limit until its publishes are handled', async () => {
    const serving = await serve({ publishRateMax: 2 });
    const port = await listen(serving, { protocol: 'mqtt-ws', connectionsMax: 1 });
    const frames = await connected(port);
    const publish = mqttPacket.generate(publishPacket('a', { payload: 'x', qos: 0 }));
    frames.socket.send(Buffer.concat(Array(6).fill(publish)));
    frames.socket.close();
    await frames.ended;
    await serving.expectAlive();
    expect(serving.frontEnd.listeners()[1]?.connections).toBe(1);
    expect(await new Frames(port).ended).toBe(1006);
    await serving.frontEnd.closeListener('second');
  });

  it('disconnects a client that sends a malformed packet', async () => {
    const port = await listen(await serve(), { protocol: 'mqtt-ws' });
    const frames = new Frames(port);
    await frames.opened();
    frames.socket.send(mqttPacket.generate(connectPacket(5, { clientId: 'ws5' })));
    frames.socket.send(Buffer.from('36', 'hex'));
    frames.socket.send(Buffer.from('0000', 'hex'));
    // DISCONNECT with reason code 0x81.
    await frames.expect(/e0..81/);
    expect(await frames.ended).toBe(1000);
  });

  it('publishes the will after an abrupt disconnect', async () => {
    const serving = await serve();
    const port = await listen(serving, { protocol: 'mqtt-ws' });
    const watcher = await serving.client(4);
    watcher.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'will', qos: 0 }] });
    await watcher.expect('suback');
    const frames = new Frames(port);
    await frames.opened();
    const will = { topic: 'will', payload: Buffer.from('gone'), qos: 0, retain: false } as const;
    frames.socket.send(mqttPacket.generate(connectPacket(4, { will })));
    await frames.expect(new RegExp(`^${CONNACK}`));
    frames.socket.terminate();
    expect(await watcher.expect('publish')).toMatchObject({ topic: 'will' });
  });
});

describe('a PROXY header', () => {
  const v2 = (command: number, family: number, body: string) => {
    const rest = Buffer.from(body, 'hex');
    const head = Buffer.from('0d0a0d0a000d0a515549540a00000000', 'hex');
    head[12] = command;
    head[13] = family;
    head.writeUInt16BE(rest.length, 14);
    return Buffer.concat([head, rest]);
  };

  const validHeaders: readonly (readonly [string, Buffer, string | undefined])[] = [
    ['1, IPv4', Buffer.from('PROXY TCP4 192.0.2.7 10.0.0.1 5000 1883\r\n'), '192.0.2.7'],
    ['1, IPv6', Buffer.from('PROXY TCP6 2001:db8::7 ::1 5000 1883\r\n'), '2001:db8::7'],
    ['1, unknown', Buffer.from('PROXY UNKNOWN\r\n'), undefined],
    ['1, unknown with addresses', Buffer.from('PROXY UNKNOWN ffff::1 ffff::2 1 2\r\n'), undefined],
    ['2, IPv4', v2(0x21, 0x11, 'c0000207 0a000001 1388 075b'.replaceAll(' ', '')), '192.0.2.7'],
    [
      '2, IPv6',
      v2(0x21, 0x21, `20010db8${'00'.repeat(11)}07${'00'.repeat(15)}01 1388 075b`.replaceAll(' ', '')),
      '2001:db8:0:0:0:0:0:7',
    ],
    ['2, with TLVs', v2(0x21, 0x11, `c00002070a0000011388075b${'04000100'.repeat(4)}`), '192.0.2.7'],
    ['2, LOCAL command', v2(0x20, 0x00, ''), undefined],
    ['2, Unix socket', v2(0x21, 0x31, '00'.repeat(216)), undefined],
  ];

  it.each(validHeaders)('is parsed in version %s', (_title, header, address) => {
    const whole = Buffer.concat([header, CONNECT]);
    expect(readProxyHeader(whole)).toEqual({ kind: 'complete', length: header.length, address });
    for (let length = 0; length < header.length; length++) {
      expect(readProxyHeader(whole.subarray(0, length)).kind).toBe('need-more');
    }
  });

  it.each([
    ['none', CONNECT],
    ['an unterminated line', Buffer.from(`PROXY TCP4 ${'1'.repeat(200)}`)],
    ['an address of the other family', Buffer.from('PROXY TCP4 ::1 ::1 1 2\r\n')],
    ['an invalid port', Buffer.from('PROXY TCP4 1.1.1.1 1.1.1.1 1 70000\r\n')],
    ['a missing port', Buffer.from('PROXY TCP4 1.1.1.1 1.1.1.1 1\r\n')],
    ['an unknown version', v2(0x31, 0x11, 'c00002070a0000011388075b')],
    ['UDP', v2(0x21, 0x12, 'c00002070a0000011388075b')],
    ['truncated addresses', v2(0x21, 0x11, 'c0000207')],
    ['an excessive length', v2(0x21, 0x11, '00'.repeat(5000)).subarray(0, 20)],
  ])('is malformed: %s', (_title, bytes) => {
    expect(readProxyHeader(bytes).kind).toBe('malformed');
  });

  async function connectViaProxy(port: number, chunks: readonly Buffer[]): Promise<string> {
    const socket = connectTcp({ port, host: '127.0.0.1', noDelay: true });
    onTestFinished(() => {
      socket.destroy();
    });
    let received = Buffer.alloc(0);
    const ended = new Promise<void>((resolve) => {
      socket.on('data', (chunk) => {
        received = Buffer.concat([received, chunk]);
        if (received.length >= 4) resolve();
      });
      socket.on('close', () => resolve());
      socket.on('error', () => resolve());
    });
    for (const chunk of chunks) await new Promise((resolve) => socket.write(chunk, resolve));
    await ended;
    return received.toString('hex');
  }

  it('sets the client address', async () => {
    const serving = await serve();
    const port = await listen(serving, { proxyTrusted: ['127.0.0.0/8'] });
    for (const [, header, address] of validHeaders) {
      serving.hub.log.entries.length = 0;
      expect(await connectViaProxy(port, [Buffer.concat([header, CONNECT])])).toBe(CONNACK);
      const fields = serving.hub.log.entries.find(({ event }) => event === 'mqtt-connected')?.fields;
      expect(fields).toMatchObject({ remoteAddress: address ?? '127.0.0.1' });
    }
  });

  it('may arrive byte by byte', async () => {
    const port = await listen(await serve(), { proxyTrusted: ['127.0.0.1'] });
    const bytes = Buffer.concat([validHeaders[4]![1], CONNECT]);
    expect(
      await connectViaProxy(
        port,
        Array.from(bytes, (byte) => Buffer.from([byte])),
      ),
    ).toBe(CONNACK);
  });

  it('may precede a WebSocket handshake', async () => {
    const port = await listen(await serve(), { proxyTrusted: ['127.0.0.1'], protocol: 'mqtt-ws' });
    const request =
      'GET /mqtt HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n' +
      'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: mqtt\r\n\r\n';
    const response = await connectViaProxy(port, [
      Buffer.concat([validHeaders[0]![1], Buffer.from(request)]),
    ]);
    expect(Buffer.from(response, 'hex').toString()).toMatch(/^HTTP\/1\.1 101 /);
  });

  it('is required, and must come from a trusted proxy', async () => {
    const serving = await serve();
    expect(await connectViaProxy(await listen(serving, { proxyTrusted: ['127.0.0.1'] }), [CONNECT])).toBe('');
    expect(
      await connectViaProxy(await listen(serving, { proxyTrusted: ['10.0.0.0/8'] }), [validHeaders[0]![1]]),
    ).toBe('');
    expect(serving.frontEnd.counters.connectionsRefused).toBe(2);
  });

  it('must arrive within the connect timeout', async () => {
    const serving = await serve({ connectTimeoutMs: 5000 });
    const port = await listen(serving, { proxyTrusted: ['127.0.0.1'] });
    const { timerCount } = serving.hub.clock;
    const received = connectViaProxy(port, []);
    await untilTrue(() => serving.hub.clock.timerCount > timerCount);
    serving.hub.clock.advance(5000);
    expect(await received).toBe('');
  });
});

describe('addressList', () => {
  it.each([
    ['10.0.0.0/8', '10.1.2.3', true],
    ['10.0.0.0/8', '::ffff:10.1.2.3', true],
    ['10.0.0.0/8', '11.0.0.1', false],
    ['::1', '::1', true],
    ['2001:db8::/32', '2001:db8:1::1', true],
    ['2001:db8::/32', 'unknown', false],
  ])('%s contains %s: %s', (text, address, has) => {
    expect(addressList([text]).has(address)).toBe(has);
  });

  it.each(['10.0.0.0/33', 'a', '1.2.3', '::1/129', '1.2.3.4/', '1.2.3.4/8/8'])('rejects %s', (text) => {
    expect(() => addressList([text])).toThrow(RangeError);
  });
});
