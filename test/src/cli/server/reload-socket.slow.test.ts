// `polylog reload --socket`, which the systemd unit runs.
import { once } from 'node:events';
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { requestReload, serveReloads } from '../../../../src/cli/server/reload-socket.ts';
import { Child } from '../../../helpers/child.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';

const PROGRAM = join(import.meta.dirname, '../../../../dist/command/main.cjs');
const listener = (name: string, port: number) =>
  `[[listener]]\nname = "${name}"\nprotocol = "kafka"\nbind = "127.0.0.1:${port}"\n`;

let directory: string;
let socket: string;
beforeEach(() => {
  const { path, remove } = temporaryDirectory();
  directory = path;
  socket = join(path, 'reload');
  return remove;
});

function polylog(...argv: string[]): Child {
  const child = new Child(process.execPath, [PROGRAM, ...argv], {
    workingDirectory: directory,
    // The settings of the admin API must not matter.
    environment: { POLYLOG_RELOAD_SOCKET: socket, POLYLOG_ADMIN: 'not an address' },
  });
  onTestFinished(() => void (child.ended || child.kill('SIGKILL')));
  return child;
}

it('reports whether the running hub accepted the file, also after kill -9', async () => {
  const configure = (more: string) =>
    writeFileSync(
      join(directory, 'polylog.toml'),
      `server.data_dir = "data"\n${listener('first', 0)}${more}`,
    );
  const reload = async (more: string) => {
    configure(more);
    const { code, stdout, stderr } = await polylog('reload', '--socket', socket).finished;
    return `${code}: ${stdout}${stderr}`;
  };
  const occupied = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void occupied.close());
  await once(occupied, 'listening');
  configure('');
  const killed = polylog('start');
  await killed.waitFor(/Press Ctrl-C/);
  killed.kill('SIGKILL');
  await killed.finished;
  expect(await reload('')).toMatch(/^3: No response from a hub/);

  const hub = polylog('start');
  await hub.waitFor(/Press Ctrl-C/);
  expect(statSync(socket).mode & 0o777).toBe(0o600);
  expect(await reload('nonsense = 1')).toMatch(/^1: .*nonsense: unknown key/);
  expect(await reload(listener('second', (occupied.address() as AddressInfo).port))).toMatch(/^1: .*in use/);
  expect(await reload('[log]\nlevel = "warn"')).toMatch(/^0: applied:\s+log.level/);
  hub.kill('SIGTERM');
  expect((await hub.finished).code).toBe(0);
  expect(existsSync(socket)).toBe(false);
}, 120_000);

it("replaces neither a file nor another hub's socket, and ignores an unknown request", async () => {
  const reload = vi.fn(async () => ({ applied: [], needsRestart: [], unchanged: [] }));
  const server = await serveReloads(socket, { reload });
  onTestFinished(() => void server.close());
  const file = join(directory, 'file');
  writeFileSync(file, 'kept');
  for (const path of [socket, file])
    await expect(serveReloads(path, { reload })).rejects.toThrow('EADDRINUSE');
  expect(readFileSync(file, 'utf8')).toBe('kept');
  await once(connect(socket).end('?'), 'close');
  expect(await requestReload(socket, true)).toMatchObject({ ok: true });
  expect(reload.mock.calls).toEqual([[{ force: true }]]);
});
