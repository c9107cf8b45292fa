import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { createServer, type RequestListener } from 'node:http';
import { syncBuiltinESMExports } from 'node:module';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import timers from 'node:timers/promises';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { importSchemas } from '../../../src/cli/admin/schema-import.ts';
import { AdminClient } from '../../../src/cli/admin-client.ts';
import { resolveCredentials } from '../../../src/cli/credentials/options.ts';
import type { CliIo } from '../../../src/cli/terminal/cli-io.ts';
import { closedAddress } from '../../helpers/ports.ts';
import { charactersSearched } from '../../helpers/searched-text.ts';
import { withDirectory } from '../../helpers/store-fixture.ts';
import { captureCommand } from './run-command.ts';

const io = { environment: {}, err() {} } as unknown as CliIo;

async function clientOf(listener: RequestListener): Promise<AdminClient> {
  const server = createServer(listener).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const options = { admin: `127.0.0.1:${(server.address() as AddressInfo).port}`, output: 'json' } as const;
  return new AdminClient(options, await resolveCredentials({}, io, 'http'), io);
}

it('does not search a long line again for each chunk', async () => {
  // A socket read returns at most 64 KiB.
  const sent = ['first', 'é'.repeat(1024 ** 2), '', 'unterminated'];
  const body = sent.join('\n');
  const client = await clientOf((_request, response) => response.end(body));
  const received: string[] = [];
  const searched = await charactersSearched('\n', async () => {
    for await (const line of client.lines('/')) received.push(line);
  });
  expect(received).toEqual(sent);
  expect(searched).toBeLessThan(2 * body.length);
});

it('sends no request whose name would address another resource', async () => {
  const paths: (string | undefined)[] = [];
  const client = await clientOf(({ url }, response) => response.end(`${paths.push(url)}`));
  for (const path of [
    '/subjects/s/versions/..',
    '/subjects/s/versions/.?permanent=true',
    '/users/../tokens/a',
  ])
    await expect(client.request('DELETE', path)).rejects.toMatchObject({ exitCode: 2 });
  await client.request('DELETE', '/topics/..a?filter=a/..');
  expect(paths).toEqual(['/topics/..a?filter=a/..']);
});

describe('a failed "devices send"', () => {
  const send = (admin: string) => captureCommand(`devices send pump-7 stop --admin ${admin}`, '', {});

  it('does not say that the command may be stored if the connection was refused', async () => {
    const { exitCode, err } = await send(await closedAddress());
    expect([exitCode, err]).toEqual([3, expect.stringContaining('ECONNREFUSED')]);
    expect(err).not.toContain('may be stored');
  });

  it('does not say so if the TLS handshake failed', async () => {
    const { baseUrl } = await clientOf((_request, response) => response.end());
    const { exitCode, err } = await send(`${baseUrl}`.replace('http:', 'https:'));
    expect(exitCode).toBe(3);
    expect(err).not.toContain('may be stored');
  });

  it('says so if the connection broke after the request', async () => {
    const { baseUrl } = await clientOf(({ socket }) => socket.destroy());
    const { exitCode, err } = await send(`${baseUrl}`);
    expect([exitCode, err]).toEqual([3, expect.stringContaining('may be stored')]);
  });
});

describe('a registry quota', () => {
  /** Refuses the first `refusals` requests. The client's waits are recorded and skipped. */
  async function overQuota(refusals: number) {
    const sleep = vi.spyOn(timers, 'setTimeout').mockResolvedValue(undefined);
    syncBuiltinESMExports();
    onTestFinished(() => {
      sleep.mockRestore();
      syncBuiltinESMExports();
    });
    const paths: (string | undefined)[] = [];
    const client = await clientOf(({ url }, response) => {
      if (paths.push(url) > refusals) response.end('[]');
      else response.writeHead(429, { 'retry-after': 7 }).end('{"error_code":42901}');
    });
    return { client, paths, sleep };
  }

  it('is retried after the requested delay', async () => {
    const { client, sleep } = await overQuota(10);
    expect(await client.request('GET', '/subjects')).toEqual([]);
    expect(sleep).toHaveBeenCalledWith(7000);
  });

  it('fails the request after 10 retries', async () => {
    const { client, paths } = await overQuota(11);
    await expect(client.request('GET', '/subjects')).rejects.toMatchObject({
      exitCode: 1,
      message: expect.stringContaining(
        `GET ${client.baseUrl}subjects still exceeds a quota after 10 retries`,
      ),
    });
    expect(paths).toHaveLength(11);
  });

  it('stops an import instead of being retried for each version', async () => {
    const { client, paths } = await overQuota(100);
    await withDirectory(async (directory) => {
      const file = join(directory, 'schemas.json');
      const versions = [1, 2].map((id) => ({ subject: 'orders', version: id, id, schema: '"int"' }));
      await writeFile(file, JSON.stringify(versions));
      await expect(importSchemas(client, file, io)).rejects.toThrow('after 10 retries');
    });
    expect(paths).toHaveLength(11);
  });
});
