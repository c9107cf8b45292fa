// A login service on a free loopback port.
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { createServer as createTlsServer, type ServerOptions } from 'node:https';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { passwordOf } from '../../../protocols/mqtt/server/security/credentials.ts';

export interface Received {
  readonly request: IncomingMessage;
  readonly body: Readonly<Record<'username' | 'password' | 'clientid' | 'peerhost', string>>;
}

export type MockService = Awaited<ReturnType<typeof startMockService>>;

/** Allows every user with the password of `passwordOf`, unless `replies` has a function for the name. */
export async function startMockService(tls?: ServerOptions) {
  const received: Received[] = [];
  /** By user name: further fields of the allowing response, or a function that responds. */
  const replies = new Map<string, object | ((response: ServerResponse, body: Received['body']) => void)>();
  const handle = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    // The hub aborts a request that times out.
    const body = (await json(request).catch(() => undefined)) as Received['body'] | undefined;
    if (body === undefined) return;
    received.push({ request, body });
    const reply = replies.get(body.username);
    if (typeof reply === 'function') return void reply(response, body);
    const result = body.password === passwordOf(body.username) ? 'allow' : 'deny';
    response.end(JSON.stringify({ result, ...reply }));
  };
  const server = tls === undefined ? createServer(handle) : createTlsServer(tls, handle);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `${tls ? 'https' : 'http'}://127.0.0.1:${(server.address() as AddressInfo).port}/auth?key=url-secret`;
  return {
    replies,
    url,
    toml: `[security.http]\nurl = "${url}"\n`,
    requestsOf: (user: string) => received.filter(({ body }) => body.username === user),
    close: async () => {
      server.close();
      server.closeAllConnections();
      await once(server, 'close');
    },
  };
}

export const acl = (...entries: string[]) => ({
  acl: entries.map((entry) => {
    const [permission, action, ...topic] = entry.split(' ');
    return { permission, action, topic: topic.join(' ') };
  }),
});
