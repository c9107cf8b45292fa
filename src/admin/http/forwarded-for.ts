// Finds the address of a client behind trusted reverse proxies, from the X-Forwarded-For header.
import { isIP } from 'node:net';
import { type AddressList, addressList, plainAddress } from '../../../protocols/net/address-list.ts';

/** Matches `from` in deny rules, but not in allow rules. */
const UNKNOWN_ADDRESS = 'unknown';
/** Some proxies add the client's port: "192.0.2.7:4000" or "[2001:db8::7]:4000". */
const WITH_PORT = /^(?:\[([^\]]+)\](?::\d+)?|([\d.]+):\d+)$/;
const HOPS_MAX = 32;

const compiledLists = new WeakMap<readonly string[], AddressList>();

/**
 * Returns the nearest address that is not a trusted proxy. Each proxy appends the address that connected to it, so the
 * entries to the left of that one were written by the client.
 */
export function clientAddress(
  peerAddress: string,
  header: string | string[] | undefined,
  trustedProxies: readonly string[] | undefined,
): string {
  if (trustedProxies === undefined || !header) return peerAddress;
  const trusted = compiledLists.getOrInsertComputed(trustedProxies, () => addressList(trustedProxies));
  const hops = String(header).split(',').slice(-HOPS_MAX);
  let address = peerAddress;
  while (hops.length > 0 && trusted.has(address)) address = parseHop(hops.pop()!.trim());
  return address;
}

function parseHop(text: string): string {
  const [, ipv6, ipv4] = WITH_PORT.exec(text) ?? [];
  const [address = ''] = (ipv6 ?? ipv4 ?? text).split('%', 1);
  return isIP(address) === 0 ? UNKNOWN_ADDRESS : plainAddress(address);
}
