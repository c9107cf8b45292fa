// Posts JSON to the login service over persistent connections. Redirects are not followed, and no proxy is used.

import { Agent as HttpAgent, request as httpRequest, type IncomingMessage } from 'node:http';
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https';
import { connectAttempts } from '../../../protocols/net/connect-attempts.ts';
import { readClientTlsFiles } from '../../../protocols/net/tls-files.ts';
import type { Clock } from '../../../protocols/port/index.ts';
import type { HttpLoginConfig } from '../../config/http-logins.ts';
import { readStream } from '../../read-stream.ts';
import { withAuthorityHint } from '../untrusted-authority.ts';

const RESPONSE_BYTES_MAX = 64 * 1024;
const IDLE_MS = 30_000;

export class ServiceClient {
  readonly #config: HttpLoginConfig;
  readonly #clock: Clock;
  readonly #url: URL;
  readonly #agent: HttpAgent;
  #isClosed = false;

  /** Opens no connection yet. @throws TlsFileError */
  constructor(config: HttpLoginConfig, clock: Clock) {
    this.#config = config;
    this.#clock = clock;
    this.#url = new URL(config.url);
    const options = { keepAlive: true, timeout: IDLE_MS, ...connectAttempts(config.timeoutMs) };
    this.#agent =
      this.#url.protocol === 'https:'
        ? new HttpsAgent({ ...options, ...readClientTlsFiles(config.tls) })
        : new HttpAgent(options);
  }

  /** @throws Error whose message contains neither the URL's path nor a header */
  async post(json: string): Promise<{ readonly status: number; readonly body: string }> {
    const { timeoutMs } = this.#config;
    const timeout = new AbortController();
    const timer = this.#clock.setTimer(timeoutMs, () =>
      timeout.abort(new Error(`no response in ${timeoutMs} ms`)),
    );
    try {
      const response = await this.#send(json, timeout.signal);
      return { status: response.statusCode ?? 0, body: await readBody(response) };
    } catch (error) {
      throw timeout.signal.reason ?? withAuthorityHint(error, 'security.http.tls.ca');
    } finally {
      timer.cancel();
    }
  }

  /** Lets the requests in progress finish, and keeps no connection afterwards. */
  retire(): void {
    this.#agent.maxFreeSockets = 0;
    for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy();
  }

  close(): void {
    this.#isClosed = true;
    this.#agent.destroy();
  }

  #send(json: string, signal: AbortSignal): Promise<IncomingMessage> {
    const headers = {
      accept: 'application/json',
      'content-type': 'application/json',
      'user-agent': 'polylog',
      ...Object.fromEntries(this.#config.headers),
    };
    const send = this.#url.protocol === 'https:' ? httpsRequest : httpRequest;
    return new Promise((resolve, reject) => {
      let hasResponse = false;
      const request = send(this.#url, { method: 'POST', agent: this.#agent, headers, signal }, (response) => {
        hasResponse = true;
        resolve(response);
      });
      request.on('error', (error: NodeJS.ErrnoException) => {
        // The service closed an idle connection at the same moment. Each repetition uses up one such connection.
        const isStale = !hasResponse && request.reusedSocket && error.code === 'ECONNRESET';
        if (isStale && !this.#isClosed) resolve(this.#send(json, signal));
        else reject(error);
      });
      // Without this listener, Node ends the request with neither a response nor an error, and ignores the signal.
      request.on('upgrade', ({ statusCode }, socket) => {
        socket.destroy();
        reject(new Error(`HTTP status ${statusCode}`));
      });
      request.end(json);
    });
  }
}

async function readBody(response: IncomingMessage): Promise<string> {
  const bytes = await readStream(response, RESPONSE_BYTES_MAX);
  if (bytes === undefined) throw new Error(`the response is larger than ${RESPONSE_BYTES_MAX} bytes`);
  // Unlike Buffer, TextDecoder drops a byte order mark.
  return new TextDecoder().decode(bytes);
}
