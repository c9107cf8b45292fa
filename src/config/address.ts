// Parses and classifies `host:port` and `[IPv6]:port` addresses.
import { isIP } from 'node:net';

export interface Address {
  readonly host: string;
  readonly port: number;
}

/** Unencrypted schemes only: ignoring `SSL://` would open a plaintext port where the user expects TLS. */
const PLAINTEXT_URL = /^(?:plaintext|kafka|tcp|mqtt|ws|http):\/\/([^/]*)\/?$/i;

/** Parses `host:port`, optionally with a scheme such as `PLAINTEXT://`. The host is not looked up. */
export function parseAddress(text: string): Address | undefined {
  // Kafka's `PLAINTEXT://:9092` listens on all interfaces.
  const authority = PLAINTEXT_URL.exec(text)?.[1]?.replace(/^:/, '0.0.0.0:') ?? text;
  const match = /^(?:\[([0-9A-Fa-f:.%]+)\]|([^\s:[\]/]+)):(\d{1,5})$/.exec(authority);
  if (!match) return undefined;
  const host = match[1] ?? match[2]!;
  const port = Number(match[3]);
  return port <= 65_535 ? { host, port } : undefined;
}

export function formatAddress({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Matches loopback IP addresses and `localhost` (RFC 6761 §6.3), without a DNS lookup. */
export function isLoopback(host: string): boolean {
  const normalized = host.toLowerCase().replace(/^::ffff:/, '');
  return normalized === 'localhost' || normalized === '::1' || /^127(?:\.\d{1,3}){3}$/.test(normalized);
}

/** A wildcard address can be bound but not advertised. */
export function isWildcard(host: string): boolean {
  return host === '*' || /^0+(?:\.0+){0,3}$/.test(host) || /^[0:]+$/.test(host) || host === '::ffff:0.0.0.0';
}

/** Matches a host name or an IP address that a client can connect to. */
export function isHost(text: string): boolean {
  return !isWildcard(text) && (isIP(text) !== 0 || /^\w[\w.-]{0,252}$/.test(text));
}

/** Matches an IP address or a CIDR range such as `10.0.0.0/8`. */
export function isNetwork(text: string): boolean {
  const [address = '', prefix, ...extra] = text.split('/');
  const bits = { 4: 32, 6: 128 }[isIP(address)];
  if (bits === undefined || extra.length > 0) return false;
  return prefix === undefined || (/^[0-9]{1,3}$/.test(prefix) && Number(prefix) <= bits);
}

/** Compares host names as DNS does, without resolving them. */
export function isSameAddress(left: Address, right: Address): boolean {
  const hostOf = ({ host }: Address) => host.toLowerCase().replace(/\.$/, '');
  return left.port === right.port && hostOf(left) === hostOf(right);
}
