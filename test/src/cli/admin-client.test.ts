import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { AdminClient } from '../../../src/cli/admin-client.ts';
import { resolveCredentials } from '../../../src/cli/credentials/options.ts';
import type { CliIo } from '../../../src/cli/terminal/cli-io.ts';
import { charactersSearched } from '../../helpers/searched-text.ts';

it('does not search a long line again for each chunk', async () => {
  // A socket read returns at most 64 KiB.
  const sent = ['first', 'é'.repeat(1024 ** 2), '', 'unterminated'];
  const body = sent.join('\n');
  const server = createServer((_request, response) => response.end(body)).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const options = { admin: `127.0.0.1:${(server.address() as AddressInfo).port}`, output: 'json' } as const;
  const io = { environment: {}, err() {} } as unknown as CliIo;
  const client = new AdminClient(options, await resolveCredentials({}, io, 'http'), io);
  const received: string[] = [];
  const searched = await charactersSearched('\n', async () => {
    for await (const line of client.lines('/')) received.push(line);
  });
  expect(received).toEqual(sent);
  expect(searched).toBeLessThan(2 * body.length);
});
