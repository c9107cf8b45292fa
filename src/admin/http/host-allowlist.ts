// Guards against DNS rebinding: a web site that points its own name at this machine can read responses as same-origin.
// Such requests carry the site's name in the Host header.
import { isIP } from 'node:net';
import { isLoopback, isWildcard } from '../../config/address.ts';
import type { ListenerConfig } from '../../config/broker-config.ts';

/** Checks a Host header. A missing header is allowed, because browsers always send one. */
export function isHostAllowed(
  header: string | undefined,
  { host, hosts }: Pick<ListenerConfig, 'host' | 'hosts'>,
): boolean {
  // A non-loopback listener may be known by any name, unless `hosts` restricts it.
  if (header === undefined || (hosts === undefined && !isLoopback(host))) return true;
  const name = hostName(header);
  if (isLoopback(name) || name === host.toLowerCase()) return true;
  if (isWildcard(host) && isIP(name) !== 0) return true;
  return hosts?.some((allowed) => allowed.toLowerCase() === name) === true;
}

/** Strips the port, IPv6 brackets and a trailing dot (RFC 1034 §3.1). */
export function hostName(header: string): string {
  const name = /^\[([^\]]*)\]/.exec(header)?.[1] ?? header.replace(/:\d*$/, '').replace(/\.$/, '');
  return name.toLowerCase();
}
