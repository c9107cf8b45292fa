// The messages between the main thread and an I/O thread, and the limits of their flow control.
// The main thread numbers servers (`server`), and the I/O thread numbers sockets (`id`).
import type { NodeInternal } from '../../../storage/base/node-internals.ts';
import type { TlsSession } from '../resumption/session-cache.ts';
import type { BindOptions, ProxyResult } from '../socket-source.ts';
import type { TcpKeepalive } from '../tcp-keepalive.ts';
import type { HandshakeError, HandshakeSettings, PresentedCertificate } from '../tls-handshaker.ts';
import type { WebSocketSettings } from '../websocket/upgrade.ts';

/** Batches that the main thread may leave unhandled. The I/O thread then blocks, and input waits in the kernel. */
export const QUEUED_BATCHES_MAX = 32;
/** Added to the length of each chunk in the limits below, because a queued chunk costs more memory than its bytes. */
export const CHUNK_COST_BYTES = 128;
/** Input that a socket may always forward before the protocol has consumed it. */
export const READ_WINDOW_BYTES_MIN = 16 * 1024;
/** The same while the thread's sockets together exceed their minimum by less than {@link SHARED_READ_BYTES}. */
export const READ_WINDOW_BYTES_MAX = 512 * 1024;
export const SHARED_READ_BYTES = 4 * 1024 * 1024;
/** Output of a socket that counts as written before the I/O thread has confirmed it. */
export const UNCONFIRMED_BYTES_MAX = 8 * 1024;

export interface ErrorText {
  readonly message: string;
  readonly code: string | undefined;
}

export interface Endpoints {
  readonly remoteAddress: string | undefined;
  readonly localAddress: string | undefined;
  readonly localPort: number | undefined;
  readonly descriptor: number | undefined;
}

export type SocketCommand = { readonly id: number } & (
  | { readonly type: 'read-proxy-header' | 'start-tls' | 'end' | 'destroy' | 'reset' }
  | { readonly type: 'set-keepalive'; readonly keepalive: TcpKeepalive }
  | { readonly type: 'start-websocket'; readonly settings: WebSocketSettings }
  /** Reads without forwarding, to notice a client that disconnects while it waits for admission. */
  | { readonly type: 'watch' }
  | { readonly type: 'forward' | 'slice-packets' }
  | { readonly type: 'note-window'; readonly window: number }
  | { readonly type: 'consumed'; readonly bytes: number }
  /** Answered with `confirmed` when the kernel has all earlier output. */
  | { readonly type: 'confirm' }
  /** Answered with `polled`, after all input that had reached the host. */
  | { readonly type: 'poll' }
);

export type ServerCommand = { readonly server: number } & (
  | { readonly type: 'bind'; readonly options: BindOptions }
  /** Applies to later handshakes. */
  | { readonly type: 'tls-settings'; readonly settings: HandshakeSettings }
  /** Answers the oldest `find-session` of the same server. */
  | { readonly type: 'session-found'; readonly data: string | undefined }
  | { readonly type: 'unbind' }
);

export type SocketEvent = { readonly id: number } & (
  | { readonly type: 'proxy-header'; readonly result: ProxyResult }
  | { readonly type: 'tls-started' }
  | {
      readonly type: 'secure';
      readonly presented: PresentedCertificate | undefined;
      readonly session: TlsSession | undefined;
    }
  | { readonly type: 'tls-failed'; readonly error: HandshakeError }
  | { readonly type: 'upgrade-rejected'; readonly reason: string }
  /** The thread holds `bytes` more of an incomplete WebSocket message. They count against the read window. */
  | { readonly type: 'partial'; readonly bytes: number }
  /** `closing`: a WebSocket's closing handshake has begun. `ended`: the client has closed its side. */
  | { readonly type: 'polled' | 'closing' | 'ended' }
  /** `finished`: the `end` command is complete. */
  | { readonly type: 'upgraded' | 'confirmed' | 'finished' }
  | { readonly type: 'closed'; readonly error: ErrorText | undefined }
);

export type ServerEvent = { readonly server: number } & (
  | { readonly type: 'bound'; readonly port: number }
  | { readonly type: 'bind-failed' | 'accept-failed'; readonly error: ErrorText }
  | { readonly type: 'accepted'; readonly id: number; readonly endpoints: Endpoints }
  | { readonly type: 'find-session'; readonly sessionId: string }
  | { readonly type: 'unbound' }
);

export type Command = SocketCommand | ServerCommand;
export type IoEvent =
  SocketEvent | ServerEvent | { readonly type: 'internal-missing'; readonly field: NodeInternal };

/** An Error loses its `code` between threads. */
export function errorText({ message, code }: NodeJS.ErrnoException): ErrorText {
  return { message, code };
}

export function errorFrom({ message, code }: ErrorText): Error {
  return Object.assign(new Error(message), { code });
}
