// The WebSocket handshake (RFC 6455). Checks the subprotocol and origin, and disables compression. Any other HTTP
// request gets an error status. The settings and results are plain data, so that it can run on an I/O thread.
import type { IncomingMessage, Server } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { AcceptedWebSocket } from './accepted-stream.ts';
import { webSocketLibrary } from './library.ts';
import { isOriginAllowed, type OriginPolicy } from './origin.ts';

/** Browsers send all cookies of the host, whatever its port. */
const HEADER_BYTES_MAX = 32 * 1024;

export interface WebSocketSettings extends OriginPolicy {
  /** In order of preference. The client must offer one of them. */
  readonly subprotocols: readonly string[];
  /** Maximum size of a WebSocket message, which is buffered whole. */
  readonly messageBytesMax: number;
  /** Buffered output above which a ping closes the connection. */
  readonly unreadBytesMax: number;
}

export interface UpgradeHandler<S> {
  onUpgraded(stream: S): void;
  /** The socket closes when the error status has been sent. */
  onRejected(reason: string): void;
}

interface Handshake {
  readonly settings: WebSocketSettings;
  readonly handler: UpgradeHandler<AcceptedWebSocket>;
}

const handshakes = new WeakMap<Duplex, Handshake>();
/** Parses the requests of all listeners of this thread. It never listens, so Node does not enforce `headersTimeout`. */
let httpServer: Server | undefined;

/** Starts the HTTP handshake on an unread socket. The caller must limit its duration. */
export function upgradeToWebSocket(
  socket: Socket,
  settings: WebSocketSettings,
  handler: UpgradeHandler<AcceptedWebSocket>,
): void {
  handshakes.set(socket, { settings, handler });
  httpServer ??= createHttpServer();
  httpServer.emit('connection', socket);
  socket.resume();
}

function createHttpServer(): Server {
  const server = webSocketLibrary().http.createServer({ maxHeaderSize: HEADER_BYTES_MAX, keepAlive: false });
  server.on('request', (_request, response) => {
    response.writeHead(426, { Connection: 'close', Upgrade: 'websocket' }).end();
  });
  server.on('upgrade', onUpgradeRequest);
  server.on('clientError', (error: NodeJS.ErrnoException, socket) => {
    if (error.code !== 'HPE_HEADER_OVERFLOW') socket.destroy();
    // The parser repeats its error for every further chunk.
    else if (socket.writable) reject(socket, HEADERS_TOO_LARGE);
  });
  return server;
}

function onUpgradeRequest(request: IncomingMessage, stream: Duplex, head: Buffer): void {
  const { socket } = request;
  // A request with an unread body comes with a wrapper, which repeats the socket's errors.
  if (stream !== socket) {
    stream.on('error', () => undefined);
    reject(socket, HAS_BODY);
    return;
  }
  const { settings, handler } = handshakes.get(socket)!;
  const rejection = checkUpgrade(request, settings);
  if (rejection !== undefined) {
    reject(socket, rejection);
    return;
  }
  handshakes.delete(socket);
  // Without a listening socket, this object only holds the options of one handshake.
  const webSockets = new (webSocketLibrary().ws.WebSocketServer)({
    noServer: true,
    clientTracking: false,
    perMessageDeflate: false,
    maxPayload: settings.messageBytesMax,
    handleProtocols: (offered) => settings.subprotocols.find((name) => offered.has(name)) ?? false,
  });
  webSockets.handleUpgrade(request, socket, head, (webSocket) => {
    handler.onUpgraded(new AcceptedWebSocket(webSocket, socket, settings.unreadBytesMax));
    if (socket.isPaused()) socket.resume();
  });
}

function reject(socket: Duplex, { status, reason }: UpgradeRejection): void {
  handshakes.get(socket)?.handler.onRejected(reason);
  socket.end(`HTTP/1.1 ${status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n`, () => socket.destroy());
}

interface UpgradeRejection {
  readonly status: string;
  readonly reason: string;
}

const HEADERS_TOO_LARGE: UpgradeRejection = {
  status: '431 Request Header Fields Too Large',
  reason: `the request headers exceed ${HEADER_BYTES_MAX} bytes; clear the host's cookies or remove them at the proxy`,
};

const HAS_BODY: UpgradeRejection = { status: '400 Bad Request', reason: 'the upgrade request has a body' };

function checkUpgrade(request: IncomingMessage, settings: WebSocketSettings): UpgradeRejection | undefined {
  const offeredProtocols = (request.headers['sec-websocket-protocol'] ?? '')
    .split(',')
    .map((name) => name.trim());
  // [MQTT-6.0.0-3]
  if (!settings.subprotocols.some((name) => offeredProtocols.includes(name)))
    return {
      status: '400 Bad Request',
      reason: `the client did not offer the "${settings.subprotocols[0]}" subprotocol`,
    };
  if (isOriginAllowed(request.headers, settings)) return undefined;
  const reason = `origin ${request.headers.origin?.slice(0, 100)} is not allowed; add it to the listener's origins`;
  return { status: '403 Forbidden', reason };
}
