// The client side of one connection to a Kafka broker.
import { connect, isIP, type Socket } from 'node:net';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import { BufferPool } from '../../../storage/base/buffer-pool.ts';
import { connectAttempts } from '../../net/connect-attempts.ts';
import { ScramClient } from '../../net/scram-client.ts';
import type { ScramMechanism } from '../../port/index.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { SaslAuthenticateRequest, SaslAuthenticateResponse } from '../messages/sasl-authenticate.ts';
import { SaslHandshakeRequest, SaslHandshakeResponse } from '../messages/sasl-handshake.ts';
import { FrameReader } from '../wire/framing.ts';
import { writeRequestFrame } from '../wire/headers.ts';
import type { Message } from '../wire/message.ts';
import { WireReader } from '../wire/reader.ts';
import type { Fields, StructInput, StructValue } from '../wire/schema.ts';
import { WireWriter } from '../wire/writer.ts';

const SASL_HANDSHAKE = {
  key: 17,
  version: 1,
  request: SaslHandshakeRequest,
  response: SaslHandshakeResponse,
};
const SASL_AUTHENTICATE = {
  key: 36,
  version: 1,
  request: SaslAuthenticateRequest,
  response: SaslAuthenticateResponse,
};
const CORRELATION_ID_BYTES = 4;
const KEEP_ALIVE_MS = 60_000;

export interface ClientOptions {
  readonly host: string;
  readonly port: number;
  readonly tls: ConnectionOptions | undefined;
  readonly clientId: string;
  readonly connectTimeoutMs: number;
  readonly responseBytesMax: number;
  /** The fixes that errors suggest if the peer is not a Kafka listener, or lacks the SASL mechanism. */
  readonly hints: { readonly address: string; readonly mechanism: string };
}

export type SaslLogin =
  | { readonly mechanism: 'plain' | ScramMechanism; readonly user: string; readonly password: string }
  | { readonly mechanism: 'oauthbearer'; readonly token: string };

export interface ClientApi<Request extends Fields, Response extends Fields> {
  readonly key: number;
  readonly version: number;
  readonly request: Message<Request>;
  readonly response: Message<Response>;
}

interface PendingRequest {
  readonly correlationId: number;
  resolve(frame: Buffer): void;
  reject(error: Error): void;
}

const FREE_BYTES_MAX = 8 * 1024 * 1024;

export class ClientConnection {
  /** Await this before the first request. */
  readonly connected: Promise<void>;
  /** How long the broker accepts requests after the login (KIP-368), or 0 for no limit. */
  sessionLifetimeMs = 0;
  readonly #options: ClientOptions;
  readonly #socket: Socket;
  readonly #frames: FrameReader;
  readonly #writer = new WireWriter(new BufferPool(FREE_BYTES_MAX));
  /** In request order, which is also response order. */
  readonly #inFlight: PendingRequest[] = [];
  #correlationId = 0;
  #failure: Error | undefined;

  constructor(options: ClientOptions) {
    const { host, port, tls } = options;
    this.#options = options;
    this.#frames = new FrameReader(options.responseBytesMax);
    const target = { host, port, ...connectAttempts(options.connectTimeoutMs) };
    const socket: Socket =
      tls === undefined
        ? connect(target)
        : connectTls({ ...target, ...(isIP(host) === 0 && { servername: host }), ...tls });
    this.#socket = socket;
    socket.setNoDelay().setKeepAlive(true, KEEP_ALIVE_MS).setTimeout(options.connectTimeoutMs);
    socket.once('timeout', () => socket.destroy(new Error('connection timed out')));
    socket.on('data', (chunk: Buffer) => this.#onData(chunk));
    socket.on('error', (error) => this.#fail(error));
    this.connected = new Promise((resolve, reject) => {
      socket.once('close', () => reject(this.#fail(new Error('the broker closed the Kafka connection'))));
      socket.once(tls === undefined ? 'connect' : 'secureConnect', () => {
        socket.setTimeout(0);
        resolve();
      });
    });
  }

  get isOpen(): boolean {
    return this.#socket.writable;
  }

  /** @param reason the error of the requests in flight */
  close(reason?: Error): void {
    this.#socket.destroy(reason);
  }

  async request<Request extends Fields, Response extends Fields>(
    api: ClientApi<Request, Response>,
    body: StructInput<Request>,
  ): Promise<StructValue<Response>> {
    if (this.#failure !== undefined) throw this.#failure;
    const correlationId = this.#correlationId;
    this.#correlationId = (correlationId + 1) | 0;
    const { clientId } = this.#options;
    const header = { apiKey: api.key, apiVersion: api.version, correlationId, clientId };
    writeRequestFrame(this.#writer, header, api.request, body);
    this.#writer.writeTo(this.#socket);
    const frame = await new Promise<Buffer>((resolve, reject) =>
      this.#inFlight.push({ correlationId, resolve, reject }),
    );
    const reader = new WireReader(frame, CORRELATION_ID_BYTES);
    if (api.response.hasFlexibleHeader(api.version)) reader.skipTaggedFields();
    return api.response.read(reader, api.version);
  }

  /** @returns false if the listener does not use SASL */
  async logIn(login: SaslLogin): Promise<boolean> {
    const name = login.mechanism.toUpperCase();
    const { errorCode, mechanisms } = await this.request(SASL_HANDSHAKE, { mechanism: name });
    if (errorCode === ERROR_CODES.ILLEGAL_SASL_STATE) return false;
    if (errorCode !== ERROR_CODES.NONE)
      throw new Error(
        `The Kafka listener accepts [${mechanisms.join(', ')}], but not ${name}. ${this.#options.hints.mechanism}`,
      );
    if (login.mechanism === 'oauthbearer') {
      const failure = await this.#saslStep(`n,,\x01auth=Bearer ${login.token}\x01\x01`);
      if (failure !== '') throw new Error(`Kafka login failed: ${failure}`);
    } else if (login.mechanism === 'plain') {
      await this.#saslStep(`\0${login.user}\0${login.password}`);
    } else {
      const scram = new ScramClient(login.mechanism, login.user, login.password);
      const challenge = await this.#saslStep(scram.clientFirstMessage());
      scram.verify(await this.#saslStep(await scram.clientFinalMessage(challenge)));
    }
    return true;
  }

  async #saslStep(message: Buffer | string): Promise<string> {
    const response = await this.request(SASL_AUTHENTICATE, { authBytes: Buffer.from(message) });
    if (response.errorCode !== 0) throw new Error(`Kafka login failed: ${response.errorMessage}`);
    this.sessionLifetimeMs = response.sessionLifetimeMs;
    return response.authBytes.toString();
  }

  #onData(chunk: Buffer): void {
    const frames = this.#frames;
    frames.push(chunk);
    let frame = frames.next();
    for (; frame !== undefined && this.#isNextResponse(frame); frame = frames.next())
      this.#inFlight.shift()!.resolve(frame);
    if (frame !== undefined || frames.error !== undefined)
      this.#socket.destroy(new Error(`invalid response: ${this.#options.hints.address}`));
  }

  #isNextResponse(frame: Buffer): boolean {
    return frame.length >= CORRELATION_ID_BYTES && frame.readInt32BE() === this.#inFlight[0]?.correlationId;
  }

  /** Returns the connection's first failure. */
  #fail(error: Error): Error {
    this.#failure ??= error;
    for (const { reject } of this.#inFlight.splice(0)) reject(this.#failure);
    return this.#failure;
  }
}
