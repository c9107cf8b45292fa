// An HTTP server that records what a sink sends, and answers as a test tells it to.
import { once } from 'node:events';
import http, { type IncomingHttpHeaders, type OutgoingHttpHeaders, type RequestListener } from 'node:http';
import https from 'node:https';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';

export interface SinkRequest {
  readonly method: string;
  readonly path: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

export interface SentRecord {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly value: string | null;
}

type Answer =
  number | { status: number; headers?: OutgoingHttpHeaders; body?: string } | 'hang' | 'disconnect';

export class SinkEndpoint {
  readonly requests: SinkRequest[] = [];
  /** The POST requests that were answered with 200. */
  readonly accepted: SinkRequest[] = [];
  answer: (request: SinkRequest) => Answer = () => 200;
  readonly #server: http.Server;
  readonly #respond: RequestListener = async (incoming, response) => {
    const body = await buffer(incoming).catch(() => undefined);
    if (body === undefined) return;
    const request = { method: incoming.method!, path: incoming.url!, headers: incoming.headers, body };
    this.requests.push(request);
    const answer = this.answer(request);
    if (answer === 200 && request.method === 'POST') this.accepted.push(request);
    if (answer === 'disconnect') response.destroy();
    else if (typeof answer === 'number') response.writeHead(answer).end();
    else if (answer !== 'hang') response.writeHead(answer.status, answer.headers).end(answer.body);
  };

  private constructor(tls: https.ServerOptions | undefined) {
    this.#server = tls ? https.createServer(tls, this.#respond) : http.createServer(this.#respond);
  }

  static async start(tls?: https.ServerOptions): Promise<SinkEndpoint> {
    const endpoint = new SinkEndpoint(tls);
    await once(endpoint.#server.listen(0, '127.0.0.1'), 'listening');
    return endpoint;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  get url(): string {
    return `${this.#server instanceof https.Server ? 'https' : 'http'}://127.0.0.1:${this.port}`;
  }

  /** The accepted records of a sink with the JSON format, in order of arrival. */
  get records(): SentRecord[] {
    return this.accepted.flatMap(({ body }) => JSON.parse(body.toString()) as SentRecord[]);
  }

  get values(): (string | null)[] {
    return this.records.map(({ value }) => value);
  }

  async close(): Promise<void> {
    this.#server.closeAllConnections();
    await once(this.#server.close(), 'close');
  }
}
