// Charges the headers, bodies and unsent responses of each HTTP connection to the memory budget.
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { BufferAccount, ClientBuffers } from '../../../storage/base/client-buffers.ts';
import { AdminError } from './errors.ts';

/** The owner of a connection until one of its requests is authenticated. No user or address has this name. */
const UNAUTHENTICATED = '';
/** Estimated size of the request and response objects. It bounds pipelining. */
const REQUEST_BYTES = 8 * 1024;
/** A body up to this size is accepted even if its owner has no room. */
export const SMALL_BODY_BYTES = 64 * 1024;

/** `reserved` is memory set aside for the response, so only the larger of the two counts. */
type Use = 'head' | 'body' | 'response' | 'reserved' | 'decoding';

class ConnectionMemory {
  readonly account: BufferAccount;
  readonly requests = new Set<RequestMemory>();
  requestBytes = 0;
  readonly #socket: Socket;
  /** Received bytes that belong to no known request. Negative while a body is outstanding. */
  #unparsedBytes = 0;
  #chunkBytes = 0;
  /** The latest request, if its body has no declared length. Such a body is charged as it arrives. */
  #upload: { readonly request: IncomingMessage; readonly memory: RequestMemory; bytes: number } | undefined;

  constructor(buffers: ClientBuffers, socket: Socket, onEvicted: (socket: Socket) => void) {
    this.#socket = socket;
    this.account = buffers.open(UNAUTHENTICATED, () => {
      if (!socket.destroyed) onEvicted(socket);
      socket.destroy();
      this.#onClose();
    });
    // Node's parser has no event for incomplete headers.
    socket.prependListener('data', ({ length }: Buffer) => {
      this.#chunkBytes = length;
      this.#unparsedBytes += length;
      this.#chargeUpload(length);
      this.report();
    });
    // Only `on` makes Node pass the socket's bytes through JavaScript.
    socket.on('data', () => undefined);
    socket.once('close', () => this.#onClose());
  }

  begin(request: IncomingMessage): RequestMemory {
    const { headers, rawHeaders, url = '' } = request;
    this.#unparsedBytes = this.#chunkBytes - Number(headers['content-length'] ?? 0);
    const memory = new RequestMemory(this);
    this.requests.add(memory);
    memory.hold(
      'head',
      rawHeaders.reduce((sum, text) => sum + text.length, REQUEST_BYTES + url.length),
    );
    this.#upload = headers['transfer-encoding'] ? { request, memory, bytes: 0 } : undefined;
    this.#chargeUpload(this.#chunkBytes);
    return memory;
  }

  #chargeUpload(bytes: number): void {
    if (this.#upload?.request.complete) this.#upload = undefined;
    if (this.#upload === undefined) return;
    this.#unparsedBytes = 0;
    this.#upload.bytes += bytes;
    this.#upload.memory.hold('body', this.#upload.bytes);
  }

  report(): void {
    if (!this.#socket.destroyed) this.account.set(this.requestBytes + Math.max(0, this.#unparsedBytes));
    else if (this.requests.size > 0) this.account.set(this.requestBytes);
    else this.account.close();
  }

  #onClose(): void {
    for (const request of this.requests) request.end();
    this.report();
  }
}

export class RequestMemory {
  readonly #connection: ConnectionMemory;
  readonly #bytes: Record<Use, number> = { head: 0, body: 0, response: 0, reserved: 0, decoding: 0 };
  #isEnded = false;
  #isInUse = false;

  constructor(connection: ConnectionMemory) {
    this.#connection = connection;
  }

  setOwner(owner: string): void {
    this.#connection.account.setOwner(owner);
  }

  /** Records the current size of one part of the request. Over the budget, this can close the connection. */
  hold(use: Use, bytes: number): void {
    if (!this.#connection.requests.has(this)) return;
    this.#connection.requestBytes -= this.#totalBytes;
    this.#bytes[use] = bytes;
    this.#connection.requestBytes += this.#totalBytes;
    this.#connection.report();
  }

  get #totalBytes(): number {
    const { head, body, response, reserved, decoding } = this.#bytes;
    return head + body + decoding + Math.max(response, reserved);
  }

  /** Whether the owner may take more memory. While it may not, its stalled connections are closed. */
  hasRoom(): boolean {
    return this.#connection.account.room() > 0;
  }

  /** Call before reading a body. @throws AdminError `too_many_requests` */
  admitBody(bytes: number): void {
    if (bytes > SMALL_BODY_BYTES && bytes > this.#connection.account.room())
      throw noMemory(`a body of ${bytes} bytes`);
    this.hold('body', bytes);
  }

  /** Call before reading a body of unknown length. @throws AdminError `too_many_requests` */
  admitChunkedBody(): void {
    if (!this.hasRoom()) throw noMemory('a chunked body');
  }

  /** Keeps the request counted until `work` ends, even if the client disconnects. */
  async during<Result>(work: () => Promise<Result>): Promise<Result> {
    this.#isInUse = true;
    try {
      return await work();
    } finally {
      this.#isInUse = false;
      if (this.#isEnded) this.end();
    }
  }

  end(): void {
    this.#isEnded = true;
    if (this.#isInUse || !this.#connection.requests.delete(this)) return;
    this.#connection.requestBytes -= this.#totalBytes;
    this.#connection.report();
  }
}

function noMemory(body: string): AdminError {
  return new AdminError('too_many_requests', `no memory is free for ${body}`, {
    hint: 'retry later, with fewer concurrent uploads',
  });
}

const requests = new WeakMap<IncomingMessage, RequestMemory>();

/** @param request a request of a server that was passed to {@link chargeConnections} */
export function memoryOf(request: { readonly raw: IncomingMessage }): RequestMemory {
  return requests.get(request.raw) as RequestMemory;
}

/** @param onEvicted called before the budget closes a connection */
export function chargeConnections(
  server: Server,
  buffers: ClientBuffers,
  onEvicted: (socket: Socket) => void,
): void {
  const connections = new WeakMap<Socket, ConnectionMemory>();
  server.on('connection', (socket: Socket) =>
    connections.set(socket, new ConnectionMemory(buffers, socket, onEvicted)),
  );
  server.prependListener('request', (request: IncomingMessage, response: ServerResponse) => {
    const memory = (connections.get(request.socket) as ConnectionMemory).begin(request);
    requests.set(request, memory);
    response.once('close', () => memory.end());
  });
}
