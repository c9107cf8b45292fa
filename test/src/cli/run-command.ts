// Runs a command in this process and captures its output.
import { Readable } from 'node:stream';
import { runCommandLine } from '../../../src/cli/program.ts';
import type { CliIo } from '../../../src/cli/terminal/cli-io.ts';
import { type AdminFixture, openAdmin } from '../admin/admin-fixture.ts';

export const openHub = (): Promise<AdminFixture> =>
  openAdmin({ toml: '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n' });

export const mqttPortOf = ({ broker }: Pick<AdminFixture, 'broker'>): number =>
  broker.listeners().find(({ protocol }) => protocol === 'mqtt')!.port;

/** @param command arguments separated by single spaces */
export async function runCommand(
  hub: Pick<AdminFixture, 'broker' | 'url'>,
  command: string,
  input: string | Buffer = '',
  overrides: Partial<CliIo> = {},
) {
  const environment = { POLYLOG_ADMIN: hub.url, POLYLOG_MQTT: `mqtt://127.0.0.1:${mqttPortOf(hub)}` };
  return captureCommand(command, input, { environment, ...overrides });
}

/** Like {@link runCommand}, with an empty environment. */
export async function captureCommand(command: string, input: string | Buffer, overrides: Partial<CliIo>) {
  const chunks: Buffer[] = [];
  let err = '';
  const exitCode = await runCommandLine(command.split(' '), {
    out: (text) => chunks.push(Buffer.from(text)),
    write: async (data) => chunks.push(Buffer.from(data)) > 0,
    err: (text) => {
      err += text;
    },
    input: Readable.from([Buffer.from(input)]),
    environment: {},
    workingDirectory: '/',
    ...overrides,
  });
  const bytes = Buffer.concat(chunks);
  return { exitCode, bytes, out: bytes.toString(), err };
}
