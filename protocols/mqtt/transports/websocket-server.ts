// From HTTP to WebSocket (RFC 6455): known paths, subprotocols and origins, no compression. Everything else on the
// port is answered with a status, and soon: a request that does not end costs no more than a CONNECT that does not come.
import type { IncomingMessage } from 'node:http';
import { createServer } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { WebSocket } from 'ws';
import { WebSocketServer } from 'ws';
import { isOriginAllowed, type OriginPolicy } from './websocket-origin.ts';

const PATHS = ['/mqtt', '/'];
/** In order of preference. MQTT 3.1 clients ask for the second. */
const SUBPROTOCOLS = ['mqtt', 'mqttv3.1'];
const HEADER_BYTES_MAX = 8 * 1024;

export interface WebSocketUpgradeOptions extends OriginPolicy {
  /** Of one message: it is put together before it is handed on. */
  readonly messageBytesMax: number;
  onWebSocket(webSocket: WebSocket, socket: Duplex): void;
  onRejected(reason: string, socket: Duplex): void;
}

/** Starts the HTTP handshake on an unread socket. */
export type WebSocketUpgrade = (socket: Socket) => void;

export function webSocketUpgrade(options: WebSocketUpgradeOptions): WebSocketUpgrade {
  const webSockets = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    perMessageDeflate: false,
    maxPayload: options.messageBytesMax,
    handleProtocols: (offered) => SUBPROTOCOLS.find((name) => offered.has(name)) ?? false,
  });
  const server = createServer({ maxHeaderSize: HEADER_BYTES_MAX, keepAlive: false });
  server.on('request', (request, response) => {
    const status = PATHS.includes(pathOf(request)) ? 426 : 404;
    response.writeHead(status, { Connection: 'close', Upgrade: 'websocket' }).end();
  });
  server.on('upgrade', (request: IncomingMessage, socket: Duplex, head: Buffer) => {
    const refusal = refusalOf(request, options);
    if (refusal === undefined) {
      webSockets.handleUpgrade(request, socket, head, (webSocket) => options.onWebSocket(webSocket, socket));
      return;
    }
    options.onRejected(refusal.reason, socket);
    socket.end(`HTTP/1.1 ${refusal.status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n`, () =>
      socket.destroy(),
    );
  });
  server.on('clientError', (_error, socket) => socket.destroy());
  return (socket) => server.emit('connection', socket);
}

interface UpgradeRefusal {
  readonly status: string;
  readonly reason: string;
}

function refusalOf(request: IncomingMessage, policy: OriginPolicy): UpgradeRefusal | undefined {
  if (!PATHS.includes(pathOf(request))) return { status: '404 Not Found', reason: 'another path' };
  const asked = (request.headers['sec-websocket-protocol'] ?? '').split(',').map((each) => each.trim());
  // [MQTT-6.0.0-3]
  if (!SUBPROTOCOLS.some((name) => asked.includes(name)))
    return { status: '400 Bad Request', reason: 'without subprotocol mqtt' };
  if (isOriginAllowed(request.headers, policy)) return undefined;
  const reason = `origin ${request.headers.origin?.slice(0, 100)} is not allowed; add it to the listener's origins`;
  return { status: '403 Forbidden', reason };
}

function pathOf({ url }: IncomingMessage): string {
  return (url ?? '').split('?', 1)[0]!;
}
