// The open connections of a listener that have a verified client certificate.

import type { ClientTrust, Invalidity, VerifiedClient } from './client-trust.ts';
import type { ClientSocket } from './socket-source.ts';

export interface CertifiedConnection {
  readonly socket: ClientSocket;
  readonly remoteAddress: string;
  readonly name: string | undefined;
  client: VerifiedClient;
}

export class CertifiedConnections {
  readonly #connections = new Set<CertifiedConnection>();

  add(connection: CertifiedConnection): void {
    this.#connections.add(connection);
    connection.socket.once('close', () => this.#connections.delete(connection));
  }

  /**
   * Removes and returns the connections whose certificate is no longer valid.
   * @param trust undefined if the listener has no authorities now. Each connection then keeps its own.
   */
  takeInvalid(trust: ClientTrust | undefined, nowMs: number): [CertifiedConnection, Invalidity][] {
    const invalid: [CertifiedConnection, Invalidity][] = [];
    for (const connection of this.#connections) {
      const result = (trust ?? connection.client.path.trust).recheck(connection.client, nowMs);
      if (typeof result === 'string') invalid.push([connection, result]);
      else connection.client = result;
    }
    for (const [connection] of invalid) this.#connections.delete(connection);
    return invalid;
  }
}
