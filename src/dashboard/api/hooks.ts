import { useEffect, useState } from 'preact/hooks';
import { Store, useStore } from '../state/store.ts';
import { ApiError, get, revision, session } from './client.ts';
import type { Role } from './types.ts';

const POLL_MS = 3000;
const ROLES: readonly (Role | null)[] = [null, 'viewer', 'operator', 'admin'];

export interface Resource<T> {
  readonly data?: T | undefined;
  readonly error?: Error | undefined;
}

/** The cluster nodes that are missing from each response on screen. */
const missingNodes = new Store<readonly (readonly number[])[]>([]);

export function useUnavailableNodes(): number[] {
  return [...new Set(useStore(missingNodes).flat())].sort((left, right) => left - right);
}

function useNodeNotice(response: unknown): void {
  const nodes = (response as { unavailableNodes?: number[] } | undefined)?.unavailableNodes;
  useEffect(() => {
    if (nodes === undefined) return undefined;
    missingNodes.set([...missingNodes.value, nodes]);
    return () => missingNodes.set(missingNodes.value.filter((other) => other !== nodes));
  }, [nodes?.join()]);
}

/** A refresh behind a dialog could move or remove the row that owns the dialog. */
function isPollingPaused(): boolean {
  return document.hidden || document.querySelector('dialog[open]') !== null;
}

/** Loads a URL and polls it while the tab is visible. With `pollMs` 0, it reloads only on a new `revision`. */
export function useApi<T>(url: string, pollMs = POLL_MS): Resource<T> {
  const [state, setState] = useState<Resource<T> & { url?: string }>({});
  const currentRevision = useStore(revision);
  useEffect(() => {
    const abort = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    const schedule = () => {
      if (pollMs > 0) timer = setTimeout(() => (isPollingPaused() ? schedule() : load()), pollMs);
    };
    const load = async () => {
      const result: Resource<T> = await get<T>(url, abort.signal).then(
        (data) => ({ data }),
        (error: Error) => ({ error }),
      );
      if (abort.signal.aborted) return;
      // During an outage the last data stays on screen, below the shell's warning.
      const isOutage = result.error instanceof ApiError && result.error.status === 0;
      setState((last) => (isOutage && last.url === url ? last : { url, ...result }));
      schedule();
    };
    void load();
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [url, pollMs, currentRevision]);
  useNodeNotice(state.data);
  return state.url === url ? state : {};
}

/** Whether the user has at least this role. It only hides controls; the hub enforces access. */
export function useRole(role: Role): boolean {
  const current = useStore(session);
  return current !== undefined && (!current.security || ROLES.indexOf(current.role) >= ROLES.indexOf(role));
}

export function useDebounced<T>(value: T, delayMs = 200): T {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), delayMs);
    return () => clearTimeout(timer);
  }, [value, delayMs]);
  return settled;
}

/** A user without a role may publish as far as the access rules allow. */
export function useMayPublish(): boolean {
  return useStore(session)?.role !== 'viewer';
}
