// Uses a fake systemd-notify that records its arguments.
import { chmodSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { afterEach, expect, it, vi } from 'vitest';
import { createSystemdNotifier, watchdogIntervalMs } from '../../../../src/cli/server/systemd.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';

const directory = temporaryDirectory();
const callsFile = path.join(directory.path, 'calls');
const program = path.join(directory.path, 'systemd-notify');
writeFileSync(program, `#!/bin/sh\necho "$@" >> ${callsFile}\necho $PPID >> ${callsFile}.parents\n`);
chmodSync(program, 0o755);
vi.stubEnv('PATH', `${directory.path}:${process.env['PATH']}`);
afterEach(() => writeFileSync(callsFile, ''));

const lines = (): string[] =>
  existsSync(callsFile) ? readFileSync(callsFile, 'utf8').trim().split('\n') : [];

it('sends READY, WATCHDOG and STOPPING', async () => {
  const systemd = createSystemdNotifier(
    { NOTIFY_SOCKET: '/run/x', WATCHDOG_USEC: '40000' },
    { warn: () => undefined },
  );
  systemd.ready();
  for (const line of ['READY=1 STATUS=serving', 'WATCHDOG=1'])
    await vi.waitFor(() => expect(lines()).toContain(line), { timeout: 10_000 });
  systemd.stopping();
  await vi.waitFor(() => expect(lines()).toContain('STOPPING=1 STATUS=stopping'), { timeout: 10_000 });
  // Forking the hub for each message would block it while an NFS server is away.
  const parents = new Set(readFileSync(`${callsFile}.parents`, 'utf8').trim().split('\n'));
  expect([parents.size, parents.has(`${process.pid}`)]).toEqual([1, false]);
});

it('does nothing without NOTIFY_SOCKET', () => {
  const warn = vi.fn();
  const systemd = createSystemdNotifier({}, { warn });
  systemd.ready();
  systemd.stopping();
  expect(warn).not.toHaveBeenCalled();
});

it.each([
  [{ WATCHDOG_USEC: '30000000' }, 7_500],
  [{ WATCHDOG_USEC: '30000000', WATCHDOG_PID: String(process.pid) }, 7_500],
  [{ WATCHDOG_USEC: '30000000', WATCHDOG_PID: '1' }, undefined],
  [{}, undefined],
  [{ WATCHDOG_USEC: 'soon' }, undefined],
])('watchdog of %j: %s ms', (environment, expected) => {
  expect(watchdogIntervalMs(environment)).toBe(expected);
});
