import { constants, webcrypto, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import net from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Duplex } from 'node:stream';
import tls from 'node:tls';
import { Worker } from 'node:worker_threads';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { Listener, type Peer } from '../../protocols/net/listener.ts';
import { SOCKET_MEMORY } from '../../protocols/net/socket-memory.ts';
import { readTlsFiles, TlsFileError } from '../../protocols/net/tls-files.ts';
import { HANDSHAKES_PER_TURN, TlsHandshaker } from '../../protocols/net/tls-handshaker.ts';
import { TLS_POLL_MS } from '../../protocols/net/tls-reloader.ts';
import type { ListenerOptions, TlsOptions } from '../../protocols/port/index.ts';
import { nextTurn } from '../../storage/base/event-loop.ts';
import { createCertificates, type TestCertificates } from '../helpers/certificates.ts';
import { testSocketSource } from '../helpers/io-threads.ts';
import { certify, type Entity, revocationList } from '../helpers/pki.ts';
import { eventually } from '../helpers/wait.ts';

const RESUMPTIONS = [
  ['a session ID', { maxVersion: 'TLSv1.2', secureOptions: constants.SSL_OP_NO_TICKET }],
  ['a ticket of TLS 1.2', { maxVersion: 'TLSv1.2' }],
  ['a ticket of TLS 1.3', {}],
] as const;

let directory: string;
let certificates: TestCertificates;
let foreign: TestCertificates;
const newCertificates = async () => createCertificates(await mkdtemp(join(directory, 'ca-')));
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'polylog-tls-'));
  certificates = await newCertificates();
  foreign = await newCertificates();
});
afterAll(() => rm(directory, { recursive: true }));

/** A listener that sends each client its address and name and then echoes. Its timers fire only through `fire`. */
async function listen(tlsOptions: Partial<TlsOptions> = {}, extra: Partial<ListenerOptions> = {}) {
  const timers = new Map<() => unknown, number>();
  const clock = {
    now: Date.now,
    monotonic: () => 0,
    setTimer(delayMs: number, callback: () => void) {
      timers.set(callback, delayMs);
      return { cancel: () => void timers.delete(callback) };
    },
  };
  const fire = async (delayMs: number) => {
    for (const [callback, delay] of [...timers])
      if (delay === delayMs && timers.delete(callback)) await callback();
  };
  const logged: string[] = [];
  const record = (event: string, fields?: { reason?: unknown }) =>
    void logged.push(`${event} ${fields?.reason ?? ''}`.trim());
  const options: ListenerOptions = {
    name: 'test',
    host: '127.0.0.1',
    port: 0,
    connectionsMax: 10,
    tls: { ...certificates.server.files, clientAuth: 'request', ...tlsOptions },
    ...extra,
  };
  const log = { debug: record, info: record, warn: record, error: record };
  const listener = new Listener(options, {
    protocol: 'echo',
    clock,
    log,
    source: testSocketSource({ clock, log }),
    socketOptions: { allowHalfOpen: true },
    onConnection(socket, { remoteAddress, certificateName, exceededLimit }) {
      socket.write(JSON.stringify({ remoteAddress, certificateName, exceededLimit }));
      socket.pipe(socket);
    },
    onDropped: () => undefined,
    onError: (error) => record(error.message),
  });
  await listener.bind();
  onTestFinished(async () => void (await Promise.all([listener.drain(0), fire(0)])));
  const { host, port } = listener.view;
  const tcp = () => net.connect(port, host).on('error', () => undefined);
  /** `peer` is undefined if the connection was refused. */
  const connect = async (client: tls.ConnectionOptions = {}) => {
    const socket = tls.connect({ host, port, ca: certificates.ca, ...client }).on('error', () => undefined);
    const session = new Promise<Buffer>((resolve) => socket.once('session', resolve));
    const peer = await new Promise<Peer | undefined>((resolve) => {
      socket
        .once('data', (data) => resolve(JSON.parse(String(data))))
        .once('close', () => resolve(undefined));
    });
    return { socket, peer, session };
  };
  const connections = (count: number) =>
    vi.waitFor(() => expect(listener.view.connections).toBe(count), 5000);
  return { listener, options, clock, logged, fire, tcp, connect, connections };
}

async function expectEcho(socket: net.Socket): Promise<void> {
  socket.write('ping');
  expect(String(await once(socket, 'data'))).toBe('ping');
}

test('parses the TLS files again only when their content has changed', async () => {
  const { server, renew } = await newCertificates();
  const first = readTlsFiles(server.files);
  expect(readTlsFiles(server.files)).toBe(first);
  await renew({ expiresAtMs: 4e12 });
  expect(readTlsFiles(server.files).expiresAtMs).toBe(4e12);
});

test('gives each of two certificates only its own intermediates', async () => {
  const root = await certify('root');
  const issuerOf = (name: string, issuer = root) => certify(name, { issuer, isAuthority: true });
  const upper = await issuerOf('upper');
  const [ecdsaIssuer, rsaIssuer] = [await issuerOf('for ecdsa'), await issuerOf('for rsa', upper)];
  const algorithm = {
    name: 'RSASSA-PKCS1-v1_5',
    hash: 'SHA-256',
    modulusLength: 2048,
    publicExponent: Uint8Array.of(1, 0, 1),
  };
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
  const ecdsa = await certify('ecdsa', { issuer: ecdsaIssuer });
  const rsa = await certify('rsa', { issuer: rsaIssuer, keys });
  const files = { cert: join(directory, 'both.pem'), key: join(directory, 'both.key') };
  await writeFile(files.cert, [ecdsa, ecdsaIssuer, rsa, rsaIssuer, upper].map(({ cert }) => cert).join(''));
  await writeFile(files.key, ecdsa.key + rsa.key);
  expect(readTlsFiles(files).chains.map((chain) => chain.map(({ subject }) => subject))).toEqual([
    ['CN=ecdsa', 'CN=for ecdsa'],
    ['CN=rsa', 'CN=for rsa', 'CN=upper'],
  ]);
});

describe('handshake', () => {
  test('accepts TLS 1.2 and 1.3, and refuses TLS 1.1 and plaintext', async () => {
    const { connect, tcp, logged, connections } = await listen();
    for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const)
      expect((await connect({ maxVersion })).socket.getProtocol()).toBe(maxVersion);
    await connect({ minVersion: 'TLSv1', maxVersion: 'TLSv1.1', ciphers: 'DEFAULT@SECLEVEL=0' });
    await connections(2);
    await once(tcp().end('GET / HTTP/1.1\r\n\r\n').resume(), 'close');
    await connections(2);
    expect(logged).toEqual([
      'tls-handshake-failed unsupported protocol',
      'tls-handshake-failed the client does not use TLS',
    ]);
  });

  test('polls other sockets after a few handshakes', async () => {
    const server = net.createServer().listen(0, '127.0.0.1');
    onTestFinished(() => void server.close());
    await once(server, 'listening');
    const sockets: net.Socket[] = [];
    while (sockets.length < 3 * HANDSHAKES_PER_TURN) {
      const client = net.connect((server.address() as net.AddressInfo).port, '127.0.0.1');
      client.on('error', () => undefined).write('GET / HTTP/1.1\r\n\r\n');
      const [socket] = await once(server, 'connection');
      await once(socket, 'readable');
      sockets.push(socket);
    }
    const handshaker = new TlsHandshaker({ cert: certificates.server.cert, key: certificates.server.key });
    let failures = 0;
    for (const socket of sockets)
      handshaker.accept(socket, { onSecure: () => undefined, onFailed: () => failures++ });
    const counts = new Set<number>();
    while (failures < sockets.length) counts.add(await nextTurn().then(() => failures));
    expect([...counts].filter((count) => count > 0)).toEqual(
      [1, 2, 3].map((turn) => turn * HANDSHAKES_PER_TURN),
    );
  });

  test('does not answer clients that gave up before they were accepted', async () => {
    const hello = await new Promise<Buffer>((write) =>
      tls.connect({ socket: new Duplex({ read() {}, write }) }),
    );
    const server = net.createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
    onTestFinished(() => void server.close());
    await once(server, 'listening');
    const clients: net.Socket[] = [];
    const sockets: net.Socket[] = [];
    while (sockets.length < 20) {
      const client = net.connect((server.address() as net.AddressInfo).port, '127.0.0.1');
      const [[socket]] = await Promise.all([once(server, 'connection'), once(client.end(hello), 'finish')]);
      clients.push(client);
      sockets.push(socket);
    }
    const closed = clients.map((client) => once(client.resume(), 'close'));
    const handshaker = new TlsHandshaker({ cert: certificates.server.cert, key: certificates.server.key });
    for (const socket of sockets) {
      handshaker.accept(socket, { onSecure() {}, onFailed() {} });
      await nextTurn();
    }
    await Promise.all(closed);
    expect(clients.filter(({ bytesRead }) => bytesRead > 0).length).toBe(0);
  });

  test('sends the alert for a missing certificate to a client that replies while the server is busy', async () => {
    const { cert, key } = certificates.server;
    const handshaker = new TlsHandshaker({ cert, key, requestCert: true, rejectUnauthorized: true });
    const handler = { onSecure: vi.fn(), onFailed: vi.fn() };
    const server = net.createServer((socket) => handshaker.accept(socket, handler)).listen(0, '127.0.0.1');
    onTestFinished(() => void server.close());
    await once(server, 'listening');
    // Blocks before each poll, so that the client's reply is already there.
    const busy = setInterval(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50), 1);
    onTestFinished(() => clearInterval(busy));
    const client = new Worker(
      `const { parentPort, workerData: port } = require('node:worker_threads');
      require('node:tls').connect({ host: '127.0.0.1', port, rejectUnauthorized: false }).resume()
        .on('error', ({ code }) => parentPort.postMessage(code))
        .on('close', () => parentPort.postMessage('closed without an alert'));`,
      { eval: true, workerData: (server.address() as net.AddressInfo).port },
    );
    expect(await once(client, 'message')).toEqual(['ERR_SSL_TLSV13_ALERT_CERTIFICATE_REQUIRED']);
    expect(handler.onSecure).not.toHaveBeenCalled();
  });

  test('closes a half-open socket whose client disconnected before the handshake began', async () => {
    const server = net.createServer({ allowHalfOpen: true }).listen(0, '127.0.0.1');
    onTestFinished(() => void server.close());
    await once(server, 'listening');
    net.connect((server.address() as net.AddressInfo).port, '127.0.0.1').end();
    const [socket] = await once(server, 'connection');
    await once(socket.resume(), 'end');
    const handler = { onSecure: vi.fn(), onFailed: vi.fn() };
    new TlsHandshaker({ cert: certificates.server.cert, key: certificates.server.key }).accept(
      socket,
      handler,
    );
    await once(socket, 'close');
    expect(handler.onFailed).not.toHaveBeenCalled();
  });

  test('applies the minimum version and the cipher list', async () => {
    const modern = await listen({ minVersion: 'TLSv1.3' });
    expect((await modern.connect({ maxVersion: 'TLSv1.2' })).peer).toBeUndefined();
    expect((await modern.connect()).socket.getProtocol()).toBe('TLSv1.3');
    const ciphers = 'ECDHE-ECDSA-CHACHA20-POLY1305';
    const { connect } = await listen({ ciphers });
    expect((await connect({ maxVersion: 'TLSv1.2' })).socket.getCipher().name).toBe(ciphers);
    expect((await connect()).socket.getProtocol()).toBe('TLSv1.3');
  });

  test('names the remedy for a client that offers only RSA', async () => {
    const { connect, logged, connections } = await listen();
    await connect({ maxVersion: 'TLSv1.2', ciphers: 'ECDHE-RSA-AES128-GCM-SHA256' });
    await connections(0);
    expect(logged).toEqual([expect.stringMatching(/no shared cipher.*init --renew --rsa/)]);
  });

  test.each([
    ['an HTTP request', Buffer.from(`GET / HTTP/1.1\r\nCookie: ${'x'.repeat(5000)}\r\n\r\n`)],
    [
      'a malformed hello',
      Buffer.concat([Buffer.from('16030100400100003c0303', 'hex'), Buffer.alloc(5000, 255)]),
    ],
  ])('refuses %s that is longer than one piece of input', async (_kind, bytes) => {
    const { connect, tcp, logged } = await listen();
    const client = tcp().resume();
    client.write(bytes);
    await new Promise((resolve) => client.once('close', resolve));
    await expectEcho((await connect()).socket);
    expect(logged).toEqual([expect.stringContaining('tls-handshake-failed')]);
  });

  test.each(RESUMPTIONS)('does not resume with %s from another listener', async (_kind, kind) => {
    const session = await (await (await listen()).connect(kind)).session;
    const { socket } = await (await listen()).connect({ ...kind, session });
    expect(socket.isSessionReused()).toBe(false);
    await expectEcho(socket);
  });

  test.each(RESUMPTIONS)(
    'resumes with %s in a hello that is large, or arrives in parts',
    async (_kind, kind) => {
      const { connect, tcp } = await listen();
      const session = await (await connect(kind)).session;
      const ALPNProtocols = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'].map((letter) => letter.repeat(250));
      const large = await connect({ ...kind, session, ALPNProtocols });
      const raw = tcp().setNoDelay();
      const socket = new Duplex({
        read: () => undefined,
        async write(chunk, _encoding, done) {
          for (let at = 0; at < chunk.length; at += 16)
            await nextTurn().then(() => raw.write(chunk.subarray(at, at + 16)));
          done();
        },
      });
      raw.on('data', (chunk) => socket.push(chunk));
      for (const client of [large, await connect({ ...kind, session, socket })]) {
        expect(client.socket.isSessionReused()).toBe(true);
        await expectEcho(client.socket);
      }
    },
  );

  test('follows a PROXY header that arrives together with the ClientHello', async () => {
    const { connect, tcp } = await listen({}, { proxyTrusted: ['127.0.0.1'] });
    const proxy = tcp();
    const headers = [Buffer.from('PROXY TCP4 192.0.2.7 192.0.2.1 4000 8883\r\n')];
    const socket = new Duplex({
      read: () => undefined,
      write: (chunk, _encoding, done) => void proxy.write(Buffer.concat([...headers.splice(0), chunk]), done),
    });
    proxy.on('data', (chunk) => socket.push(chunk));
    const { peer } = await connect({ socket, ...(await certificates.client('pump7')) });
    expect(peer).toEqual({ remoteAddress: '192.0.2.7', certificateName: 'pump7' });
  });

  test('completes after waiting for the connect rate', async () => {
    const { connect, connections, listener, options } = await listen({}, { connectRateMax: 1 });
    await connect();
    const queued = connect();
    await connections(2);
    listener.change({ ...options, connectRateMax: 0 });
    await expectEcho((await queued).socket);
  });

  test('closes a stalled client at the deadline, and does not log a TCP health check', async () => {
    const { connect, tcp, fire, logged, connections } = await listen();
    await once(tcp().end(), 'close');
    await connections(0);
    const { socket } = await connect();
    tcp().write(Buffer.from([0x16, 3, 1]));
    await connections(2);
    await fire(10_000);
    await connections(1);
    await expectEcho(socket);
    expect(logged).toEqual(['tls-handshake-failed handshake not completed within 10000 ms']);
  });

  test('closes a connection that sends a corrupt record or renegotiates', async () => {
    const { connect, tcp, connections } = await listen();
    const raw = tcp();
    await connect({ socket: Duplex.from({ readable: raw, writable: raw }) });
    raw.write(Buffer.concat([Buffer.from([0x17, 3, 3, 0, 32]), Buffer.alloc(32)]));
    const { socket } = await connect({ maxVersion: 'TLSv1.2' });
    socket.renegotiate({}, () => undefined);
    await connections(0);
  });
});

describe('client certificates', () => {
  const altNames = [
    { type: 'email', value: 'pump@example.com' },
    { type: 'url', value: 'spiffe://plant/a, DNS:admin' },
    { type: 'dns', value: 'pump.example' },
  ] as const;
  test.each([
    [undefined, ['Pumpe Süd, 7'], 'Pumpe Süd, 7'],
    [undefined, [], 'pump.example'],
    [undefined, ['pump', 'admin'], undefined],
    ['cn', [], undefined],
    ['san-dns', ['pump'], 'pump.example'],
    ['san-uri', ['pump'], 'spiffe://plant/a, DNS:admin'],
    ['san-email', ['pump'], 'pump@example.com'],
  ] as const)('field %s with common names %j gives %s', async (clientName, names, certificateName) => {
    const { connect } = await listen(clientName && { clientName });
    const subject = [{ O: ['Plant'] }, ...names.map((name) => ({ CN: [name] }))];
    const { peer } = await connect(await certificates.client('', { subject, altNames: [...altNames] }));
    expect(peer).toEqual({ remoteAddress: '127.0.0.1', certificateName });
  });

  test.each([
    ['request', { remoteAddress: '127.0.0.1' }],
    ['require', undefined],
  ] as const)(
    '%s: a missing, foreign, expired or server certificate gives no name',
    async (clientAuth, expected) => {
      const { connect } = await listen({ clientAuth });
      const expired = await certificates.client('admin', { expiresAtMs: Date.now() - 60_000 });
      for (const client of [{}, await foreign.client('admin'), expired, certificates.server])
        expect((await connect({ ...client, ca: certificates.ca })).peer).toEqual(expected);
    },
  );

  test('a resumed session keeps its name only while the certificate is trusted and valid', async () => {
    const { connect, clock, listener, options } = await listen();
    const sessionOf = async (client: object) => (await connect({ ...client, ca: certificates.ca })).session;
    const nameIn = async (session: Buffer) => (await connect({ session })).peer!.certificateName;
    const session = await sessionOf(await certificates.client('pump7'));
    expect(await nameIn(session)).toBe('pump7');
    expect(await nameIn(await sessionOf({}))).toBeUndefined();
    expect(await nameIn(await sessionOf(await foreign.client('admin')))).toBeUndefined();
    clock.now = () => Number.MAX_SAFE_INTEGER;
    expect(await nameIn(session)).toBeUndefined();
    clock.now = Date.now;
    listener.change({ ...options, tls: { ...options.tls!, ca: foreign.caFile } });
    expect(await nameIn(session)).toBeUndefined();
  });
});

describe('validity of client certificates', async () => {
  const HOUR_MS = 3_600_000;
  const root = await certify('root');
  const plant = await certify('plant', {
    issuer: root,
    isAuthority: true,
    expiresAtMs: Date.now() + 2 * HOUR_MS,
  });
  const office = await certify('office', { issuer: root });
  const pump = await certify('pump', { issuer: plant });
  const valve = await certify('valve', { issuer: plant, expiresAtMs: Date.now() + HOUR_MS });
  const lists = async (byRoot: Entity[], byPlant: Entity[]) =>
    (await revocationList(root, byRoot)) + (await revocationList(plant, byPlant));

  /** Only the clients have the intermediate certificate. */
  async function listenWith(caText: string, crlText: string | Buffer) {
    const place = await mkdtemp(join(directory, 'trust-'));
    const files = { ca: join(place, 'ca.pem'), crl: join(place, 'crl.pem') };
    await Promise.all([writeFile(files.ca, caText), writeFile(files.crl, crlText)]);
    const running = await listen(files, { auth: ['mtls'] });
    const logIn = ({ cert, key }: Entity) => running.connect({ cert: cert + plant.cert, key });
    /** Returns what the next look at the files logs about connections. */
    const poll = async () => {
      running.logged.length = 0;
      await running.fire(TLS_POLL_MS);
      await running.fire(500);
      return running.logged.filter((line) => line !== 'tls-certificate-reloaded');
    };
    return { ...running, files, logIn, poll };
  }

  test('a revocation closes full and resumed connections, and rejects both afterwards', async () => {
    const { logIn, connect, connections, files, poll, logged } = await listenWith(
      root.cert,
      await lists([], []),
    );
    const session = await (await logIn(pump)).session;
    const resumed = await connect({ session });
    expect([resumed.socket.isSessionReused(), resumed.peer?.certificateName]).toEqual([true, 'pump']);
    const { socket } = await logIn(valve);
    await writeFile(files.crl, await lists([], [pump]));
    expect(await poll()).toEqual(Array(2).fill('tls-client-certificate-invalid revoked'));
    await connections(1);
    await expectEcho(socket);
    expect((await connect({ session })).peer).toEqual({ remoteAddress: '127.0.0.1' });
    expect((await logIn(pump)).peer).toEqual({ remoteAddress: '127.0.0.1' });
    expect(logged.at(-1)).toMatch(/^tls-client-certificate-rejected .*CERT_REVOKED/);
  });

  test('a connection outlives the renewal of its CA, but not its revocation or removal', async () => {
    const { logIn, connections, files, poll } = await listenWith(root.cert, await lists([], []));
    await logIn(pump);
    const { socket } = await logIn(office);
    await writeFile(files.ca, (await certify('root', { keys: root.keys })).cert);
    expect(await poll()).toEqual([]);
    await writeFile(files.crl, await lists([plant], []));
    expect(await poll()).toEqual(['tls-client-certificate-invalid untrusted']);
    await connections(1);
    await expectEcho(socket);
    await writeFile(files.ca, (await certify('root')).cert);
    expect(await poll()).toEqual(['tls-client-certificate-invalid untrusted']);
    await connections(0);
  });

  test('a connection ends when its certificate or an issuer expires, but not with the list', async () => {
    const { logIn, connections, clock, poll } = await listenWith(root.cert, await lists([], []));
    for (const client of [valve, pump, office]) await logIn(client);
    for (const hours of [1, 2]) {
      clock.now = () => Date.now() + hours * HOUR_MS;
      expect(await poll()).toEqual(['tls-client-certificate-invalid expired']);
      await connections(3 - hours);
    }
    clock.now = () => Date.now() + 25 * HOUR_MS;
    expect([await poll(), await poll()]).toEqual([['tls-crl-expired'], []]);
  });

  test('a self-signed certificate in tls.ca is its own authority', async () => {
    const device = await certify('device', { isAuthority: false });
    const ca = join(directory, 'pinned.pem');
    await writeFile(ca, root.cert + device.cert);
    const { connect } = await listen({ ca });
    expect((await connect({ cert: device.cert, key: device.key })).peer?.certificateName).toBe('device');
  });

  test('reads a DER list, and keeps it while the file is corrupt', async () => {
    const der = Buffer.from((await revocationList(root, [office])).split('-----')[2]!, 'base64');
    const { logIn, files, poll, logged } = await listenWith(root.cert, der);
    for (let length = 0; length < der.length; length += 7) {
      await writeFile(files.crl, der.subarray(0, length));
      expect(() => readTlsFiles({ ...certificates.server.files, ...files })).toThrow('revocation list');
    }
    expect(await poll()).toEqual([expect.stringContaining('tls-certificate-refused')]);
    await logIn(office);
    expect(logged.at(-1)).toContain('CERT_REVOKED');
    await logIn(pump);
    expect(logged.at(-1)).toContain('has no list in tls.crl');
  });

  test('logs that tls.ca lacks the root', async () => {
    const ca = join(directory, 'rootless.pem');
    await writeFile(ca, plant.cert);
    const { connect, logged } = await listen({ ca });
    await connect({ cert: pump.cert, key: pump.key });
    expect(logged).toEqual([expect.stringContaining('but not the root certificate')]);
  });
});

describe('reload', () => {
  test('does not warn of a new certificate file that keeps the key', async () => {
    const { server, ca } = await newCertificates();
    const { fire, logged } = await listen(server.files);
    await writeFile(server.files.cert, server.cert + ca);
    await fire(TLS_POLL_MS);
    expect(logged).toEqual(['tls-certificate-reloaded']);
  });

  test('serves changed files to new connections, and keeps the old certificate while they are invalid', async () => {
    const { server, ca, renew } = await newCertificates();
    const { connect, fire, logged, listener, options } = await listen(server.files);
    const expectServed = async ({ cert }: { cert: string }) =>
      expect((await connect({ ca })).socket.getPeerCertificate().raw).toEqual(new X509Certificate(cert).raw);
    const { socket } = await connect({ ca });
    await writeFile(server.files.key, foreign.server.key);
    await fire(TLS_POLL_MS);
    await fire(TLS_POLL_MS);
    await expectServed(server);
    const renewed = await renew({ expiresAtMs: Date.UTC(2090, 0) });
    await fire(TLS_POLL_MS);
    await expectServed(renewed);
    expect(listener.view.certificateExpiresAtMs).toBe(Date.UTC(2090, 0));
    expect(logged).toEqual([
      expect.stringContaining('is not the private key'),
      'tls-certificate-reloaded',
      'tls-key-changed',
    ]);
    const latest = await renew();
    listener.change(options);
    await expectServed(latest);
    await fire(500);
    await expectEcho(socket);
  });

  test.each<[Partial<ListenerOptions>, number]>([
    [{ auth: ['plain', 'mtls', 'jwt'] }, 2],
    [{ auth: ['mtls'] }, 1],
    [{ anonymous: false }, 1],
  ])('closes older connections only if the change is stricter: %j', async (change, remaining) => {
    const { connect, fire, listener, options, connections } = await listen(
      {},
      { auth: ['plain', 'mtls'], anonymous: true },
    );
    await connect();
    listener.change({ ...options, ...change });
    const { socket } = await connect();
    await fire(500);
    await expectEcho(socket);
    await connections(remaining);
  });
});

describe('PEM files', () => {
  async function readCombined(content: string | Buffer) {
    const file = join(directory, 'combined.pem');
    await writeFile(file, content);
    return readTlsFiles({ cert: file, key: file, clientAuth: 'none' });
  }
  const combined = () => certificates.ca + certificates.server.cert + certificates.server.key;

  test.each<[string, (text: string) => string | Buffer]>([
    ['a BOM and CRLF', (text) => `\ufeff${text.replaceAll('\n', '\r\n')}`],
    ['UTF-16', (text) => Buffer.from(`\ufeff${text}`, 'utf16le')],
    [
      'UTF-16 and UTF-8 files joined',
      (text) => {
        const second = text.indexOf('-----BEGIN', 1);
        return Buffer.concat([
          Buffer.from(`\ufeff${text.slice(0, second)}`, 'utf16le'),
          Buffer.from(text.slice(second)),
        ]);
      },
    ],
    ['a Latin-1 comment', (text) => Buffer.from(`friendlyName: Süd\n${text}`, 'latin1')],
    ['a title and indentation', (text) => `Bag Attributes\n${text}`.replaceAll('\n', '\n\n  ')],
    ['JSON escapes', (text) => JSON.stringify(text)],
  ])('reads a root-first bundle with %s', async (_name, vary) => {
    const { cert, key, ca } = certificates.server;
    expect((await readCombined(vary(combined()))).pem).toEqual({ cert: cert + ca, key, ca: [] });
  });

  test('names the cause of an error', async () => {
    const { cert } = certificates.server;
    await expect(readCombined(new X509Certificate(cert).raw)).rejects.toThrow('convert DER');
    await expect(readCombined(cert)).rejects.toThrow('contains no PEM private key');
    await expect(readCombined(combined().replaceAll('PRIVATE', 'ENCRYPTED PRIVATE'))).rejects.toThrow(
      'is encrypted',
    );
    await expect(listen({ ca: join(directory, 'absent.pem') })).rejects.toThrow('absent.pem does not exist');
  });

  test('rejects truncated files, and reports corrupt ones only as TlsFileError', async () => {
    const text = combined();
    for (let position = 0; position < text.length - 1; position += 23) {
      await expect(readCombined(text.slice(0, position))).rejects.toThrow(TlsFileError);
      const corrupt = `${text.slice(0, position)}z${text.slice(position + 1)}`;
      await readCombined(corrupt).catch((error) => expect(error).toBeInstanceOf(TlsFileError));
    }
  });
});

test.runIf(process.platform === 'linux')(
  'finds and resets a client that does not read (Linux only)',
  async () => {
    const { connect, connections, listener } = await listen();
    const [stalled, other] = [await connect(), await connect()];
    const ports = [listener.view.port, stalled.socket.localPort!];
    const addresses = ports
      .map((port) => `0100007F:${port.toString(16).toUpperCase().padStart(4, '0')}`)
      .join(' ');
    const isInKernel = async () => (await readFile('/proc/self/net/tcp', 'latin1')).includes(addresses);
    stalled.socket.pause().write(Buffer.alloc(1024 * 1024));
    // One read of the kernel's table can miss a socket while other processes close theirs.
    await expect.poll(isInKernel).toBe(true);
    const buffered = await eventually(() => {
      const [socket] = SOCKET_MEMORY.findBuffered();
      expect(socket?.sendBytes).toBeGreaterThan(256 * 1024);
      return socket!;
    });
    buffered.reset();
    await connections(1);
    await expect.poll(isInKernel).toBe(false);
    await expectEcho(other.socket);
  },
);
