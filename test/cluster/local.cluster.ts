// `npm run cluster`.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { Child } from '../helpers/child.ts';

const launch = (environment = {}) =>
  new Child(process.execPath, [join(import.meta.dirname, 'local.ts')], {
    environment,
    timeoutMs: 120_000,
  });

test('starts three nodes, prints their addresses and stops them on Ctrl-C', async () => {
  const child = launch();
  onTestFinished(() => child.kill('SIGINT'));
  const [, directory] = await child.waitFor(/logs: (.+)\n/, 90_000);
  const nodes = [...child.output.matchAll(/(http:\S+) +pid (\d+)/g)];
  const responses = await Promise.all(nodes.map(([, url]) => fetch(`${url}api/v1/cluster`)));
  expect(await Promise.all(responses.map((response) => response.json()))).toMatchObject([
    { nodeId: 1 },
    { nodeId: 2 },
    { nodeId: 3 },
  ]);
  child.kill('SIGINT');
  expect((await child.finished).code).toBe(0);
  for (const [, , pid] of nodes) expect(() => process.kill(Number(pid), 0)).toThrow('ESRCH');
  expect(existsSync(directory!)).toBe(false);
});

test('says how to install etcd if it is missing', async () => {
  const { code, stderr } = await launch({ PATH: import.meta.dirname }).finished;
  expect([code, `${stderr}`]).toEqual([1, expect.stringContaining('apt-get install etcd-server')]);
});
