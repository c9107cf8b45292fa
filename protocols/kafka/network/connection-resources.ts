// Charges one connection's memory and time to its owner.
import type { BufferAccount, ClientBuffers } from '../../../storage/base/client-buffers.ts';
import { yieldIfDue } from '../../../storage/base/scheduler.ts';
import type { WorkKind } from '../../../storage/base/work-scheduler.ts';
import type { CallResources } from '../api.ts';

/** A handler's results take about as much memory as the decoded request, twice over. */
const DECODED_COPIES = 3;

export class ConnectionResources {
  readonly account: BufferAccount;
  owner: string;
  /** Bytes held by requests that have no response yet. */
  requestBytes = 0;
  #bufferBytes = 0;

  constructor(
    buffers: ClientBuffers,
    { owner, onEvicted }: { readonly owner: string; readonly onEvicted: () => void },
  ) {
    this.account = buffers.open(owner, onEvicted);
    this.owner = owner;
  }

  setOwner(owner: string): void {
    this.owner = owner;
    this.account.setOwner(owner);
  }

  begin(frameBytes: number, kind: WorkKind): RequestResources {
    return new RequestResources(this, frameBytes, kind);
  }

  /** @param bufferBytes the memory held outside requests */
  report(bufferBytes = this.#bufferBytes): void {
    this.#bufferBytes = bufferBytes;
    this.account.set(bufferBytes + this.requestBytes);
  }
}

export class RequestResources implements CallResources {
  readonly #connection: ConnectionResources;
  readonly #kind: WorkKind;
  #requestBytes: number;
  #heldBytes = 0;

  constructor(connection: ConnectionResources, frameBytes: number, kind: WorkKind) {
    this.#connection = connection;
    this.#kind = kind;
    this.#requestBytes = frameBytes;
    connection.requestBytes += frameBytes;
  }

  addDecoded(bytes: number): void {
    this.#requestBytes += DECODED_COPIES * bytes;
    this.#connection.requestBytes += DECODED_COPIES * bytes;
  }

  hold(bytes: number): void {
    this.#connection.requestBytes += bytes - this.#heldBytes;
    this.#heldBytes = bytes;
    this.#connection.report();
  }

  room(): number {
    return this.#connection.account.room();
  }

  yieldIfDue(): Promise<void> | undefined {
    return yieldIfDue(this.#kind, this.#connection.owner);
  }

  /** Call once, when the response has been written. */
  end(): void {
    this.#connection.requestBytes -= this.#requestBytes + this.#heldBytes;
  }
}
