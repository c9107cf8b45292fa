// The CLI's client for the admin API.

import type { IncomingMessage } from 'node:http';
import { json, text as readText } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { connectAttempts } from '../../protocols/net/connect-attempts.ts';
import { BACKED_UP_HEADER } from '../admin/http/backed-up-header.ts';
import type { Page } from '../admin/http/paging.ts';
import { outputOption } from './arguments.ts';
import { CommandError, exitCodeOf } from './command-error.ts';
import {
  addCredentialOptions,
  type CredentialOptions,
  type Credentials,
  describeConnectionError,
  resolveCredentials,
} from './credentials/options.ts';
import { type CliIo, EXIT } from './terminal/cli-io.ts';

export interface AdminOptions extends CredentialOptions {
  readonly admin?: string;
  readonly output: 'table' | 'json';
}

const DEFAULT_ADDRESS = '127.0.0.1:9640';
const DEFAULT_URL = `http://${DEFAULT_ADDRESS}`;
const TIMEOUT_MS = 60_000;
const DOWNLOAD_IDLE_MS = 600_000;
export const REGISTRY_QUOTA_EXCEEDED = '42901';
const QUOTA_RETRIES_MAX = 10;
const PAGE_SIZE = 1_000;

export function addAdminOptions(command: Command): Command {
  command
    .option(
      '--admin <url>',
      `the hub's admin API, as a URL or host:port (default: POLYLOG_ADMIN, else ${DEFAULT_URL})`,
    )
    .addOption(outputOption('table'));
  return addCredentialOptions(command);
}

/** Parses a URL, or `host:port` with `defaultScheme`. Returns undefined for anything else. */
export function parseAddress(text: string, defaultScheme: string): URL | undefined {
  const url = /^[^/]+:\d+\/?$/.test(text) ? `${defaultScheme}://${text}` : text;
  return URL.canParse(url) ? new URL(url) : undefined;
}

/** Masks the credentials in a URL, which may be malformed. */
export function withoutUserInfo(text: string): string {
  return text.replace(/^(\w+:\/\/)?.*@/s, '$1***@');
}

/** Runs a command and returns its exit code. */
export function withAdmin(
  options: AdminOptions,
  io: CliIo,
  action: (admin: AdminClient) => Promise<void>,
): Promise<number> {
  return exitCodeOf(io, async () =>
    action(new AdminClient(options, await resolveCredentials(options, io, 'http'), io)),
  );
}

type Method = 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';

export interface Request {
  readonly body?: unknown;
  /** Defaults to JSON. With any other type, the body is sent as text. */
  readonly contentType?: string;
  /** Replaces the default timeout. */
  readonly signal?: AbortSignal;
}

export class AdminClient {
  readonly #baseUrl: URL;
  readonly #credentials: Credentials;
  readonly #io: Pick<CliIo, 'err'>;
  readonly #reportedNodes = new Set<unknown>();
  #hasWarnedOfBackup = false;

  constructor({ admin }: AdminOptions, credentials: Credentials, io: Pick<CliIo, 'environment' | 'err'>) {
    const address = admin ?? io.environment['POLYLOG_ADMIN'] ?? DEFAULT_ADDRESS;
    const url = parseAddress(address, credentials.tls ? 'https' : 'http');
    if (url === undefined || !/^https?:$/.test(url.protocol))
      throw new CommandError(
        `Invalid admin URL "${withoutUserInfo(address)}". Use a URL such as ${DEFAULT_URL}.`,
        EXIT.usage,
      );
    // The path is a reverse proxy's prefix.
    url.pathname = url.pathname.replace(/(?:\/api\/v1)?\/*$/, '/');
    this.#baseUrl = url;
    this.#credentials = credentials;
    this.#io = io;
  }

  /** Ends with a slash, and has no credentials. */
  get baseUrl(): string {
    return this.#baseUrl.origin + this.#baseUrl.pathname;
  }

  /** Returns the JSON response body without validating it. `path` must be URL-encoded. */
  async request<Body>(method: Method, path: string, request: Request = {}): Promise<Body> {
    const response = await this.#send(method, path, request);
    if (response.headers[BACKED_UP_HEADER] === 'false') this.#warnOfBackup();
    const text = await readText(response).catch((error) => this.#throwInterrupted(error));
    try {
      const body = response.statusCode === 204 ? undefined : JSON.parse(text);
      this.#warnOfUnavailable(body?.unavailableNodes ?? []);
      return body as Body;
    } catch {
      throw new CommandError(
        `${this.#baseUrl.origin} did not answer with JSON. Check that it is the hub's admin API.`,
        EXIT.unreachable,
      );
    }
  }

  #warnOfBackup(): void {
    if (this.#hasWarnedOfBackup) return;
    this.#hasWarnedOfBackup = true;
    this.#io.err(
      'warning: the change is in effect, but not yet in the backup target, so a restore could undo it. The hub keeps trying; see polylog status.\n',
    );
  }

  #warnOfUnavailable(nodeIds: readonly unknown[]): void {
    for (const nodeId of nodeIds) {
      if (this.#reportedNodes.has(nodeId)) continue;
      this.#reportedNodes.add(nodeId);
      this.#io.err(`warning: node ${Number(nodeId)} did not respond, so the result may be incomplete.\n`);
    }
  }

  /** Streams the response as lines without terminators. */
  async *lines(path: string, request: Request = {}): AsyncGenerator<string> {
    for await (const lines of this.lineBatches(path, request)) yield* lines;
  }

  /** Yields the lines that each chunk of the response completes. */
  async *lineBatches(path: string, request: Request = {}): AsyncGenerator<string[]> {
    let partialLine = '';
    try {
      const response = await this.#send('GET', path, request);
      for await (const chunk of response.setEncoding('utf8')) {
        // Searching `partialLine` again for each chunk would take quadratic time for a large record.
        const lines: string[] = chunk.split('\n');
        lines[0] = partialLine + lines[0];
        partialLine = lines.pop() ?? '';
        if (lines.length > 0) yield lines;
      }
    } catch (error) {
      if (request.signal?.aborted === true) return;
      if (error instanceof CommandError) throw error;
      this.#throwInterrupted(error);
    }
    if (partialLine !== '') yield [partialLine];
  }

  /** Streams a binary response of any duration. Fails if the connection is idle for too long. */
  async *download(
    method: Method,
    path: string,
    signal: AbortSignal = new AbortController().signal,
  ): AsyncGenerator<Buffer> {
    const idle = new AbortController();
    const timer = setTimeout(() => idle.abort(new Error('timed out')), DOWNLOAD_IDLE_MS);
    try {
      for await (const chunk of await this.#send(method, path, {
        signal: AbortSignal.any([signal, idle.signal]),
      })) {
        timer.refresh();
        yield chunk;
      }
    } catch (error) {
      if (error instanceof CommandError) throw error;
      this.#throwInterrupted(error);
    } finally {
      clearTimeout(timer);
    }
  }

  async #send(
    method: Method,
    path: string,
    { body, contentType = 'application/json', signal }: Request,
    retries = 0,
  ): Promise<IncomingMessage> {
    // A URL resolves these, so "schemas delete orders .." would address the whole subject.
    const dots = /\/(\.\.?)(?:\/|$)/.exec(path.replace(/\?.*/s, ''))?.[1];
    if (dots !== undefined)
      throw new CommandError(`"${dots}" cannot be used as a name or an ID here.`, EXIT.usage);
    const url = new URL(`.${path}`, this.#baseUrl);
    const headers = {
      ...authorizationHeader(this.#credentials),
      ...(body === undefined ? {} : { 'content-type': contentType }),
    };
    const payload = contentType === 'application/json' ? JSON.stringify(body) : String(body);
    // Uses node:http(s), because fetch accepts neither a CA nor a client certificate.
    const { request } = url.protocol === 'https:' ? await import('node:https') : await import('node:http');
    const options = {
      method,
      headers,
      signal: signal ?? AbortSignal.timeout(TIMEOUT_MS),
      ...connectAttempts(TIMEOUT_MS),
      ...this.#credentials.tls,
    };
    let isConnecting = false;
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request(url, options, resolve)
        .on('socket', (socket) => {
          if (!socket.connecting) return;
          isConnecting = true;
          socket.prependOnceListener(url.protocol === 'https:' ? 'secureConnect' : 'connect', () => {
            isConnecting = false;
          });
        })
        .on('error', reject)
        .end(payload);
    }).catch((error) => {
      const mayNeedTls = url.protocol === 'http:' && error.code === 'ECONNRESET';
      const hint = mayNeedTls ? '. If the listener has TLS, use https:// and --ca.' : '';
      throw new CommandError(
        `${url.origin} cannot be reached: ${describeFailure(error)}${hint}`,
        EXIT.unreachable,
        isConnecting ? { code: 'not_connected' } : {},
      );
    });
    const { statusCode = 0 } = response;
    if (statusCode >= 200 && statusCode < 300) return response;
    const apiError = parseApiError(await json(response).catch(() => undefined));
    // A retry is safe, because the registry has changed nothing.
    if (apiError.code === REGISTRY_QUOTA_EXCEEDED) {
      if (retries === QUOTA_RETRIES_MAX)
        throw new CommandError(
          `${method} ${url.origin}${url.pathname} still exceeds a quota after ${retries} retries. Raise the quota or wait, then run the command again.`,
          EXIT.failed,
          apiError,
        );
      const seconds = Math.min(Math.max(1, Number(response.headers['retry-after']) || 0), TIMEOUT_MS / 1000);
      this.#io.err(`warning: a quota is exceeded; retrying in ${seconds} s.\n`);
      await sleep(seconds * 1000);
      return this.#send(method, path, { body, contentType, ...(signal && { signal }) }, retries + 1);
    }
    const message = apiError.message ?? `${url.origin}${url.pathname} returned HTTP ${statusCode}`;
    const hint =
      statusCode === 401 && !('authorization' in headers)
        ? ' (use --user, --cert or POLYLOG_TOKEN, or set POLYLOG_USER and POLYLOG_PASSWORD)'
        : '';
    // Request parameters come from the command line, so an invalid request is a usage error.
    const exitCode = apiError.code === 'invalid_request' ? EXIT.usage : EXIT.failed;
    throw new CommandError(message + hint, exitCode, apiError);
  }

  #throwInterrupted(error: unknown): never {
    throw new CommandError(
      `The response from ${this.#baseUrl.origin} was interrupted: ${describeFailure(error)}`,
      EXIT.unreachable,
    );
  }

  /** Iterates over a paginated list. */
  async *items<Item, Fields = unknown>(
    path: string,
    onPage?: (page: Fields) => unknown,
  ): AsyncGenerator<Item> {
    const separator = path.includes('?') ? '&' : '?';
    let cursor = '';
    do {
      const page = await this.request<Fields & Page<Item>>(
        'GET',
        `${path}${separator}limit=${PAGE_SIZE}${cursor === '' ? '' : `&cursor=${encodeURIComponent(cursor)}`}`,
      );
      onPage?.(page);
      yield* page.items;
      cursor = page.next ?? '';
    } while (cursor !== '');
  }
}

function authorizationHeader({ token, user, password }: Credentials): { authorization?: string } {
  if (token !== undefined) return { authorization: `Bearer ${token}` };
  if (user === undefined) return {};
  return { authorization: `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}` };
}

function describeFailure(error: unknown): string {
  // An aborted request has its reason in `cause`.
  return describeConnectionError(
    error instanceof Error && error.cause instanceof Error ? error.cause : error,
  );
}

interface ApiError {
  readonly code?: string;
  readonly field?: string;
  readonly message?: string;
  readonly hint?: string;
}

interface ErrorResponse {
  readonly error?: { readonly [member in keyof ApiError]?: unknown };
}

function parseApiError(body: unknown): ApiError {
  if (typeof body !== 'object' || body === null) return {};
  // The schema registry has Confluent's error format.
  if ('error_code' in body && !('error' in body))
    return { code: String(body.error_code), ...('message' in body && { message: String(body.message) }) };
  const { code, field, message, hint } = (body as ErrorResponse).error ?? {};
  if (typeof message !== 'string') return {};
  return {
    ...(typeof code === 'string' ? { code } : {}),
    ...(typeof field === 'string' ? { field } : {}),
    ...(typeof hint === 'string' ? { hint, message: `${message} (${hint})` } : { message }),
  };
}
