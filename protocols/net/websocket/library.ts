// Loads `ws` on first use. It stays out of the bundles, because the command and the I/O threads would each hold a copy.
import { createRequire } from 'node:module';

interface WebSocketLibrary {
  readonly ws: typeof import('ws');
  readonly http: typeof import('node:http');
}

let library: WebSocketLibrary | undefined;

export function webSocketLibrary(): WebSocketLibrary {
  if (library === undefined) {
    const load = createRequire(import.meta.url);
    library = { ws: load('ws'), http: load('node:http') };
  }
  return library;
}
