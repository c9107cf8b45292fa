// Completes the outbound QoS 2 exchanges of one connection with PUBREL and PUBCOMP.
import { UNRELEASED_PROPERTY } from '../../mapping/bridge-names.ts';
import type { LocalClient } from '../server/system/local-client.ts';
import type { Exchanges } from './exchanges.ts';
import type { RemoteConnection } from './remote-connection.ts';
import type { Capabilities, RemoteQos } from './remote-qos.ts';

interface ReleasesOptions {
  readonly local: LocalClient;
  readonly exchanges: Exchanges;
  readonly remote: RemoteConnection;
  readonly qos: RemoteQos;
  onCompleted(): void;
}

export class Releases {
  readonly #options: ReleasesOptions;
  readonly #open = new Set<number>();

  constructor(options: ReleasesOptions) {
    this.#options = options;
  }

  /** These exchanges still count towards the remote broker's Receive Maximum (section 4.9). */
  get count(): number {
    return this.#open.size;
  }

  /** Ends the exchange of a message that has left the queue. `mayBeHeld`: the broker may have its packet identifier. */
  finish(packetId: number, mayBeHeld: boolean): void {
    const { exchanges, remote } = this.#options;
    exchanges.markSent(packetId);
    if (!mayBeHeld) {
      this.#complete(packetId);
      return;
    }
    this.#open.add(packetId);
    // Store first: after PUBREL, the broker would treat a resent message as a new one.
    exchanges.stored().then(() => this.send(packetId), remote.fail);
  }

  /** Sends the PUBREL of an exchange whose state is stored. */
  send(packetId: number): void {
    const { remote, qos, onCompleted } = this.#options;
    const complete = () => {
      this.#complete(packetId);
      onCompleted();
    };
    this.#open.add(packetId);
    if (!qos.acceptsReleases) {
      complete();
      return;
    }
    remote.release(packetId, () => {
      qos.isProven = true;
      complete();
    });
  }

  #complete(packetId: number): void {
    this.#open.delete(packetId);
    this.#options.local.send({ cmd: 'pubcomp', messageId: packetId, reasonCode: 0 });
  }
}

/**
 * Releases the identifiers that a remote hub holds and the local session does not know, as after a restore. The hub would
 * discard the next message with such an identifier as a repetition.
 */
export async function releaseUnknown(
  remote: RemoteConnection,
  exchanges: Exchanges,
  { userProperties }: Capabilities,
): Promise<void> {
  const held = String(userProperties?.[UNRELEASED_PROPERTY] ?? '').match(/\d+/g) ?? [];
  const unknown = [...new Set(held.map(Number))].filter((packetId) => !exchanges.isSending(packetId));
  const released = unknown.map((packetId) => new Promise<void>((done) => remote.release(packetId, done)));
  await Promise.race([Promise.all(released), remote.ended]);
}
