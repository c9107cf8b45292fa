// Parses PROXY protocol headers, versions 1 and 2 (haproxy.org, proxy-protocol.txt), in which a load balancer passes on
// the client's address.
import { isIP } from 'node:net';

export type ProxyHeader =
  | { readonly kind: 'need-more' }
  | { readonly kind: 'malformed'; readonly reason: string }
  /** `address` is undefined for the proxy's own connections and for unknown sources. */
  | { readonly kind: 'complete'; readonly length: number; readonly address: string | undefined };

/** Maximum length of a version 1 header, from the specification. */
const V1_HEADER_BYTES_MAX = 107;
const V2_SIGNATURE = Buffer.from('\r\n\r\n\0\r\nQUIT\n', 'latin1');
/** Version 2: signature, version and command, address family, length. */
const V2_FIXED_BYTES = V2_SIGNATURE.length + 4;
/** Limit for version 2 addresses and TLVs. The protocol allows 65,535. */
const PAYLOAD_BYTES_MAX = 4096;

const NEED_MORE: ProxyHeader = { kind: 'need-more' };

export function readProxyHeader(bytes: Buffer): ProxyHeader {
  if (matchesPrefix(bytes, V2_SIGNATURE))
    return bytes.length < V2_FIXED_BYTES ? NEED_MORE : readV2Header(bytes);
  if (matchesPrefix(bytes, V1_PREFIX)) return readV1Header(bytes);
  return malformed('missing PROXY header');
}

const V1_PREFIX = Buffer.from('PROXY ');

/** Compares up to the length of the shorter buffer. */
function matchesPrefix(bytes: Buffer, start: Buffer): boolean {
  const length = Math.min(bytes.length, start.length);
  return bytes.compare(start, 0, length, 0, length) === 0;
}

function malformed(reason: string): ProxyHeader {
  return { kind: 'malformed', reason };
}

function readV1Header(bytes: Buffer): ProxyHeader {
  const end = bytes.subarray(0, V1_HEADER_BYTES_MAX).indexOf('\r\n');
  if (end < 0) {
    return bytes.length < V1_HEADER_BYTES_MAX ? NEED_MORE : malformed('PROXY v1 header is too long');
  }
  const words = bytes.toString('latin1', 0, end).split(' ');
  const length = end + 2;
  if (words[1] === 'UNKNOWN') return { kind: 'complete', length, address: undefined };
  const [, family, source = '', destination = '', ...ports] = words;
  const version = family === 'TCP4' ? 4 : family === 'TCP6' ? 6 : -1;
  const isValid =
    isIP(source) === version && isIP(destination) === version && ports.length === 2 && ports.every(isPort);
  return isValid ? { kind: 'complete', length, address: source } : malformed('invalid PROXY v1 header');
}

function isPort(text: string): boolean {
  return /^(?:0|[1-9][0-9]{0,4})$/.test(text) && Number(text) <= 65_535;
}

const COMMAND = { LOCAL: 0x20, PROXY: 0x21 } as const;
const FAMILY = { UNSPECIFIED: 0x00, TCP4: 0x11, TCP6: 0x21, UNIX: 0x31 } as const;
const ADDRESS_BYTES: ReadonlyMap<number, number> = new Map([
  [FAMILY.UNSPECIFIED, 0],
  [FAMILY.TCP4, 12],
  [FAMILY.TCP6, 36],
  [FAMILY.UNIX, 216],
]);

function readV2Header(bytes: Buffer): ProxyHeader {
  const command = bytes[V2_SIGNATURE.length]!;
  const family = bytes[V2_SIGNATURE.length + 1]!;
  const payloadBytes = bytes.readUInt16BE(V2_SIGNATURE.length + 2);
  if (command !== COMMAND.LOCAL && command !== COMMAND.PROXY) return malformed('invalid PROXY v2 command');
  if (payloadBytes > PAYLOAD_BYTES_MAX)
    return malformed(`PROXY v2 header is too long (${payloadBytes} bytes)`);
  const length = V2_FIXED_BYTES + payloadBytes;
  if (bytes.length < length) return NEED_MORE;
  if (command === COMMAND.LOCAL) return { kind: 'complete', length, address: undefined };
  const addressBytes = ADDRESS_BYTES.get(family);
  if (addressBytes === undefined || payloadBytes < addressBytes) return malformed('invalid PROXY v2 address');
  return { kind: 'complete', length, address: readSourceAddress(family, bytes.subarray(V2_FIXED_BYTES)) };
}

function readSourceAddress(family: number, addresses: Buffer): string | undefined {
  if (family === FAMILY.TCP4) return addresses.subarray(0, 4).join('.');
  if (family !== FAMILY.TCP6) return undefined;
  const groups = Array.from({ length: 8 }, (_, index) => addresses.readUInt16BE(index * 2).toString(16));
  return groups.join(':');
}
