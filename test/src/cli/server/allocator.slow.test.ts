import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { restartWithFixedMmapThreshold } from '../../../../src/cli/server/allocator.ts';
import { Child } from '../../../helpers/child.ts';
import { hubConfigText, OWN_PROGRAM } from '../../../helpers/hub-process.ts';
import { temporaryDirectory } from '../../hub/hub-fixture.ts';

const FILE = join(import.meta.dirname, '../../../../config/polylog.toml');
const fakeProcess = (fields = {}) => ({
  platform: 'linux',
  env: { HOME: '/home' },
  execPath: '/bin/node',
  execArgv: ['--max-old-space-size=128'],
  argv: ['node', '/main.cjs', 'start'],
  execve: vi.fn(),
  ...fields,
});

it('keeps the arguments and the environment, and restarts once even if glibc removes the variable', () => {
  const first = fakeProcess();
  restartWithFixedMmapThreshold(FILE, first);
  const [, args, { MALLOC_MMAP_THRESHOLD_, ...env }] = first.execve.mock.calls[0];
  expect(args).toEqual(['/bin/node', '--max-old-space-size=128', '/main.cjs', 'start']);
  expect([MALLOC_MMAP_THRESHOLD_, env.HOME]).toEqual(['131072', '/home']);
  const second = fakeProcess({ env });
  restartWithFixedMmapThreshold(FILE, second);
  expect(second.execve).not.toHaveBeenCalled();
});

it.each([
  ['its own threshold', FILE, { env: { MALLOC_MMAP_THRESHOLD_: '4096' } }],
  ['an IPC channel', FILE, { send() {} }],
  ['the permission model', FILE, { permission: {} }],
  ['another platform', FILE, { platform: 'darwin' }],
  ['a configuration from a descriptor', '/dev/stdin', {}],
  ['a secret from a descriptor', FILE, { env: { POLYLOG_CLUSTER_SECRET_FILE: '/dev/fd/63' } }],
  ['a secret from a device', FILE, { env: { POLYLOG_CLUSTER_SECRET_FILE: '/dev/null' } }],
  ['an option that names a descriptor', FILE, { execArgv: ['--env-file=/proc/self/fd/11'] }],
  ['a configuration that names a descriptor, as this file does', import.meta.filename, {}],
  ['a configuration from a device', '/dev/null', {}],
])('leaves a process with %s alone', (_, file, fields) => {
  const self = fakeProcess(fields);
  restartWithFixedMmapThreshold(file, self);
  expect(self.execve).not.toHaveBeenCalled();
});

it.runIf(process.platform === 'linux').each([
  ['--env-file=PIPE', 0],
  ['--env-file PIPE', 0],
  ['--env-file=FILE --env-file-if-exists=PIPE', 0],
  ['--env-file FILE', 1],
  ['--env-file-if-exists=PIPE.missing', 1],
])('does not read a named pipe twice: %s restarts %i times', (options, count) => {
  const pipe = join(temporaryDirectory(), 'secrets');
  execFileSync('mkfifo', [pipe]);
  const execArgv = options.split(' ').map((option) => option.replace('FILE', FILE).replace('PIPE', pipe));
  const self = fakeProcess({ execArgv });
  restartWithFixedMmapThreshold(FILE, self);
  expect(self.execve).toHaveBeenCalledTimes(count);
});

it.runIf(process.platform === 'linux').each([
  ['256MiB', 'execve' in process],
  ['1GiB', false],
])('starts and stops under the same process ID with %s', { timeout: 60_000 }, async (limit, isRestarted) => {
  const directory = temporaryDirectory();
  const file = join(directory, 'polylog.toml');
  writeFileSync(file, hubConfigText(join(directory, 'data'), ''));
  const args = [OWN_PROGRAM, 'start', '--config', file, '--set', `server.memory_limit=${limit}`];
  const hub = new Child(process.execPath, args, { timeoutMs: 60_000 });
  onTestFinished(() => void hub.kill('SIGKILL'));
  await hub.waitFor(/"event":"ready"/);
  expect(readFileSync(`/proc/${hub.pid}/environ`, 'latin1').includes('MALLOC_MMAP_THRESHOLD_')).toBe(
    isRestarted,
  );
  hub.kill('SIGTERM');
  expect((await hub.finished).code).toBe(0);
  expect(hub.output).not.toMatch(/Warning|config-warning/);
});

it.runIf(process.platform === 'linux')(
  'starts with a small limit from a named pipe as --env-file',
  async () => {
    const directory = temporaryDirectory();
    const [file, pipe] = [join(directory, 'polylog.toml'), join(directory, 'settings')];
    writeFileSync(file, hubConfigText(join(directory, 'data'), ''));
    execFileSync('mkfifo', [pipe]);
    const args = [`--env-file=${pipe}`, OWN_PROGRAM, 'start', '--config', file];
    const hub = new Child(process.execPath, args, { timeoutMs: 60_000 });
    onTestFinished(() => void hub.kill('SIGKILL'));
    await writeFile(pipe, 'POLYLOG__SERVER__MEMORY_LIMIT=256MiB\n');
    await hub.waitFor(/"event":"ready"/);
    expect(hub.output).not.toMatch(/Warning|config-warning/);
  },
);
