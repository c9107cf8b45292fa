// The names by which a bridge recognises its remote session and its own messages. Gateways that are cloned from one
// data directory share the cluster ID and the bridge's name, so the remote prefix is part of both.
import { createHash } from 'node:crypto';
import type { BridgeDirection, BridgeOptions } from '../../port/index.ts';

/** 36 bits. A collision would drop messages as loops, but only between two crossings on one message's path. */
const MARKER_LENGTH = 6;
const PREFIX_HASH_LENGTH = 12;

/** @param dependsOnPrefix false for a bridge whose stored session has an ID without the hash, which it must keep */
export function remoteClientId(clusterId: string, bridge: BridgeOptions, dependsOnPrefix: boolean): string {
  const { clientId, name, remotePrefix } = bridge;
  const hash = createHash('sha256').update(remotePrefix).digest('hex').slice(0, PREFIX_HASH_LENGTH);
  return (
    clientId ?? `polylog-${clusterId}-${name}${dependsOnPrefix && remotePrefix !== '' ? `-${hash}` : ''}`
  );
}

/** The values of `polylog.via`. Only their own bridge interprets them. Stored messages can have the long one. */
export function loopMarkers(
  clusterId: string,
  { name, remotePrefix }: BridgeOptions,
  direction: BridgeDirection,
): [short: string, long: string] {
  const long = `${clusterId}/${name}/${direction}`;
  const hash = createHash('sha256').update(`${long}/${remotePrefix}`).digest('base64url');
  return [hash.slice(0, MARKER_LENGTH), long];
}
