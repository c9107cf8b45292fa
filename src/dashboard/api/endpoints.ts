// The addresses at which clients reach the hub, and command lines that use them.

import type { Page } from '../../admin/http/paging.ts';
import type { ConfigValues } from '../../admin/node/config.ts';
import type { ListenerItem } from '../../admin/node/info.ts';
import { useApi } from './hooks.ts';

const isLoopback = (host: string): boolean => /^(127\.|::1$|localhost$)/.test(host);
const rank = ({ host, tls }: ListenerItem): number => (isLoopback(host) ? 0 : 2) + Number(tls);

/** The listener that other machines should use, as `polylog devices add` chooses it. Undefined while it loads, or if there is none. */
export function useEndpoint(protocol: 'mqtt' | 'kafka'): ListenerItem | undefined {
  const listeners = useApi<Page<ListenerItem>>('listeners', 0).data?.items;
  // An embedded hub has no configuration to show.
  const { data, error } = useApi<ConfigValues>('config', 0);
  const [best] = (listeners ?? [])
    .filter((each) => each.protocol === protocol)
    .sort((a, b) => rank(b) - rank(a));
  if (best === undefined || (data ?? error) === undefined) return undefined;
  const publicHost = data?.values.find(({ key }) => key === 'server.public_host')?.value;
  const isWildcard = ['0.0.0.0', '::'].includes(best.host);
  return {
    ...best,
    host: String(publicHost ?? (isWildcard ? location.hostname.replace(/[[\]]/g, '') : best.host)),
  };
}
