// The Origin check of the WebSocket handshake, which keeps web pages from using a visitor's access to the broker.
//
// Some client libraries, such as Paho Python, send the broker's own address as Origin. So does a page that has pointed its
// DNS name at the broker (DNS rebinding), so an Origin that equals Host is not sufficient by itself.
import type { IncomingHttpHeaders } from 'node:http';
import { isIP } from 'node:net';

export interface OriginPolicy {
  /** Origins of the web pages that may connect; `*` allows any. */
  readonly origins: readonly string[];
  /** The host that the listener is bound to. */
  readonly host: string;
}

/** Browsers add these to a handshake, and the WebSocket API gives a page no way to remove them. */
const BROWSER_HEADERS = [
  'user-agent',
  'accept-language',
  'cache-control',
  'pragma',
  'sec-websocket-extensions',
];

export function isOriginAllowed(headers: IncomingHttpHeaders, policy: OriginPolicy): boolean {
  const { origin, host } = headers;
  if (origin === undefined || policy.origins.includes('*') || policy.origins.includes(origin)) return true;
  if (host === undefined || (origin !== `http://${host}` && origin !== `https://${host}`)) return false;
  // Paho omits the brackets around an IPv6 address.
  const name = host
    .replace(/:\d+$/, '')
    .replace(/^\[(.*)\]$/, '$1')
    .toLowerCase();
  // DNS rebinding cannot affect an IP address, localhost or the listener's own host name.
  if (isIP(name) !== 0 || name === 'localhost' || name === policy.host.toLowerCase()) return true;
  // Remote clients may use any name, such as a container's service name, so allow them unless they are browsers.
  return !isLoopback(policy.host) && BROWSER_HEADERS.every((header) => headers[header] === undefined);
}

function isLoopback(host: string): boolean {
  return /^(localhost|::1|(::ffff:)?127(\.\d+){3})$/i.test(host);
}
