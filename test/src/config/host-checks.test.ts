// Warnings about ports, the data directory, disk space and advertised hosts.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { checkMachine } from '../../../src/config/host-checks.ts';
import { listeningPorts, lockHolder } from '../../../src/config/processes.ts';
import { formatIssue } from '../../../src/config/sources.ts';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '../../../src/hub/clock.ts';
import { openLogStore } from '../../../storage/index.ts';
import { TestLog } from '../hub/test-log.ts';
import { LISTENER, validConfig } from './fixtures.ts';

function temporaryDirectory(): string {
  const directory = mkdtempSync(path.join(tmpdir(), 'polylog-machine-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return directory;
}

/** A port of 127.0.0.1 on which this process listens. */
async function occupyPort(): Promise<number> {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void server.close());
  const address = server.address();
  if (typeof address !== 'object' || address === null) throw new Error('the server has no address');
  return address.port;
}

async function warnings(directory: string, text: string): Promise<string[]> {
  const config = validConfig(`[server]\ndata_dir = "${directory}"\n${text}`);
  return (await checkMachine(config)).map(formatIssue);
}

const listener = (bind: string, more = '') => `${LISTENER.replace('127.0.0.1:9092', bind)}${more}\n`;

it('reports nothing on a healthy host', async () => {
  expect(await warnings(path.join(temporaryDirectory(), 'new'), listener('127.0.0.1:0'))).toEqual([]);
});

it('warns about a port in use', async () => {
  const port = await occupyPort();
  expect(await warnings(temporaryDirectory(), listener(`127.0.0.1:${port}`))).toEqual([
    `polylog.toml:6: listener.kafka.bind: 127.0.0.1:${port}: address already in use`,
  ]);
});

it('warns about a non-local bind address', async () => {
  const [warning] = await warnings(temporaryDirectory(), listener('192.0.2.1:9092', 'anonymous = true'));
  expect(warning).toContain('192.0.2.1:9092: address not available on this machine');
});

it.skipIf(process.platform !== 'linux')(
  'warns once about a running hub, not per port (Linux only)',
  async () => {
    const directory = temporaryDirectory();
    const store = await openLogStore({
      directory,
      nodeId: 1,
      clock: SYSTEM_CLOCK,
      random: SYSTEM_RANDOM,
      log: new TestLog(),
    });
    const port = await occupyPort();
    expect(await lockHolder(path.join(directory, 'index', 'LOCK'))).toBe(process.pid);
    expect(await listeningPorts(process.pid)).toContain(port);
    expect(await warnings(directory, listener(`127.0.0.1:${port}`))).toEqual([
      `polylog.toml:2: server.data_dir: ${directory} is in use by a running hub (process ${process.pid}) (reload it to apply changes, or stop it before starting another)`,
    ]);
    await store.close();
    expect(await warnings(directory, listener('127.0.0.1:0'))).toEqual([]);
  },
);

it("warns about another node's data", async () => {
  const directory = temporaryDirectory();
  mkdirSync(path.join(directory, 'index'));
  writeFileSync(path.join(directory, 'node.json'), '{"nodeId": 7}');
  expect(await warnings(directory, `node_id = 3\n${listener('127.0.0.1:0')}`)).toEqual([
    `polylog.toml:3: server.node_id: the data in ${directory} belongs to node 7 (set node_id to 7, or choose another data_dir)`,
  ]);
});

it('warns when free space is below the reserve', async () => {
  const text = `${listener('127.0.0.1:0')}[storage]\ndisk_reserve_size = "64TiB"\n`;
  const [warning] = await warnings(path.join(temporaryDirectory(), 'a', 'b'), text);
  expect(warning).toMatch(
    /^polylog.toml:9: storage.disk_reserve_size: free disk space \(\d+MiB\) is below the reserve \(64TiB\)/,
  );
});

it.each([
  ['127.0.0.1:0', 'no-such-host.invalid:9092', /cannot resolve no-such-host.invalid \(E\w+\)/],
  ['0.0.0.0:0', 'localhost:9092', /is a loopback address, which remote clients cannot reach/],
])('warns when a listener on %s advertises %s', async (bind, advertised, message) => {
  const text = listener(bind, `anonymous = true\nadvertised = "${advertised}"`);
  expect(await warnings(temporaryDirectory(), text)).toEqual([expect.stringMatching(message)]);
});

it('finds nothing for a missing process or file', async () => {
  expect(await listeningPorts(2 ** 30)).toEqual(new Set());
  expect(await lockHolder('/nowhere')).toBeUndefined();
});
