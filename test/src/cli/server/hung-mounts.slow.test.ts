// `polylog check` and `polylog start` with directories on a mount that does not respond.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { Child } from '../../../helpers/child.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';

const PROGRAM = join(import.meta.dirname, '../../../../dist/command/main.cjs');
const CONFIG = `
server.data_dir = "hung-mount/data"
backup.url = "file:///hung-mount/backup"
cluster = { name = "test", mode = "shared-volume", shared_dir = "hung-mount/shared", etcd.endpoints = ["127.0.0.1:1"] }
volume = [{ name = "cold", path = "hung-mount/cold" }]
listener = [{ name = "peer", protocol = "peer", bind = "127.0.0.1:0", anonymous = true }]
`;
/** Ends the process at a call that would hang. */
const PRELOAD = `
const fs = require('node:fs');
for (const api of [fs, fs.promises])
  for (const [name, call] of Object.entries(api)) {
    if (!/^(access|exists|l?stat|open|read[dF]|realpath)/.test(name)) continue;
    api[name] = Object.assign((path, ...rest) => {
      if (!String(path).includes('hung-mount/')) return call(path, ...rest);
      console.error('hangs:', name, path);
      process.exit(99);
    }, call);
  }
`;

const directory = temporaryDirectory();
afterAll(directory.remove);
mkdirSync(join(directory.path, 'shared'));
writeFileSync(join(directory.path, 'polylog.toml'), CONFIG);
writeFileSync(join(directory.path, 'preload.cjs'), PRELOAD);
for (const probe of ['stat', 'df'])
  writeFileSync(join(directory.path, probe), '#!/bin/sh\nexec sleep 600\n', { mode: 0o755 });

async function run(...argv: string[]) {
  const { code, stderr } = await new Child(process.execPath, ['-r', './preload.cjs', PROGRAM, ...argv], {
    workingDirectory: directory.path,
    environment: { PATH: `${directory.path}:${process.env['PATH']}` },
  }).finished;
  return { code, stderr: `${stderr}` };
}

it.concurrent('check warns about each directory, and accesses none', async () => {
  const { code, stderr } = await run('check');
  expect(code, stderr).toBe(0);
  expect(stderr.match(/\w+(?= does not respond)/g)).toEqual(['data', 'shared', 'cold', 'backup']);
}, 60_000);

it.concurrent('start completes its checks without a shared pool volume', async () => {
  // The invalid data directory ends the command before it needs etcd.
  const settings = ['--set', 'cluster.shared_dir=shared', '--set', 'server.data_dir=polylog.toml'];
  expect(await run('start', ...settings)).toEqual({
    code: 1,
    stderr: expect.stringContaining('polylog.toml is not a directory'),
  });
}, 60_000);
