// The CLI's client for the admin API.
import type { Command } from 'commander';
import { outputOption } from './arguments.ts';
import { type CliIo, EXIT } from './terminal/cli-io.ts';

export interface AdminOptions {
  readonly admin?: string;
  readonly output: 'table' | 'json';
}

const DEFAULT_URL = 'http://127.0.0.1:9640';
const TIMEOUT_MS = 60_000;
const PAGE_ITEMS = 1_000;

export function addAdminOptions(command: Command): Command {
  return command
    .option(
      '--admin <url>',
      `the hub's admin API, as a URL or host:port (default: POLYLOG_ADMIN, else ${DEFAULT_URL})`,
    )
    .addOption(outputOption('table'));
}

/** Parses a URL, or `host:port` with `defaultScheme`. Returns undefined for anything else. */
export function parseAddress(text: string, defaultScheme: string): URL | undefined {
  const url = /^[^/]+:\d+\/?$/.test(text) ? `${defaultScheme}://${text}` : text;
  return URL.canParse(url) ? new URL(url) : undefined;
}

/** Ends a command with a message on stderr and an exit code. */
export class CommandError extends Error {
  readonly exitCode: number;
  /** The API's error code, if it rejected the request. */
  readonly code: string | undefined;
  /** The request parameter that the API rejected. */
  readonly field: string | undefined;

  constructor(
    message: string,
    exitCode: number = EXIT.failed,
    { code, field }: Pick<ApiError, 'code' | 'field'> = {},
  ) {
    super(message);
    this.name = 'CommandError';
    this.exitCode = exitCode;
    this.code = code;
    this.field = field;
  }
}

/** Runs a command and returns its exit code. */
export async function withAdmin(
  options: AdminOptions,
  io: CliIo,
  run: (admin: AdminClient) => Promise<void>,
): Promise<number> {
  try {
    await run(new AdminClient(options, io));
    return EXIT.done;
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    io.err(`${error.message}\n`);
    return error.exitCode;
  }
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
  readonly #base: URL;
  readonly #token: string | undefined;

  constructor({ admin }: AdminOptions, { environment }: Pick<CliIo, 'environment'>) {
    const address = admin ?? environment['POLYLOG_ADMIN'] ?? DEFAULT_URL;
    const url = parseAddress(address, 'http');
    if (url === undefined || !/^https?:$/.test(url.protocol))
      throw new CommandError(`Invalid admin URL "${address}". Use a URL such as ${DEFAULT_URL}.`, EXIT.usage);
    this.#base = url;
    this.#token = environment['POLYLOG_TOKEN'];
  }

  /** Returns the JSON response body without validating it. `path` must be URL-encoded. */
  async request<Body>(method: Method, path: string, request: Request = {}): Promise<Body> {
    const response = await this.#send(method, path, request);
    const text = await response.text().catch((error) => this.#throwInterrupted(error));
    try {
      return (response.status === 204 ? undefined : JSON.parse(text)) as Body;
    } catch {
      throw new CommandError(
        `${this.#base.origin} did not answer with JSON. Check that it is the hub's admin API.`,
        EXIT.unreachable,
      );
    }
  }

  /** Streams the response as lines without terminators. */
  async *lines(path: string, request: Request = {}): AsyncGenerator<string> {
    let rest = '';
    try {
      const { body } = await this.#send('GET', path, request);
      if (body === null) return;
      for await (const chunk of body.pipeThrough(new TextDecoderStream())) {
        const lines = (rest + chunk).split('\n');
        rest = lines.pop() ?? '';
        yield* lines;
      }
    } catch (error) {
      if (request.signal?.aborted === true) return;
      if (error instanceof CommandError) throw error;
      this.#throwInterrupted(error);
    }
    if (rest !== '') yield rest;
  }

  async #send(
    method: Method,
    path: string,
    { body, contentType = 'application/json', signal }: Request,
  ): Promise<Response> {
    const url = new URL(path, this.#base);
    const headers = {
      ...(this.#token === undefined ? {} : { authorization: `Bearer ${this.#token}` }),
      ...(body === undefined ? {} : { 'content-type': contentType }),
    };
    const isJson = contentType === 'application/json';
    const response = await fetch(url, {
      method,
      headers,
      signal: signal ?? AbortSignal.timeout(TIMEOUT_MS),
      ...(body === undefined ? {} : { body: isJson ? JSON.stringify(body) : String(body) }),
    }).catch((error) => {
      throw new CommandError(`${this.#base.origin} cannot be reached: ${reasonOf(error)}`, EXIT.unreachable);
    });
    if (response.ok) return response;
    const apiError = parseApiError(await response.json().catch(() => undefined));
    // Request parameters come from the command line, so an invalid request is a usage error.
    const exitCode = apiError.code === 'invalid_request' ? EXIT.usage : EXIT.failed;
    throw new CommandError(apiError.message ?? `${url} returned HTTP ${response.status}`, exitCode, apiError);
  }

  #throwInterrupted(error: unknown): never {
    throw new CommandError(
      `The response from ${this.#base.origin} was interrupted: ${reasonOf(error)}`,
      EXIT.unreachable,
    );
  }

  /** Iterates over a paginated list. */
  async *items<Item>(path: string): AsyncGenerator<Item> {
    const separator = path.includes('?') ? '&' : '?';
    let cursor = '';
    do {
      const page = await this.request<{ items: Item[]; next: string | null }>(
        'GET',
        `${path}${separator}limit=${PAGE_ITEMS}${cursor === '' ? '' : `&cursor=${encodeURIComponent(cursor)}`}`,
      );
      yield* page.items;
      cursor = page.next ?? '';
    } while (cursor !== '');
  }
}

function reasonOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  // fetch reports only "fetch failed"; the reason is in `cause`.
  return error.cause instanceof Error && error.cause.message !== '' ? error.cause.message : error.message;
}

interface ApiError {
  readonly code?: string;
  readonly field?: string;
  readonly message?: string;
}

interface ErrorResponse {
  readonly error?: { readonly [member in keyof ApiError | 'hint']?: unknown };
}

function parseApiError(body: unknown): ApiError {
  if (typeof body !== 'object' || body === null) return {};
  const { code, field, message, hint } = (body as ErrorResponse).error ?? {};
  if (typeof message !== 'string') return {};
  return {
    ...(typeof code === 'string' ? { code } : {}),
    ...(typeof field === 'string' ? { field } : {}),
    message: typeof hint === 'string' ? `${message} (${hint})` : message,
  };
}
