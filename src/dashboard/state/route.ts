// Routes live in the URL fragment (`#/records?topic=plant`), so the page works under any path prefix.
import { Store, useStore } from './store.ts';

export type Query = Readonly<Record<string, string | number | boolean | undefined>>;

const route = new Store(parseRoute());
addEventListener('hashchange', () => route.set(parseRoute()));

function parseRoute() {
  const [, screen, query] = /^#\/(\w*)\??(.*)$/.exec(location.hash) ?? [];
  const params = Object.fromEntries(new URLSearchParams(query));
  if (screen === 'mqtt' && params['tab'] === 'clients')
    return { screen: 'devices', params: deviceParams(params) };
  return { screen: screen || 'overview', params };
}

/** Translates a bookmark of the MQTT screen's former list of connected clients. */
function deviceParams({ sort, search }: Record<string, string>): Record<string, string> {
  return {
    state: 'connected',
    ...(sort && { sort: sort.replace('backlog', 'queued') }),
    ...(search && { search }),
  };
}

/** Omits undefined parameters. */
export function withQuery(path: string, query: Query): string {
  const params = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) if (value !== undefined) params.set(name, String(value));
  return params.size === 0 ? path : `${path}${path.includes('?') ? '&' : '?'}${params}`;
}

export function link(screen: string, params: Query = {}): string {
  return withQuery(`./#/${screen}`, params);
}

/** Links to the current screen with some parameters changed. An empty string removes a parameter. */
export function linkWith(changes: Query): string {
  const params = Object.entries({ ...route.value.params, ...changes }).filter(([, value]) => value !== '');
  return link(route.value.screen, Object.fromEntries(params));
}

export function navigate(url: string, mode: 'pushState' | 'replaceState' = 'pushState'): void {
  history[mode](null, '', url);
  route.set(parseRoute());
}

export function setParams(changes: Query): void {
  navigate(linkWith(changes));
}

export function useScreen(): string {
  return useStore(route).screen;
}

export function useParams<Name extends string>(): Partial<Record<Name, string>> {
  return useStore(route).params as Partial<Record<Name, string>>;
}
