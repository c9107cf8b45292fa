// The WebSocket handshake (RFC 6455). Checks the subprotocol and origin, and disables compression. Any other HTTP
// request gets an error status.
import type { IncomingMessage } from 'node:http';
import { createServer } from 'node:http';
import type { Duplex } from 'node:stream';
import type { WebSocket } from 'ws';
import { WebSocketServer } from 'ws';
import type { ClientSocket } from '../../net/socket-source.ts';
import { isOriginAllowed, type OriginPolicy } from './websocket-origin.ts';

/** In order of preference. MQTT 3.1 clients request the second. */
const SUBPROTOCOLS = ['mqtt', 'mqttv3.1'];
/** Browsers send all cookies of the host, whatever its port. */
const HEADER_BYTES_MAX = 32 * 1024;

interface WebSocketUpgradeOptions extends OriginPolicy {
  /** Maximum size of a WebSocket message, which is buffered whole. */
  readonly messageBytesMax: number;
  onWebSocket(webSocket: WebSocket, socket: Duplex): void;
  onRejected(reason: string, socket: Duplex): void;
}

/** Starts the HTTP handshake on an unread socket. */
export type WebSocketUpgrade = (socket: ClientSocket) => void;

export function webSocketUpgrade(options: WebSocketUpgradeOptions): WebSocketUpgrade {
  const webSockets = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    perMessageDeflate: false,
    maxPayload: options.messageBytesMax,
    handleProtocols: (offeredProtocols) => SUBPROTOCOLS.find((name) => offeredProtocols.has(name)) ?? false,
  });
  const reject = (socket: Duplex, { status, reason }: UpgradeRejection) => {
    options.onRejected(reason, socket);
    socket.end(`HTTP/1.1 ${status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n`, () =>
      socket.destroy(),
    );
  };
  const server = createServer({ maxHeaderSize: HEADER_BYTES_MAX, keepAlive: false });
  server.on('request', (_request, response) => {
    response.writeHead(426, { Connection: 'close', Upgrade: 'websocket' }).end();
  });
  server.on('upgrade', (request: IncomingMessage, socket: Duplex, head: Buffer) => {
    const rejection = checkUpgrade(request, options);
    if (rejection === undefined) {
      webSockets.handleUpgrade(request, socket, head, (webSocket) => options.onWebSocket(webSocket, socket));
      return;
    }
    reject(socket, rejection);
  });
  server.on('clientError', (error: NodeJS.ErrnoException, socket) => {
    if (error.code !== 'HPE_HEADER_OVERFLOW') socket.destroy();
    // The parser repeats its error for every further chunk.
    else if (socket.writable) reject(socket, HEADERS_TOO_LARGE);
  });
  return (socket) => server.emit('connection', socket);
}

interface UpgradeRejection {
  readonly status: string;
  readonly reason: string;
}

const HEADERS_TOO_LARGE: UpgradeRejection = {
  status: '431 Request Header Fields Too Large',
  reason: `the request headers exceed ${HEADER_BYTES_MAX} bytes; clear the host's cookies or remove them at the proxy`,
};

function checkUpgrade(request: IncomingMessage, policy: OriginPolicy): UpgradeRejection | undefined {
  const offeredProtocols = (request.headers['sec-websocket-protocol'] ?? '')
    .split(',')
    .map((name) => name.trim());
  // [MQTT-6.0.0-3]
  if (!SUBPROTOCOLS.some((name) => offeredProtocols.includes(name)))
    return { status: '400 Bad Request', reason: 'the client did not offer the "mqtt" subprotocol' };
  if (isOriginAllowed(request.headers, policy)) return undefined;
  const reason = `origin ${request.headers.origin?.slice(0, 100)} is not allowed; add it to the listener's origins`;
  return { status: '403 Forbidden', reason };
}
