// The image's health check, with a stand-in for the `polylog` command.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { Child } from '../helpers/child.ts';
import { startHub } from '../helpers/hub.ts';
import { OWN_CHECKOUT, temporaryDirectory } from '../helpers/hub-process.ts';

it('runs the command only for TLS or after a failure', async () => {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  writeFileSync(join(path, 'polylog'), '#!/bin/sh\necho "$@"; exit 1\n', { mode: 0o755 });
  const hub = await startHub(path);
  onTestFinished(hub.stop);
  const check = async (address: string, ...flags: string[]) => {
    const environment = { POLYLOG_ADMIN: address, PATH: `${path}:${process.env['PATH']}` };
    const script = join(OWN_CHECKOUT, 'config/deploy/health-check.cjs');
    const { code, stdout } = await new Child(script, flags, { environment }).finished;
    return `${code} ${stdout}`;
  };
  expect(await check(hub.adminUrl)).toBe('0 live\n');
  expect(await check(`https://127.0.0.1:${hub.adminPort}`)).toBe('1 health --live\n');
  expect(await check(`127.0.0.1:${hub.mqttPort}`)).toBe('1 health --live\n');
  expect(await check(hub.adminUrl, '--ready')).toBe('0 ready\n');
  expect(await check(`127.0.0.1:${hub.mqttPort}`, '--ready')).toBe('1 health\n');
});
