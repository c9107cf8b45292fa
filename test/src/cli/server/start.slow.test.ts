// `polylog start` as a child process.

import { once } from 'node:events';
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterEach, beforeEach, describe, expect, inject, it, vi } from 'vitest';
import { automaticIoThreads } from '../../../../src/config/io-threads.ts';
import { availableMemory } from '../../../../src/config/memory.ts';
import { packageVersion } from '../../../../src/package-files.ts';
import { createCertificates } from '../../../helpers/certificates.ts';
import { Child } from '../../../helpers/child.ts';
import { startArguments } from '../../../helpers/hub-process.ts';

// Process startup can be slow on a busy machine.
vi.setConfig({ testTimeout: 60_000 });

const REPOSITORY = path.join(import.meta.dirname, '../../../..');
const PROGRAM = path.join(REPOSITORY, 'dist/command/main.cjs');
const EPHEMERAL = path.join(REPOSITORY, 'config/examples/ephemeral.toml');

let directory: string;
let data: string;
let children: Child[];

beforeEach(async () => {
  expect(inject('buildError')).toBe('');
  directory = await mkdtemp(path.join(tmpdir(), 'polylog-start-'));
  data = path.join(directory, 'data');
  children = [];
});

afterEach(async () => {
  for (const child of children) if (!child.ended) child.kill('SIGKILL');
  await Promise.all(children.map(({ finished }) => finished));
  await rm(directory, { recursive: true });
});

function start(...argv: string[]): Child {
  return run([], argv);
}

function run(nodeArgv: readonly string[], argv: readonly string[]): Child {
  const child = new Child(process.execPath, [...nodeArgv, ...startArguments(PROGRAM, EPHEMERAL), ...argv], {
    workingDirectory: directory,
    environment: { POLYLOG_DATA: data },
  });
  children.push(child);
  return child;
}

/** Waits for the banner and returns the admin URL from it. */
async function ready(child: Child): Promise<string> {
  const [, url] = await child.waitFor(/Dashboard: (http:\/\/[^/]+)[\s\S]*Press Ctrl-C to stop/);
  return url!;
}

async function json(url: string): Promise<unknown> {
  return (await fetch(url)).json();
}

/** Expects exit code 1 and empty stdout, and returns stderr. */
async function failure(child: Child): Promise<string> {
  const { code, stdout, stderr } = await child.finished;
  expect([code, stdout.toString()]).toEqual([1, '']);
  return stderr.toString();
}

/** Opens an idle connection to each listener. */
function silentConnections(listeners: readonly { readonly port: number }[]): Promise<Socket[]> {
  return Promise.all(
    listeners.map(async ({ port }) => {
      const socket = connect(port, '127.0.0.1').on('error', () => {});
      await once(socket, 'connect');
      return socket;
    }),
  );
}

describe('a hub', () => {
  it('prints the banner, serves requests, stops on SIGTERM with open connections, and restarts', async () => {
    const first = start();
    const url = await ready(first);
    expect(first.output).toMatch(new RegExp(`^Polylog ${packageVersion()} is ready after \\d+ ms\\.$`, 'm'));
    for (const line of [
      /^ {2}kafka +127\.0\.0\.1:\d+ +Kafka clients$/m,
      /^ {2}mqtt +127\.0\.0\.1:\d+ +MQTT 3\.1, 3\.1\.1 and 5 clients$/m,
      /^ {2}admin +127\.0\.0\.1:\d+ +admin HTTP$/m,
      /^ {2}echo 'hello from Kafka' \| kcat -P -b 127\.0\.0\.1:[1-9]\d* -t hello$/m,
      /^ {2}mosquitto_sub -h 127\.0\.0\.1 -p [1-9]\d* -t '#' -v$/m,
    ]) {
      expect(first.output).toMatch(line);
    }
    expect(first.output).toContain(`Data directory: ${data}; recovery took `);
    expect(await json(`${url}/health/ready`)).toEqual({ ready: true });
    const before = (await json(`${url}/api/v1/info`)) as { clusterId: string };
    const { items } = (await json(`${url}/api/v1/listeners`)) as { items: { host: string; port: number }[] };
    expect(items).toHaveLength(3);
    for (const { host, port } of items) expect(first.output).toContain(`${host}:${port}`);
    const silent = await silentConnections(items);
    first.kill('SIGTERM');
    expect((await first.finished).code).toBe(0);
    for (const socket of silent) socket.destroy();

    const second = start();
    const after = (await json(`${await ready(second)}/api/v1/info`)) as { clusterId: string };
    expect(after.clusterId).toBe(before.clusterId);
    expect(second.output).toContain('nothing to replay');
    second.kill('SIGINT');
    expect((await second.finished).code).toBe(0);
  });

  it.each([
    { setting: 'unset', hasTls: true },
    { setting: 'unset', hasTls: false },
    { setting: '1', hasTls: false },
  ])(
    'selects I/O threads on three cores, with io_threads $setting and TLS $hasTls',
    async ({ setting, hasTls }) => {
      const preload = path.join(directory, 'cores.cjs');
      await writeFile(preload, "require('node:os').availableParallelism = () => 3;");
      const config = path.join(directory, 'polylog.toml');
      const tls = hasTls ? (await createCertificates(directory)).toml : '';
      const listener = `[[listener]]\nname = "devices"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n${tls}`;
      await writeFile(config, `${await readFile(EPHEMERAL, 'utf8')}\n${listener}`);
      const overrides = setting === 'unset' ? [] : ['--set', `server.io_threads=${setting}`];
      const child = new Child(
        process.execPath,
        ['--require', preload, PROGRAM, 'start', '--config', config, ...overrides],
        { environment: { POLYLOG_DATA: data } },
      );
      children.push(child);
      const metrics = await (await fetch(`${await ready(child)}/metrics`)).text();
      const automatic = hasTls ? automaticIoThreads(availableMemory().totalBytes, 3) : 0;
      const expected = setting === 'unset' ? automatic : setting;
      expect(metrics).toContain(`\npolylog_io_threads ${expected}\n`);
      child.kill('SIGTERM');
      expect((await child.finished).code).toBe(0);
    },
  );

  it('logs only JSON if configured, reloads on SIGHUP, and locks its data directory', async () => {
    const child = start('--set', 'log.format=json');
    await child.waitFor(/"event":"ready"/);
    child.kill('SIGHUP');
    await child.waitFor(/"applied":\[\],"needsRestart":\[\],"unchanged":\d+,"event":"config-reloaded"/);
    expect(await failure(start('--set', 'log.level=error'))).toMatch(
      /^polylog: cannot start: another process has the data directory open \(.*\)\n$/,
    );
    child.kill('SIGTERM');
    const { code, stdout, stderr } = await child.finished;
    expect([code, stdout.toString()]).toEqual([0, '']);
    const events = stderr
      .toString()
      .trimEnd()
      .split('\n')
      .map((line): { event: string; listeners?: { name: string }[] } => JSON.parse(line));
    const { listeners } = events.find(({ event }) => event === 'ready')!;
    expect(listeners?.map(({ name }) => name)).toEqual(['kafka', 'mqtt', 'admin']);
    expect(events.map(({ event }) => event).slice(-2)).toEqual(['stopping', 'stopped']);
  });
});

describe('an uncaught error', () => {
  it('is logged as fatal with its stack, and ends the process with exit 1', async () => {
    const preload = `process.on('SIGUSR2', () => Promise.reject(new Error('boom')))`;
    const child = run(['--import', `data:text/javascript,${preload}`], ['--set', 'log.format=json']);
    await child.waitFor(/"event":"ready"/);
    child.kill('SIGUSR2');
    const { code, stderr } = await child.finished;
    expect(code).toBe(1);
    const last: unknown = JSON.parse(stderr.toString().trimEnd().split('\n').at(-1)!);
    expect(last).toMatchObject({
      level: 'fatal',
      event: 'crashed',
      origin: 'unhandledRejection',
      error: { message: 'boom', stack: expect.stringContaining('at ') },
    });
  });
});

describe('exits 1 with a one-line message for', () => {
  it.each(['kafka', 'admin'])('a port in use (%s)', async (listener) => {
    const rival = createServer().listen(0, '127.0.0.1');
    await new Promise((resolve) => rival.once('listening', resolve));
    const address = rival.address();
    const port = typeof address === 'object' ? address?.port : undefined;
    const output = await failure(
      start('--set', `listener.${listener}.bind=127.0.0.1:${port}`, '--set', 'log.level=error'),
    );
    rival.close();
    expect(output).toBe(
      `polylog: cannot start: listener "${listener}" cannot listen on 127.0.0.1:${port}: address already in use (stop the other program or choose another port)\n`,
    );
  });

  it('a data directory that is a file', async () => {
    await writeFile(data, '');
    expect(await failure(start())).toBe(`${EPHEMERAL}:6: server.data_dir: ${data} is not a directory\n`);
  });

  it('a data directory that cannot be written', async () => {
    // Not even root can create a directory here.
    const output = await failure(start('--set', 'server.data_dir=/proc/polylog'));
    expect(output).toMatch(/^(?:polylog: cannot start|--set server\.data_dir): .*\/proc\/polylog.*\n$/);
  });

  it('an invalid node.json', async () => {
    await mkdir(data);
    await writeFile(path.join(data, 'node.json'), 'not ours');
    const output = await failure(start('--set', 'log.level=error'));
    expect(output).toMatch(/^polylog: cannot start: .*node\.json.*\n$/);
    expect(await readdir(data)).toContain('node.json');
  });

  it('an unknown key', async () => {
    const child = new Child(process.execPath, [PROGRAM, 'start', '--config', EPHEMERAL], {
      environment: { POLYLOG_DATA: data, POLYLOG__MQTT__KEEPALIVE: '5s' },
    });
    children.push(child);
    expect(await failure(child)).toMatch(/^POLYLOG__MQTT__KEEPALIVE: unknown key \(.+\)\n$/);
  });
});
