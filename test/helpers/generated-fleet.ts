// Runs the files of `polylog init --fleet` in the test process, with a clock that can skip.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { captureCommand } from '../src/cli/run-command.ts';
import { SkippingClock } from './clocks.ts';
import { temporaryDirectory } from './hub-process.ts';
import { startSecureHub } from './secure-hub.ts';

export type GeneratedFleet = Awaited<ReturnType<typeof startGeneratedFleet>>;

/** @param edit changes the text of polylog.toml, and may write other files to the directory */
export async function startGeneratedFleet(
  edit: (text: string, directory: string) => string | Promise<string> = (text) => text,
  initCommand = 'init --fleet',
) {
  const { path: directory, remove } = temporaryDirectory();
  const read = (name: string) => readFileSync(join(directory, name), 'utf8');
  await captureCommand(initCommand, '', { workingDirectory: directory, environment: {} });
  const text = await edit(read('polylog.toml').replace(/127\.0\.0\.1:\d+/g, '127.0.0.1:0'), directory);
  const clock = new SkippingClock();
  const running = await startSecureHub(text, { directory, clock });
  const admin = `127.0.0.1:${running.port('local')}`;
  const password = read('admin.password').trim();
  const environment = { POLYLOG_ADMIN: admin, POLYLOG_USER: 'admin', POLYLOG_PASSWORD: password };
  const polylog = (command: string) =>
    captureCommand(command, '', { workingDirectory: directory, environment });
  const get = (path: string) =>
    fetch(`http://${admin}${path}`, { headers: { authorization: `Basic ${btoa(`admin:${password}`)}` } });
  return {
    ...running,
    directory,
    text,
    clock,
    read,
    polylog,
    metrics: async () => (await get('/metrics')).text(),

    /** Returns the problems whose kind matches, as `kind: message`. */
    async problems(kinds: RegExp): Promise<string[]> {
      const { items } = await (await get('/api/v1/problems')).json();
      return items.filter(({ kind }) => kinds.test(kind)).map(({ kind, message }) => `${kind}: ${message}`);
    },

    /** Returns the device's fields of a CONNECT packet. */
    async addDevice(name: string) {
      await polylog(`devices add ${name} --out ${name}.json`);
      const [{ password }] = JSON.parse(read(`${name}.json`));
      return { clientId: name, username: name, password: Buffer.from(password) };
    },

    async stop(): Promise<void> {
      await running.stop();
      remove();
    },
  };
}
