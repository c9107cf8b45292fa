import { createServer } from 'node:net';
import type { Endpoint } from '../../protocols/port/index.ts';

/** Binds an address and releases it again. Returns the bind error, if any. */
export function probeListen({ host, port }: Endpoint): Promise<NodeJS.ErrnoException | undefined> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', resolve);
    server.listen({ host, port, exclusive: true }, () => server.close(() => resolve(undefined)));
  });
}
