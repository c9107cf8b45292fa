// Matches IP addresses against addresses and CIDR ranges, such as "::1" and "10.0.0.0/8".
import { BlockList, isIP } from 'node:net';

export interface AddressList {
  has(address: string | undefined): boolean;
}

/** @throws RangeError if an entry is invalid */
export function addressList(texts: readonly string[]): AddressList {
  const list = new BlockList();
  for (const text of texts) {
    const [address = '', prefix, ...extraParts] = text.split('/');
    const family = ipFamily(address);
    if (family === undefined || extraParts.length > 0)
      throw new RangeError(`"${text}" is not an IP address or CIDR range`);
    if (prefix === undefined) list.addAddress(address, family);
    else list.addSubnet(address, parsePrefixLength(text, prefix, family), family);
  }
  return {
    has: (address) => {
      const normalizedAddress = plainAddress(address);
      const family = ipFamily(normalizedAddress);
      return family !== undefined && list.check(normalizedAddress, family);
    },
  };
}

/** Converts an IPv4-mapped IPv6 address (`::ffff:1.2.3.4`) to plain IPv4, which every client can use. */
export function plainAddress(address = ''): string {
  return address.replace(/^::ffff:(?=[0-9.]+$)/i, '');
}

function parsePrefixLength(text: string, prefix: string, family: 'ipv4' | 'ipv6'): number {
  const bits = /^[0-9]{1,3}$/.test(prefix) ? Number(prefix) : Number.NaN;
  if (!(bits <= (family === 'ipv4' ? 32 : 128)))
    throw new RangeError(`"${text}" has an invalid CIDR prefix length`);
  return bits;
}

function ipFamily(address: string): 'ipv4' | 'ipv6' | undefined {
  const version = isIP(address);
  return version === 4 ? 'ipv4' : version === 6 ? 'ipv6' : undefined;
}
