// Calls the public admin API. URLs are relative, so the page works under a reverse proxy's sub-path.

import type { SessionInfo } from '../../admin/auth/routes.ts';
import { Store } from '../state/store.ts';

export const API_ROOT = 'api/v1/';

export const session = new Store<SessionInfo | undefined>(undefined);
/** Why the session has ended, unless the user signed out. */
export const sessionEnd = new Store<string | undefined>(undefined);
/** Set while the hub cannot be reached or does not answer. */
export const outage = new Store<{ message: string; lastAnswerMs: number | undefined } | undefined>(undefined);
let lastAnswerMs: number | undefined;
/** Increases after a change or a reconnection, which reloads everything on screen. */
export const revision = new Store(0);

export class ApiError extends Error {
  /** 0 if the hub could not be reached. */
  readonly status: number;
  /** The parameter that the hub refused. */
  readonly field: string | undefined;

  constructor(status: number, message: string, field?: string) {
    super(message);
    this.field = field;
    this.status = status;
  }
}

/** A template tag that percent-encodes each value as a path segment. */
export function path(texts: TemplateStringsArray, ...values: readonly (string | number)[]): string {
  return String.raw(texts, ...values.map(encodeURIComponent));
}

export function reloadAll(): void {
  revision.set(revision.value + 1);
}

/**
 * @param url relative to the API's root, or with a leading slash to the listener's root, where the schema registry is
 * @throws ApiError unless the response is successful
 */
export async function request(url: string, init: RequestInit = {}): Promise<Response> {
  // The browser would resolve a dot segment, even if percent-encoded, and address a different resource.
  if (/^[^?]*\/\.\.?([/?]|$)/.test(url))
    throw new ApiError(400, 'A browser cannot address the names "." and "..".');
  const response = await fetch(url.startsWith('/') ? `.${url}` : API_ROOT + url, init).catch(
    (error: unknown) => {
      throw init.signal?.aborted ? error : unreachable();
    },
  );
  if (response.ok) {
    lastAnswerMs = Date.now();
    if (outage.value) reloadAll();
    outage.set(undefined);
    return response;
  }
  const { status } = response;
  const body = await response.json().catch(() => ({}));
  const error = body.error ?? (body.error_code === undefined ? undefined : body);
  // A response without the API's error body comes from a proxy.
  if (error?.message === undefined)
    throw status >= 502 ? unreachable() : new ApiError(status, `HTTP ${status}`);
  if (status === 401 && !url.startsWith('auth/')) void loadSession().catch(() => undefined);
  const message = error.hint === undefined ? error.message : `${error.message} (${error.hint})`;
  throw new ApiError(status, message, error.field);
}

function unreachable(): ApiError {
  const message = 'The hub cannot be reached.';
  outage.set({ message, lastAnswerMs });
  return new ApiError(0, message);
}

/** Call when a request has waited this long. It may only be queued behind others, so any recent answer counts. */
export function noteSilence(waitedMs: number): void {
  if (lastAnswerMs === undefined || Date.now() - lastAnswerMs >= waitedMs)
    outage.set({ message: 'The hub does not answer.', lastAnswerMs });
}

export async function get<T>(url: string, signal: AbortSignal | null = null): Promise<T> {
  return (await request(url, { signal })).json();
}

/** Sends a request that changes nothing, such as a dry run. Changes go through `changes.ts`. */
export async function query<T>(method: string, url: string, body?: object): Promise<T> {
  const headers = new Headers(body === undefined ? {} : { 'content-type': 'application/json' });
  if (session.value?.csrfToken) headers.set('x-csrf-token', session.value.csrfToken);
  const response = await request(url, { method, headers, body: body ? JSON.stringify(body) : null });
  return response.status === 204
    ? (undefined as T)
    : response.json().catch(() => Promise.reject(unreachable()));
}

const sessionLoads = { started: 0, applied: 0 };
let isSigningOut = false;

export async function signOut(): Promise<void> {
  isSigningOut = true;
  try {
    await query('POST', 'auth/logout');
    await loadSession();
  } finally {
    isSigningOut = false;
  }
}

/** Ignores an overtaken response, which could undo a login or logout on screen. */
export async function loadSession(signal: AbortSignal | null = null): Promise<void> {
  const sequence = ++sessionLoads.started;
  const loaded = await get<SessionInfo>('auth/session', signal);
  if (sequence < sessionLoads.applied) return;
  sessionLoads.applied = sequence;
  if (loaded.user !== null) sessionEnd.set(undefined);
  else if (session.value?.user && !isSigningOut)
    sessionEnd.set(
      loaded.instanceId === session.value.instanceId
        ? 'Your session has expired, or your login was changed.'
        : 'Your session has ended, because the hub has restarted or another node now answers.',
    );
  if (JSON.stringify(loaded) !== JSON.stringify(session.value)) session.set(loaded);
}

/** Yields the complete parts of a streamed body, one array per network chunk. */
export async function* splitBody(response: Response, separator: string): AsyncGenerator<string[]> {
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  // Only the end of an incomplete part can begin a separator. Searching all of it again would take quadratic time.
  let searched = '';
  let overlap = '';
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const parts = (overlap + chunk.value).split(separator);
    const rest = parts.pop()!;
    if (parts.length > 0) {
      parts[0] = searched + parts[0];
      searched = '';
    }
    const overlapStart = Math.max(0, rest.length - separator.length + 1);
    searched += rest.slice(0, overlapStart);
    overlap = rest.slice(overlapStart);
    yield parts;
  }
}
