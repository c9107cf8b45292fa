import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { allocatorVariables, restartWith } from '../../../../src/cli/server/allocator.ts';
import { createCertificates } from '../../../helpers/certificates.ts';
import { Child } from '../../../helpers/child.ts';
import { hubConfigText, OWN_PROGRAM } from '../../../helpers/hub-process.ts';
import { temporaryDirectory } from '../../hub/hub-fixture.ts';

const FILE = join(import.meta.dirname, '../../../../config/polylog.toml');
const VARIABLES = { MALLOC_MMAP_THRESHOLD_: '131072', MALLOC_ARENA_MAX: '1' };
const fakeProcess = (fields = {}) => ({
  platform: 'linux',
  env: { HOME: '/home' },
  execPath: process.execPath,
  execArgv: ['--max-old-space-size=128'],
  argv: ['node', '/main.cjs', 'start'],
  execve: vi.fn(),
  ...fields,
});

it('keeps the arguments and the environment, and restarts once even if glibc removes the variable', async () => {
  const first = fakeProcess();
  await restartWith(VARIABLES, FILE, first, 4);
  const [, args, { MALLOC_MMAP_THRESHOLD_, ...env }] = first.execve.mock.calls[0];
  expect(args).toEqual([process.execPath, '--max-old-space-size=128', '/main.cjs', 'start']);
  expect([MALLOC_MMAP_THRESHOLD_, env.HOME]).toEqual(['131072', '/home']);
  const second = fakeProcess({ env });
  await restartWith(VARIABLES, FILE, second);
  expect(second.execve).not.toHaveBeenCalled();
});

it.each([
  ['a secured fleet on two cores', VARIABLES, 2, {}, ['--v8-pool-size=2']],
  ['one core', VARIABLES, 1, {}, ['--v8-pool-size=1']],
  ['a small hub without TLS', { MALLOC_MMAP_THRESHOLD_: '131072' }, 2, {}, []],
  ['an explicit size', VARIABLES, 2, { env: { NODE_OPTIONS: '--v8-pool-size=3' } }, []],
])("sizes V8's thread pool for %s", async (_, variables, cores, fields, options) => {
  const self = fakeProcess({ execArgv: [], ...fields });
  await restartWith(variables, FILE, self, cores);
  expect(self.execve.mock.calls[0][1]).toEqual([process.execPath, ...options, '/main.cjs', 'start']);
});

it('keeps an explicit number of arenas, and restarts only for a missing variable', async () => {
  const self = fakeProcess({ env: { MALLOC_ARENA_MAX: '8' } });
  await restartWith({}, FILE, self);
  await restartWith({ MALLOC_ARENA_MAX: '1' }, FILE, self);
  expect(self.execve).not.toHaveBeenCalled();
  await restartWith(VARIABLES, FILE, self);
  expect(self.execve.mock.calls[0][2]).toMatchObject({ ...VARIABLES, MALLOC_ARENA_MAX: '8' });
});

it.each([
  ['mqtt', {}, 0, '1'],
  ['mqtt', {}, 1, '1'],
  ['mqtt', {}, 'auto', '1'],
  ['mqtt', {}, 2, undefined],
  ['mqtt', undefined, 0, undefined],
  ['kafka', {}, 0, undefined],
])('limits the arenas of %s with TLS %j and %s I/O threads to %s', (protocol, tls, ioThreads, arenaCount) => {
  const variables = allocatorVariables({ listeners: [{ protocol, tls }], ioThreads }, 512 * 1024 ** 2, false);
  expect(variables).toEqual({ MALLOC_ARENA_MAX: arenaCount });
});

it.each([
  ['its own threshold', FILE, { env: { MALLOC_MMAP_THRESHOLD_: '4096' } }],
  ['a debugger', FILE, { execArgv: ['--inspect-brk=0'] }],
  ['a debugger in NODE_OPTIONS', FILE, { env: { NODE_OPTIONS: '--inspect' } }],
  ['an IPC channel', FILE, { send() {} }],
  ['the permission model', FILE, { permission: {} }],
  ['another program as its path, such as a dynamic loader', FILE, { execPath: '/bin/sh' }],
  ['a program that it may not execute', FILE, { execPath: FILE }],
  ['another platform', FILE, { platform: 'darwin' }],
  ['a configuration from a descriptor', '/dev/stdin', {}],
  ['a secret from a descriptor', FILE, { env: { POLYLOG_CLUSTER_SECRET_FILE: '/dev/fd/63' } }],
  ['a secret from a device', FILE, { env: { POLYLOG_CLUSTER_SECRET_FILE: '/dev/null' } }],
  ['an option that names a descriptor', FILE, { execArgv: ['--env-file=/proc/self/fd/11'] }],
  ['a configuration that names a descriptor, as this file does', import.meta.filename, {}],
  ['a configuration from a device', '/dev/null', {}],
])('leaves a process with %s alone', async (_, file, fields) => {
  const self = fakeProcess(fields);
  await restartWith(VARIABLES, file, self);
  expect(self.execve).not.toHaveBeenCalled();
});

it.each([
  ['KEY', 0],
  ['UNUSED', 1],
])(
  'looks for a descriptor in the variables that the file references: %s restarts %i times',
  async (name, count) => {
    const file = join(temporaryDirectory(), 'polylog.toml');
    writeFileSync(file, `[[listener]]\ntls.key = "\${KEY:hub.key}"`);
    const self = fakeProcess({ env: { [name]: '/dev/fd/7' } });
    await restartWith(VARIABLES, file, self);
    expect(self.execve).toHaveBeenCalledTimes(count);
  },
);

it.runIf(process.platform === 'linux').each([
  ['--env-file=PIPE', 0],
  ['--env-file PIPE', 0],
  ['--env-file=FILE --env-file-if-exists=PIPE', 0],
  ['--env-file FILE', 1],
  ['--env-file-if-exists=PIPE.missing', 1],
])('does not read a named pipe twice: %s restarts %i times', async (options, count) => {
  const pipe = join(temporaryDirectory(), 'secrets');
  execFileSync('mkfifo', [pipe]);
  const execArgv = options.split(' ').map((option) => option.replace('FILE', FILE).replace('PIPE', pipe));
  const self = fakeProcess({ execArgv });
  await restartWith(VARIABLES, FILE, self);
  expect(self.execve).toHaveBeenCalledTimes(count);
});

it.runIf(process.platform === 'linux').each([
  ['256MiB', true],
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

it.runIf(process.platform === 'linux')('starts a secured fleet with a single arena', async () => {
  const directory = temporaryDirectory();
  await createCertificates(directory);
  const file = join(directory, 'polylog.toml');
  const tls = `tls = { cert = "${directory}/hub.pem", key = "${directory}/hub.key" }`;
  const listener = `[[listener]]\nname = "mqtts"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n${tls}`;
  writeFileSync(file, `${hubConfigText(join(directory, 'data'), '')}\n${listener}\n`);
  const args = [OWN_PROGRAM, 'start', '--config', file, '--set', 'server.memory_limit=512MiB'];
  const hub = new Child(process.execPath, args, { timeoutMs: 60_000 });
  onTestFinished(() => void hub.kill('SIGKILL'));
  await hub.waitFor(/"event":"ready"/);
  expect(readFileSync(`/proc/${hub.pid}/environ`, 'latin1').match(/MALLOC_[^\0]*/g)).toEqual(
    'execve' in process ? ['MALLOC_ARENA_MAX=1'] : null,
  );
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

it.runIf(process.platform === 'linux').each([
  ['appends to', 'process.argv.push(...args)'],
  ['replaces', 'process.argv = [process.execPath, program, ...args]'],
])('leaves a launcher script running that %s the arguments', async (_, setArguments) => {
  const directory = temporaryDirectory();
  const [file, launcher] = [join(directory, 'polylog.toml'), join(directory, 'launcher.cjs')];
  writeFileSync(file, hubConfigText(join(directory, 'data'), ''));
  const args = ['start', '--config', file, '--set', 'server.memory_limit=256MiB'];
  writeFileSync(
    launcher,
    `const [program, ...args] = ${JSON.stringify([OWN_PROGRAM, ...args])};
    ${setArguments};
    process.on('exit', () => console.log('the launcher has ended'));
    require(program);`,
  );
  const hub = new Child(process.execPath, [launcher], { timeoutMs: 60_000 });
  onTestFinished(() => void hub.kill('SIGKILL'));
  await hub.waitFor(/"event":"ready"/);
  hub.kill('SIGTERM');
  expect((await hub.finished).code).toBe(0);
  expect(hub.output).toContain('the launcher has ended');
});

const AS_PROCESS_1 = ['--pid', '--fork', '--kill-child'];

it.runIf(spawnSync('unshare', [...AS_PROCESS_1, 'true']).status === 0).each([
  ['while it loads', 'node:tty', '1GiB'],
  ['just before its restart', 'node:child_process', '256MiB'],
])('stops as process 1 at a SIGTERM %s (needs a PID namespace)', async (_, module, limit) => {
  const directory = temporaryDirectory();
  const [file, preload] = [join(directory, 'polylog.toml'), join(directory, 'signal.cjs')];
  writeFileSync(file, hubConfigText(join(directory, 'data'), ''));
  writeFileSync(
    preload,
    `const Module = require('node:module');
    const load = Module._load;
    Module._load = (name, ...rest) => {
      if (name === '${module}' && !process.env._POLYLOG_RESTARTED) process.kill(1, 'SIGTERM');
      return load(name, ...rest);
    };`,
  );
  const args = [OWN_PROGRAM, 'start', '--config', file, '--set', `server.memory_limit=${limit}`];
  const hub = new Child('unshare', [...AS_PROCESS_1, process.execPath, '--require', preload, ...args]);
  onTestFinished(() => void hub.kill('SIGKILL'));
  expect((await hub.finished).code).toBe(0);
});
