// Each timeout and limit before CONNACK must spare a modem that needs 25 s for its handshake, and 15 s more for CONNECT.
import { once } from 'node:events';
import net from 'node:net';
import { Duplex } from 'node:stream';
import tls from 'node:tls';
import { generate } from 'mqtt-packet';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { createWebSocketStream, WebSocket } from 'ws';
import { LOGIN_GRACE_MS } from '../../protocols/net/connection-slots.ts';
import { type GeneratedFleet, startGeneratedFleet } from '../helpers/generated-fleet.ts';
import { connectPacket } from '../helpers/mqtt-operations.ts';

const MINUTE_MS = 60_000;
const ACCEPTED = Buffer.from([0x20, 2, 0, 0]);
const HANDSHAKE_PROBLEMS = /^(connects-timing-out|tls-handshakes-failing)$/;

describe.each([0, 2])('with %i I/O threads', (threads) => {
  let fleet: GeneratedFleet;
  let login: object;
  const sockets: net.Socket[] = [];
  beforeAll(async () => {
    fleet = await startGeneratedFleet((text) =>
      text.replace('[server]', `[server]\nio_threads = ${threads}`),
    );
    login = await fleet.addDevice('modem');
  });
  afterEach(async () => {
    for (const socket of sockets.splice(0)) socket.destroy();
    await expect.poll(() => connections('mqtt') + connections('mqtt-ws')).toBe(0);
    await fleet.reload(fleet.text);
    fleet.clock.skip(3 * 60 * MINUTE_MS);
  });
  afterAll(() => fleet.stop());

  const connections = (listener: string) =>
    fleet.broker.listeners().find(({ name }) => name === listener)!.connections;
  const configure = async (place: string, setting: string) =>
    expect((await fleet.reload(fleet.text.replace(place, `${place}\n${setting}`))).issues).toBeUndefined();
  const problems = () => fleet.problems(HANDSHAKE_PROBLEMS);

  function openTcp(listener = 'mqtt'): net.Socket {
    sockets.push(net.connect(fleet.port(listener), '127.0.0.1').on('error', () => undefined));
    return sockets.at(-1)!;
  }

  async function acceptedTcp(listener = 'mqtt'): Promise<net.Socket> {
    const before = connections(listener);
    const tcp = openTcp(listener);
    await expect.poll(() => connections(listener)).toBeGreaterThan(before);
    return tcp;
  }

  /** Starts a TLS 1.2 handshake. `beforeFlight` runs before each of the client's two flights is sent. */
  function handshake(
    tcp: net.Socket,
    beforeFlight: (number: number) => unknown,
    options = {},
  ): tls.TLSSocket {
    let flights = 0;
    const link = new Duplex({
      read() {},
      async write(bytes, _encoding, done) {
        if (flights < 2) await beforeFlight(++flights);
        tcp.write(bytes, () => done());
      },
    });
    tcp.on('data', (bytes) => link.push(bytes)).on('close', () => link.destroy());
    const settings = { socket: link, servername: 'localhost', ca: fleet.read('ca.pem'), ...options };
    return tls.connect({ ...settings, maxVersion: 'TLSv1.2' }).on('error', () => undefined);
  }

  /** @param wait passes the time during which the modem is slow, after the hub has seen its hello */
  async function modem(tcp: net.Socket, wait = async (durationMs: number) => fleet.clock.skip(durationMs)) {
    const socket = handshake(tcp, (flight) => (flight === 1 ? undefined : wait(25_000)));
    await once(socket, 'secureConnect');
    await wait(15_000);
    return socket;
  }

  async function logIn(stream: Duplex, fields = {}): Promise<Buffer | undefined> {
    stream.write(generate(connectPacket(4, { ...login, ...fields })));
    return new Promise((resolve) => stream.once('data', resolve).once('close', () => resolve(undefined)));
  }

  test('a modem connects with a will of 10 KiB, and causes no problem', async () => {
    const will = { topic: 'status/modem', payload: Buffer.alloc(10_240) };
    expect(await logIn(await modem(await acceptedTcp()), { will })).toEqual(ACCEPTED);
    expect(await problems()).toEqual([]);
  });

  test('a modem connects over WebSocket', async () => {
    const socket = await modem(await acceptedTcp('mqtt-ws'));
    const webSocket = new WebSocket('ws://localhost/mqtt', 'mqtt', { createConnection: () => socket });
    await once(webSocket, 'open');
    fleet.clock.skip(15_000);
    expect(await logIn(createWebSocketStream(webSocket).on('error', () => undefined))).toEqual(ACCEPTED);
  });

  test('a modem connects through a proxy that sends its header only with the first bytes', async () => {
    await configure('name = "mqtt"', 'proxy_trusted = ["127.0.0.1"]');
    const tcp = await acceptedTcp();
    fleet.clock.skip(25_000);
    tcp.write('PROXY TCP4 192.0.2.7 192.0.2.1 4000 8883\r\n');
    expect(await logIn(await modem(tcp))).toEqual(ACCEPTED);
  });

  test('a modem connects after waiting for limits.connect_rate', async () => {
    await configure('name = "mqtt"', 'limits.connect_rate = 1');
    for (let count = 0; count < 4; count++) await acceptedTcp();
    const connecting = modem(await acceptedTcp());
    for (let count = 0; count < 4; count++) fleet.clock.skip(1000);
    expect(await logIn(await connecting)).toEqual(ACCEPTED);
  });

  test('a modem connects from the address of 50 other modems, and of one with a wrong password', async () => {
    await Promise.all(
      Array.from({ length: 50 }, () =>
        once(
          handshake(openTcp(), () => {}),
          'secureConnect',
        ),
      ),
    );
    const neighbour = { clientId: 'neighbour', username: 'neighbour', password: Buffer.from('wrong') };
    for (let count = 0; count < 3; count++)
      expect(
        await logIn(
          handshake(openTcp(), () => {}),
          neighbour,
        ),
      ).not.toEqual(ACCEPTED);
    expect(await logIn(await modem(openTcp()))).toEqual(ACCEPTED);
  });

  test('a modem takes the place of a silent socket, and keeps it while more of them arrive', async () => {
    const limit = 8;
    await configure('name = "mqtt"', `limits.connections = ${limit}`);
    for (let count = 0; count < limit; count++) await acceptedTcp();
    fleet.clock.skip(LOGIN_GRACE_MS);
    const displacements = () => fleet.broker.listeners().find(({ name }) => name === 'mqtt')!.refusals!.count;
    const flood = async (durationMs: number) => {
      for (let wave = 0; wave < 5; wave++) {
        fleet.clock.skip(durationMs / 5);
        const expected = displacements() + 2 * limit;
        for (let count = 0; count < 2 * limit; count++) openTcp();
        await expect.poll(displacements).toBe(expected);
      }
    };
    expect(await logIn(await modem(openTcp(), flood))).toEqual(ACCEPTED);
  });

  test.each(['handshake', 'CONNECT'])(
    'a timeout of the %s is a problem that names the setting',
    async (stage) => {
      await fleet.reload(fleet.text.replace('connect_timeout = "60s"', ''));
      const timeOut = async () => {
        const tcp = await acceptedTcp();
        handshake(tcp, (flight) => flight === 2 && stage === 'handshake' && new Promise(() => {}));
        if (stage === 'handshake') await once(tcp, 'data');
        else await expect.poll(() => fleet.hub.memory.pressure.tls.connections).toBe(1);
        await expect.poll(() => [fleet.clock.skip(10_000), tcp.destroyed]).toContain(true);
      };
      const expected = [
        expect.stringMatching(/^connects-timing-out: .*127.0.0.1.*"mqtt".*mqtt.connect_timeout/),
      ];
      await timeOut();
      expect(await problems()).toEqual(expected);
      fleet.clock.skip(2 * MINUTE_MS);
      expect(await problems()).toEqual([]);
      await timeOut();
      fleet.clock.skip(14 * MINUTE_MS);
      expect(await problems()).toEqual(expected);
      if (stage === 'CONNECT')
        expect(fleet.logged).toContainEqual(expect.stringMatching(/^warn mqtt-connect-timeout/));
    },
  );

  test.each<[string, (tcp: net.Socket) => unknown, RegExp]>([
    [
      'closes',
      (tcp) => handshake(tcp, (flight) => flight === 2 && tcp.destroy()),
      /BearSSL.*clock.*CA.*host name/,
    ],
    ['resets', (tcp) => handshake(tcp, (flight) => flight === 2 && tcp.resetAndDestroy()), /BearSSL/],
    ['offers only RSA', (tcp) => handshake(tcp, () => {}, { ciphers: 'aRSA' }), /polylog init --renew --rsa/],
  ])('a client that %s is a brief problem, and a lasting one if it returns', async (_name, fail, cause) => {
    const count = async () =>
      Number(/rejections_total\{listener="mqtt"\} (\d+)/.exec(await fleet.metrics())![1]);
    const before = await count();
    fail(openTcp());
    await expect.poll(problems).toEqual([expect.stringMatching(cause)]);
    fleet.clock.skip(2 * MINUTE_MS);
    expect([await problems(), await count()]).toEqual([[], before]);
    fail(openTcp());
    await expect.poll(count).toBe(before + 1);
    fleet.clock.skip(14 * MINUTE_MS);
    expect(await problems()).toEqual([expect.stringMatching(cause)]);
  });
});
