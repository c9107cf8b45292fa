// The hub with all and with none of Node's private fields. The long test removes one at a time.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createServer } from 'node:tls';
import { describe, expect, onTestFinished, test } from 'vitest';
import { ROTATION_MS, TicketKeys, useTicketKeys } from '../../protocols/net/resumption/ticket-keys.ts';
import { NODE_INTERNALS, reportMissing } from '../../storage/base/node-internals.ts';
import { serveWithout } from './node-internals.ts';

const FIELDS = Object.keys(NODE_INTERNALS);

describe.runIf(process.platform === 'linux')('private fields (Linux only)', { timeout: 120_000 }, () => {
  test('this version of Node has all of them', async () => {
    expect(await serveWithout([])).toEqual([]);
  });

  test('I/O threads serve a TLS device without any, and each is logged once', async () => {
    const logged = await serveWithout(FIELDS, 2);
    expect(logged).toEqual([...new Set(logged)]);
    expect(logged).toEqual(expect.arrayContaining(['Socket._handle.fd', 'Socket._readableState']));
  });
});

test('without the callback for ticket keys, the key is still rotated and replaced', () => {
  onTestFinished(reportMissing(() => undefined));
  const server = createServer();
  server._sharedCreds.context.enableTicketKeyCallback = undefined;
  const keys = new TicketKeys(0);
  const refresh = useTicketKeys(server, keys.memory)!;
  const changes = [
    () => undefined,
    () => undefined,
    () => keys.rotateIfDue(ROTATION_MS),
    () => keys.replaceAll(),
  ];
  const used = changes.map((change) => {
    change();
    refresh();
    return server.getTicketKeys().toString('hex');
  });
  expect(used.map((key) => used.indexOf(key))).toEqual([0, 0, 2, 3]);
});

test("the contributors' table lists every field", () => {
  const page = readFileSync(join(import.meta.dirname, '../../docs/internals/node-internals.md'), 'utf8');
  expect(FIELDS.filter((field) => !page.includes(`| \`${field}\``))).toEqual([]);
});
