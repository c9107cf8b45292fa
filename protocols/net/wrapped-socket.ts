// Finds the TCP socket that a server's TLS socket wraps. Node has no public accessor for it.
import { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { noteMissing } from '../../storage/base/node-internals.ts';

let hasSeenParent = false;
/** The open sockets that were wrapped before Node was known to have the private field. */
const byEndpoints = new Map<string, Socket>();

/** Call before a TLS socket is created for `tcp`. */
export function noteWrapped(tcp: Socket): void {
  const endpoints = hasSeenParent ? undefined : endpointsOf(tcp);
  if (endpoints === undefined) return;
  byEndpoints.set(endpoints, tcp);
  tcp.once('close', () => byEndpoints.get(endpoints) === tcp && byEndpoints.delete(endpoints));
}

/** Returns undefined only if Node lacks the private field, and the connection is closed. */
export function tcpOf(socket: TLSSocket): Socket | undefined {
  const { _parent: parent } = socket as TLSSocket & { readonly _parent?: unknown };
  if (parent instanceof Socket) {
    hasSeenParent = true;
    return parent;
  }
  noteMissing('TLSSocket._parent');
  return byEndpoints.get(endpointsOf(socket) ?? '');
}

function endpointsOf({ remoteAddress, remotePort, localAddress, localPort }: Socket): string | undefined {
  return remotePort === undefined ? undefined : `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;
}
