// Helper processes on a machine with a network mount, where a spawn can block its thread.
import childProcess from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import type { Worker } from 'node:worker_threads';
import { beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { bindSharedQueue } from '../../../protocols/net/shared-queue.ts';
import { DirectoryTarget } from '../../../src/backup/targets/directory.ts';
import { RelayedProcess } from '../../../storage/base/relayed-process.ts';
import { startWorkerProcess } from '../../../storage/base/start-worker.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';

const ENTRY = 'src/backup/targets/directory.worker';
vi.setConfig({ testTimeout: 60_000 });

beforeEach(() => {
  const { readFileSync } = fs;
  vi.spyOn(fs, 'readFileSync').mockImplementation((path, options) =>
    path === '/proc/self/mounts' ? 'nas:/hub /mnt/hub nfs4 rw,hard 0 0\n' : readFileSync(path, options),
  );
  vi.spyOn(childProcess, 'spawn').mockImplementation(() => {
    throw new Error('a spawn on the main thread');
  });
  syncBuiltinESMExports();
  return () => {
    vi.restoreAllMocks();
    syncBuiltinESMExports();
  };
});

it('serves a backup directory without a spawn on the main thread', async () => {
  const directory = temporaryDirectory();
  onTestFinished(directory.remove);
  const target = new DirectoryTarget(directory.path, {});
  onTestFinished(() => target.close());
  await target.put('key', Buffer.from('value'));
  expect(await target.get('key')).toStrictEqual(Buffer.from('value'));
});

it("copies a listener's descriptor when it binds, instead of during a later outage", async () => {
  const handler = { onSocket: vi.fn(), onError: vi.fn() };
  const bound = await bindSharedQueue(2, { host: '127.0.0.1', port: 0, socketOptions: {} }, handler);
  await bound.close();
  expect(childProcess.spawn).toHaveBeenCalledOnce();
});

it('kills a process that is still starting', async () => {
  const child = startWorkerProcess(ENTRY, []);
  expect(child).toBeInstanceOf(RelayedProcess);
  child.kill('SIGKILL');
  expect(await once(child, 'exit')).toEqual([null, 'SIGKILL']);
});

it('delivers stderr before the end of a process', async () => {
  const child = startWorkerProcess(ENTRY, ['--no-such-flag']);
  const chunks: Buffer[] = [];
  child.stderr!.on('data', (chunk) => chunks.push(chunk));
  expect(await once(child, 'close')).toEqual([9, null]);
  expect(chunks.join('')).toContain('--no-such-flag');
});

it('limits the starts that are blocked', () => {
  const thread = new EventEmitter().setMaxListeners(0) as Worker;
  onTestFinished(() => void thread.emit('exit'));
  const start = () => new RelayedProcess(() => thread);
  expect(() => Array.from({ length: 100 }, start)).toThrow('check the network mounts');
  thread.emit('exit');
  expect(start).not.toThrow();
});
