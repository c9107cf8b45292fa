// Behaviour common to all routes: request guards, pagination, limits and shutdown.
import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterEach, describe, expect, it } from 'vitest';
import { isHostAllowed } from '../../../src/admin/http/host-allowlist.ts';
import {
  type FakeAdmin,
  type FakeHub,
  fakePartition,
  fakeTopic,
  NOW_MS,
  openFakeAdmin,
} from './fake-target.ts';

let admin: FakeAdmin | undefined;
afterEach(() => admin?.close());

async function open(hub: FakeHub = {}): Promise<FakeAdmin> {
  admin = await openFakeAdmin(hub);
  return admin;
}

/** Sends raw bytes and returns everything received until the server closes. */
async function exchange({ port }: Pick<FakeAdmin, 'port'>, bytes: string): Promise<string> {
  const socket = connect(port, '127.0.0.1');
  await once(socket, 'connect');
  socket.write(bytes);
  return text(socket);
}

describe('browser protection', () => {
  const get = (headers: string) => `GET /api/v1/info HTTP/1.1\r\n${headers}Connection: close\r\n\r\n`;

  it.each(['127.0.0.1:9640', 'localhost', 'LOCALHOST.:80', '[::1]:9640', '127.8.8.8'])(
    'accepts Host %s on a loopback listener',
    async (host) => {
      expect(await exchange(await open(), get(`Host: ${host}\r\n`))).toMatch(/^HTTP\/1.1 200/);
    },
  );

  it.each([
    'evil.example',
    'evil.example:9640',
    'localhost.evil.example',
    '192.168.1.1',
    '127.0.0.1.evil.example',
    '',
  ])('rejects Host "%s" to prevent DNS rebinding', async (host) => {
    const response = await exchange(await open(), get(`Host: ${host}\r\n`));
    expect(response).toMatch(/^HTTP\/1.1 421[\s\S]*"code":"misdirected_request"/);
  });

  it.each(['/api/v1/info', '/nothing'])('rejects duplicate Host headers at %s', async (path) => {
    const hosts = 'Host: localhost\r\nhost: localhost\r\n';
    const response = await exchange(await open(), `GET ${path} HTTP/1.1\r\n${hosts}\r\n`);
    expect(response).toMatch(/^HTTP\/1.1 400[\s\S]*"code":"invalid_request"[\s\S]*"field":"host"/);
  });

  it('accepts a request without Host', async () => {
    expect(await exchange(await open(), 'GET /health/live HTTP/1.0\r\n\r\n')).toMatch(/^HTTP\/1.1 200/);
  });

  it('applies a reloaded Host allowlist', async () => {
    const { change, ...server } = await open();
    expect(await exchange(server, get('Host: hub.example\r\n'))).toMatch(/ 421 /);
    change({ hosts: ['Hub.example'] });
    expect(await exchange(server, get('Host: hub.example:80\r\n'))).toMatch(/ 200 /);
    expect(await exchange(server, get('Host: localhost\r\n'))).toMatch(/ 200 /);
  });

  it('applies reloaded origins, and admits no anonymous request from them', async () => {
    const { change, ...server } = await open();
    const request = get(
      'Host: localhost\r\nOrigin: https://app.example\r\nSec-Fetch-Site: cross-site\r\n',
    ).replace('info', 'topics');
    change({ origins: ['https://app.example'] });
    expect(await exchange(server, request)).toMatch(/ 401 .*access-control-allow-origin: https:/s);
    change({ origins: [] });
    expect(await exchange(server, request)).toMatch(/ 403 /);
  });

  it('accepts any Host on a non-loopback listener without an allowlist', () => {
    expect(isHostAllowed('any.example', { host: '0.0.0.0' })).toBe(true);
    const restricted = { host: '0.0.0.0', hosts: ['hub.example'] };
    const checked = [
      'hub.example',
      'hub.example:1',
      '10.0.0.7:9640',
      '[fe80::1]:9640',
      'localhost',
      'any.example',
    ];
    expect(checked.map((host) => isHostAllowed(host, restricted))).toEqual([
      true,
      true,
      true,
      true,
      true,
      false,
    ]);
    expect(isHostAllowed('10.0.0.7', { host: '10.0.0.8', hosts: [] })).toBe(false);
  });

  it('accepts an anonymous browser write to a public name only if `hosts` lists it', async () => {
    const server = await open();
    const outcome = async (host: string) => {
      const head = `POST /api/v1/topics HTTP/1.1\r\nHost: ${host}\r\nOrigin: http://${host}\r\n`;
      return (await exchange(server, `${head}Connection: close\r\n\r\n`)).slice(9, 12);
    };
    server.change({ host: '0.0.0.0' });
    expect([await outcome('gateway.local'), await outcome('hub.example')]).toEqual(['400', '403']);
    server.change({ host: '0.0.0.0', hosts: ['hub.example'] });
    expect(await outcome('hub.example')).toBe('400');
  });

  it('rejects cross-origin writes and reads', async () => {
    const server = await open();
    const outcome = async (method: string, headers: string) => {
      const head = `${method} /api/v1/topics HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n`;
      return (await exchange(server, `${head}${headers}Connection: close\r\n\r\n`)).slice(9, 12);
    };
    // 400 means that the request reached validation.
    expect(await outcome('POST', 'Origin: http://localhost\r\n')).toBe('400');
    expect(await outcome('POST', 'Origin: https://proxy\r\nSec-Fetch-Site: same-origin\r\n')).toBe('400');
    expect(await outcome('POST', 'Origin: http://proxy\r\nX-Forwarded-Host: proxy\r\n')).toBe('400');
    expect(await outcome('POST', 'Origin: http://localhost:81\r\n')).toBe('403');
    expect(await outcome('POST', 'Origin: null\r\n')).toBe('403');
    expect(await outcome('POST', 'Sec-Fetch-Site: same-site\r\nSec-Fetch-Mode: navigate\r\n')).toBe('403');
    expect(await outcome('GET', 'Sec-Fetch-Site: cross-site\r\nSec-Fetch-Mode: no-cors\r\n')).toBe('403');
    expect(await outcome('GET', 'Sec-Fetch-Site: cross-site\r\nSec-Fetch-Mode: navigate\r\n')).toBe('200');
    expect(await outcome('GET', 'Sec-Fetch-Site: same-origin\r\nSec-Fetch-Mode: cors\r\n')).toBe('200');
    expect(await outcome('GET', '')).toBe('200');
  });
});

describe('health', () => {
  it('returns 503 with reasons when not ready, and stays live', async () => {
    const failing: string[] = [];
    const { get } = await open({ failing });
    expect(await get('/health/ready')).toMatchObject({ status: 200, body: { ready: true } });
    failing.push('partition a-0 is read-only', 'the hub is stopping');
    expect(await get('/health/ready')).toMatchObject({
      status: 503,
      body: {
        ready: false,
        failing,
        error: { code: 'not_ready', message: 'partition a-0 is read-only; the hub is stopping' },
      },
    });
    expect(await get('/health/live')).toMatchObject({ status: 200, body: { live: true } });
  });
});

describe('info', () => {
  it('reports the version, cluster, uptime and listeners', async () => {
    const { get, port } = await open();
    expect((await get('/api/v1/info')).body).toEqual({
      version: '1.2.3',
      clusterId: 'cluster',
      nodeId: 7,
      startedAtMs: NOW_MS - 5000,
      uptimeMs: 5000,
    });
    const { body } = await get('/api/v1/listeners');
    expect(body).toMatchObject({
      items: [{ name: 'admin', protocol: 'http', host: '127.0.0.1', port }],
      next: null,
    });
  });
});

describe('topics', () => {
  const names = ['Beta', '__state', 'alpha', 'alphabet', 'gamma'];
  const topics = () => names.map((name) => fakeTopic(name, [fakePartition(name, 0)], name.startsWith('__')));
  const listed = async ({ get }: FakeAdmin, query: string) => {
    const { body } = await get(`/api/v1/topics?${query}`);
    const { items, next } = body as { items: { topic: string }[]; next: string | null };
    return { names: items.map(({ topic }) => topic), next };
  };

  it('paginates consistently while topics are created and deleted', async () => {
    const hub = { topics: topics() };
    const server = await open(hub);
    const first = await listed(server, 'limit=2');
    expect(first.names).toEqual(['Beta', '__state']);
    hub.topics = [...hub.topics.filter(({ name }) => name !== '__state'), fakeTopic('Aaa', [])];
    const second = await listed(server, `limit=2&cursor=${first.next}`);
    expect(second.names).toEqual(['alpha', 'alphabet']);
    const third = await listed(server, `limit=2&cursor=${second.next}`);
    expect(third).toEqual({ names: ['gamma'], next: null });
  });

  it('returns no cursor after a full last page', async () => {
    expect(await listed(await open({ topics: topics() }), 'limit=5')).toEqual({ names, next: null });
  });

  it('filters by substring', async () => {
    const server = await open({ topics: topics() });
    expect(await listed(server, 'search=ALPHA&limit=1')).toMatchObject({ names: ['alpha'] });
    expect((await listed(server, 'search=%5Bz')).names).toEqual([]);
  });

  it('reports the internal flag and size', async () => {
    const { get } = await open({ topics: topics() });
    const { body } = await get('/api/v1/topics?search=state');
    expect(body).toMatchObject({
      items: [
        {
          topic: '__state',
          topicId: 'id-of-__state',
          internal: true,
          partitions: 1,
          bytes: 100,
          segments: 2,
        },
      ],
    });
  });

  it('omits unauthorized topics', async () => {
    expect((await listed(await open({ topics: topics(), hidden: ['alpha'] }), '')).names).not.toContain(
      'alpha',
    );
  });
});

describe('limits', () => {
  it('rejects an oversized body without reading it', async () => {
    const head = `GET /health/live HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${2 ** 31}\r\n\r\n`;
    const response = await exchange(await open(), head);
    expect(response).toMatch(/^HTTP\/1\.1 413 /);
    expect(response).toContain('"code":"payload_too_large"');
  });

  it('does not wait for an unfinished chunked body', async () => {
    const head =
      'GET /health/live HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n';
    expect(await exchange(await open(), head)).toMatch(/^HTTP\/1\.1 200 [\s\S]*connection: close/i);
  });

  it('rejects oversized headers', async () => {
    const response = await exchange(
      await open(),
      `GET / HTTP/1.1\r\nHost: x\r\nX: ${'y'.repeat(200_000)}\r\n\r\n`,
    );
    expect(response).toMatch(/^HTTP\/1\.1 431 [\s\S]*"code":"headers_too_large"/);
  });

  it.each(['\0\0\0\x12garbage\r\n\r\n', 'GET\r\n\r\n', '\x16\x03\x01\x02\0\x01\0', 'GET / HTTP/9.9\r\n\r\n'])(
    'rejects malformed HTTP %j',
    async (bytes) => {
      const server = await open();
      expect(await exchange(server, bytes)).toMatch(
        /^HTTP\/1\.1 400 [\s\S]*\{"error":\{"code":"invalid_request"/,
      );
      expect((await server.get('/health/live')).status).toBe(200);
    },
  );
});

describe('internal errors', () => {
  it('logs the cause and returns a generic message', async () => {
    const hub: FakeHub = {};
    Object.defineProperty(hub, 'topics', {
      get: () => {
        throw new Error('/secret/path');
      },
    });
    const { get, logged } = await open(hub);
    const { status, body } = await get('/api/v1/topics');
    expect(status).toBe(500);
    expect(body).toEqual({
      error: { code: 'internal', message: "internal error; see the hub's log" },
    });
    expect(logged).toMatchObject([
      {
        event: 'admin-request-failed',
        fields: { method: 'GET', route: '/api/v1/topics', error: { message: '/secret/path' } },
      },
    ]);
  });

  it('returns 500 if a response violates its schema', async () => {
    const { get, logged } = await open({
      topics: [fakeTopic('t', [{ ...fakePartition('t', 0), byteSize: -1 }])],
    });
    expect((await get('/api/v1/topics')).status).toBe(500);
    expect(logged).toHaveLength(1);
  });
});

describe('stopping', () => {
  it('closes idle keep-alive connections', async () => {
    const server = await open();
    const socket = connect(server.port, '127.0.0.1');
    await once(socket, 'connect');
    socket.write('GET /health/live HTTP/1.1\r\nHost: localhost\r\n\r\n');
    await once(socket, 'data');
    await Promise.all([once(socket.resume(), 'close'), server.close()]);
    await expect(fetch(server.url)).rejects.toThrow();
  });

  it('closes connections with an incomplete request', async () => {
    const server = await open();
    const socket = connect(server.port, '127.0.0.1');
    await once(socket, 'connect');
    // The first response shows that the server has read both requests. Closing with unread input would reset the connection.
    socket.write('GET /health/live HTTP/1.1\r\nHost: localhost\r\n\r\nGET /health/live HTTP/1.1\r\nHost:');
    expect(String(await once(socket, 'data'))).toMatch(/^HTTP\/1.1 200/);
    await Promise.all([once(socket.resume(), 'close'), server.close()]);
  });
});
