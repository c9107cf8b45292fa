// A small S3 server in memory, and a faulty link to any S3 server. Both listen on loopback until the test ends.
import { once } from 'node:events';
import http from 'node:http';
import { buffer } from 'node:stream/consumers';
import { onTestFinished } from 'vitest';

export const errorXml = (code: string): string => `<Error><Code>${code}</Code></Error>`;

export async function listen(server: http.Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}

/** It has the bucket `backups`, and answers a range as rclone does. */
export async function startMockS3(isVersioned = false, hasConditions = false) {
  const objects = new Map<string, Buffer>();
  const oldVersions: string[] = [];
  const server = http.createServer(async (request, response) => {
    const body = await buffer(request).catch(() => undefined);
    if (body === undefined) return;
    const { pathname, searchParams: query } = new URL(request.url!, 'http://localhost');
    const key = pathname.slice(request.headers.host!.startsWith('backups.') ? 1 : '/backups/'.length);
    const bytes = objects.get(key);
    if (query.has('list-type')) {
      const entries = [...objects.keys()]
        .filter((name) => name.startsWith(query.get('prefix')!) && name > (query.get('start-after') ?? ''))
        .sort()
        .map(
          (name) =>
            `<Contents><Key>${name}</Key><Size>${objects.get(name)!.length}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>`,
        );
      return response.end(`<ListBucketResult>${entries.join('')}</ListBucketResult>`);
    }
    if (hasConditions && bytes !== undefined && 'if-none-match' in request.headers) response.writeHead(412);
    else if (request.method === 'PUT') objects.set(key, body);
    else if (bytes === undefined) return response.writeHead(404).end(errorXml('NoSuchKey'));
    else if (request.method === 'DELETE') {
      objects.delete(key);
      if (isVersioned && query.get('versionId') !== 'v+1') {
        oldVersions.push(key);
        response.setHeader('x-amz-delete-marker', 'true');
      }
    } else if (request.method === 'GET') {
      if (request.headers.range === undefined) return response.end(bytes);
      const [start, last] = request.headers.range!.match(/\d+/g)!.map(Number);
      response.setHeader(
        'content-range',
        `bytes ${start}-${Math.min(last, bytes.length - 1)}/${bytes.length}`,
      );
      return response.end(bytes.subarray(start, last + 1));
    } else if (isVersioned) response.setHeader('x-amz-version-id', 'v+1');
    response.end();
  });
  return {
    endpoint: await listen(server),
    accessKeyId: 'id',
    secretAccessKey: 'secret',
    objects,
    oldVersions,
  };
}

export async function startLink(upstream: string) {
  const sockets = [];
  const link = {
    endpoint: '',
    /** A connection breaks when a body exceeds this size. */
    dropsAfterBytes: Number.POSITIVE_INFINITY,
    /** Returns the status and code of an error, to answer in place of the server. */
    refuse: (_request: http.IncomingMessage): [number, string] | false => false,
    /** Including the headers. */
    traffic: () => ({
      up: sockets.reduce((sum, { bytesRead }) => sum + bytesRead, 0),
      down: sockets.reduce((sum, { bytesWritten }) => sum + bytesWritten, 0),
    }),
  };
  const server = http.createServer(async (request, response) => {
    const { method, headers, url } = request;
    const body = await buffer(request).catch(() => undefined);
    if (body === undefined) return;
    const refusal = link.refuse(request);
    if (refusal) return response.writeHead(refusal[0]).end(errorXml(refusal[1]));
    const send = (message: http.OutgoingMessage, bytes: Buffer) =>
      bytes.length > link.dropsAfterBytes
        ? message.write(bytes.subarray(0, link.dropsAfterBytes), () => message.destroy())
        : message.end(bytes);
    const forwarded = http.request(upstream + url, { method, headers }, (answer) =>
      buffer(answer).then(
        (bytes) => send(response.writeHead(answer.statusCode!, answer.headers), bytes),
        () => response.destroy(),
      ),
    );
    send(
      forwarded.on('error', () => response.destroy()),
      body,
    );
  });
  link.endpoint = await listen(server.on('connection', (socket) => sockets.push(socket)));
  return link;
}
