// The addresses at which clients reach the hub, and command lines that use them.
import { useApi } from './hooks.ts';
import type { Page } from './types.ts';

export interface Endpoint {
  protocol: string;
  host: string;
  port: number;
  tls: boolean;
  /** Absent if the certificate is not from the CA in the hub's ca.pem. */
  caCertificate?: string;
}

const isLoopback = (host: string): boolean => /^(127\.|::1$|localhost$)/.test(host);
const rank = ({ host, tls }: Endpoint): number => (isLoopback(host) ? 0 : 2) + Number(tls);

/** The listener that other machines should use, as `polylog devices add` chooses it. Undefined while it loads, or if there is none. */
export function useEndpoint(protocol: 'mqtt' | 'kafka'): Endpoint | undefined {
  const listeners = useApi<Page<Endpoint>>('listeners', 0).data?.items;
  // An embedded hub has no configuration to show.
  const { data, error } = useApi<{ values: { key: string; value: unknown }[] }>('config', 0);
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
