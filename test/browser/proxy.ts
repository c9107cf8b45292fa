import { once } from 'node:events';
import { createServer, type RequestListener, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { onTestFinished } from 'vitest';

/** Runs a local HTTP server until the test ends, and returns its origin. */
export async function serve(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, '127.0.0.1');
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** A reverse proxy that serves a local port under `prefix` only. */
export function proxyTo(port: number, prefix: string): RequestListener {
  return (incoming, outgoing) => {
    const { url = '', method, headers } = incoming;
    if (!url.startsWith(`${prefix}/`)) return void outgoing.writeHead(404).end();
    const upstream = request(
      { host: '127.0.0.1', port, path: url.slice(prefix.length), method, headers },
      (response) => response.pipe(outgoing.writeHead(response.statusCode!, response.headers)),
    );
    incoming.pipe(upstream.on('error', () => outgoing.destroy()));
  };
}
