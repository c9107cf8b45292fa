// The embedded hub. Its lazy imports are loaded up front, so that they do not count toward the first test's timeout.
import '../../protocols/kafka/front-end.ts';
import '../../protocols/mqtt/front-end.ts';
import '../../src/admin/server.ts';
import '../../src/broker.ts';
import '../../src/config/load.ts';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { portOf } from '../../src/embedded/port.ts';
import { type Polylog, type PolylogConfig, startPolylog } from '../../src/polylog.ts';

let directory: string;

beforeAll(async () => {
  directory = await mkdtemp(path.join(tmpdir(), 'polylog-embedded-'));
});

afterAll(() => rm(directory, { recursive: true }));

async function start(config: PolylogConfig = {}): Promise<Polylog> {
  const polylog = await startPolylog({
    config: { ...config, server: { data_dir: 'data' } },
    workingDirectory: directory,
  });
  onTestFinished(() => polylog.close());
  return polylog;
}

it('opens no port by default and provides MQTT messaging without a listener', async () => {
  const polylog = await start({ mapping: [{ match: 'a/#', topic: 'letters' }] });
  expect([polylog.listeners(), polylog.ready()]).toEqual([[], []]);
  const principal = { name: 'ANONYMOUS', listener: 'own', remoteAddress: '' };
  const message = {
    topic: 'a/b',
    payload: Buffer.from('x'),
    qos: 1,
    retain: true,
    userProperties: [],
  } as const;
  const published = await portOf(polylog).messaging.publisher.publish(principal, message);
  expect(published).toEqual({ topic: 'letters', partition: 0, offset: 0 });
  const { items } = await portOf(polylog).messaging.retained.find({ filter: '#', limit: 10, bytesMax: 1000 });
  expect(items).toMatchObject([{ topic: 'a/b', clientId: '$admin' }]);
});

it('reports listener addresses', async () => {
  const bind = '127.0.0.1:0';
  const polylog = await start({
    listener: [
      { name: 'k', protocol: 'kafka', bind },
      { name: 'h', protocol: 'http', bind },
    ],
  });
  expect(polylog.address('k')).toMatch(/^127\.0\.0\.1:[1-9]\d*$/);
  expect((await fetch(`http://${polylog.address('h')}/health/ready`)).status).toBe(200);
  expect(() => polylog.address('none')).toThrow('listener "none" does not exist');
});

it('shows its options in the admin API and rejects a reload', async () => {
  const polylog = await start({ listener: [{ name: 'h', protocol: 'http', bind: '127.0.0.1:0' }] });
  const request = async (path: string, method = 'GET') => {
    const response = await fetch(`http://${polylog.address('h')}/api/v1/${path}`, { method });
    const body = (await response.json()) as { readonly values?: unknown };
    return { status: response.status, body };
  };
  const shown = await request('config');
  expect(shown).toMatchObject({ status: 200, body: { file: 'options' } });
  expect(shown.body.values).toContainEqual({
    key: 'listener.h.bind',
    value: '127.0.0.1:0',
    source: 'options',
    restart: true,
  });
  expect(await request('config:reload', 'POST')).toMatchObject({
    status: 409,
    body: { error: { code: 'conflict' } },
  });
  expect(await request('loggers')).toMatchObject({ status: 404, body: { error: { code: 'not_found' } } });
});

it('reports all configuration errors together', async () => {
  const config = { topics: { partitons: 3 }, storage: { flush_messages: -1 } } as unknown as PolylogConfig;
  await expect(startPolylog({ config, workingDirectory: directory })).rejects.toMatchObject({
    code: 'config',
    message: expect.stringMatching(
      /topics\.partitons: .*\n?[\s\S]*storage\.flush_messages: |storage\.flush_messages: [\s\S]*topics\.partitons: /,
    ),
    issues: [{}, {}],
  });
});

it('rejects a second hub on the same data directory', async () => {
  await start();
  await expect(start()).rejects.toMatchObject({ name: 'StorageError' });
});
