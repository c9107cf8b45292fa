// One connection's part of the hub-wide budgets for input, output, wills and login rules.

import type { FairShare } from '../../../../storage/base/fair-share.ts';
import type { Owner } from '../../../access/owners.ts';
import { MqttError } from '../../errors.ts';
import { REASON } from '../../reason-codes.ts';
import { FREE_INPUT_BYTES, type InputBudget, type InputHolder } from './input-budget.ts';
import {
  type BudgetedOutput,
  FREE_OUTPUT_BYTES,
  type OutputBudget,
  type OutputHolder,
} from './output-budget.ts';

/** All connections that have not logged in count as one user. No real user has this name. */
const NOT_LOGGED_IN = '';

export interface BufferBudgets {
  readonly input: InputBudget;
  readonly output: OutputBudget;
}

interface BufferedConnection {
  readonly session:
    | { readonly owner: Owner; readonly clientId: string; heldOutputBytes(): number }
    | undefined;
  readonly output: BudgetedOutput;
  /** Output may be possible again. */
  onDrain(): void;
  /** Closes the connection and drops its input. */
  evict(error: MqttError): void;
}

interface Charge {
  readonly memory: FairShare;
  readonly owner: Owner;
  readonly bytes: number;
  readonly next: Charge | undefined;
}

export class ConnectionBuffers implements InputHolder, OutputHolder {
  outputAllowance = FREE_OUTPUT_BYTES;
  readonly #connection: BufferedConnection;
  readonly #budgets: BufferBudgets;
  #isInputCounted = false;
  #charges: Charge | undefined;
  #isClosed = false;

  constructor(connection: BufferedConnection, budgets: BufferBudgets) {
    this.#connection = connection;
    this.#budgets = budgets;
  }

  get owner(): Owner {
    const { session } = this.#connection;
    return session === undefined ? NOT_LOGGED_IN : session.owner;
  }

  get output(): BudgetedOutput {
    return this.#connection.output;
  }

  /** Whether the connection may hold this much output. If not, it gets `onDrain` when it may. */
  mayHoldOutput(pendingBytes: number): boolean {
    const bytes = pendingBytes - this.output.borrowedBytes;
    return bytes <= this.outputAllowance || this.#isClosed || this.#budgets.output.grow(this, bytes);
  }

  /** @param hasProgressed a packet was completed since the last call */
  countInput(bytes: number, hasProgressed: boolean): void {
    const isCounted = bytes > FREE_INPUT_BYTES && !this.#isClosed;
    if (!isCounted && !this.#isInputCounted) return;
    this.#isInputCounted = isCounted;
    this.#budgets.input.set(this, this.owner, isCounted ? bytes : 0, hasProgressed);
  }

  /** Takes bytes of `memory` until {@link close}. Returns false if they do not fit. */
  tryCharge(memory: FairShare, owner: Owner, bytes: number): boolean {
    if (this.#isClosed || !memory.tryTake(owner, bytes)) return false;
    this.#charges = { memory, owner, bytes, next: this.#charges };
    return true;
  }

  close(): void {
    this.#isClosed = true;
    for (; this.#charges !== undefined; this.#charges = this.#charges.next)
      this.#charges.memory.release(this.#charges.owner, this.#charges.bytes);
    this.#budgets.input.remove(this);
    this.#budgets.output.remove(this);
  }

  heldOutputBytes(): number {
    return (this.#connection.session?.heldOutputBytes() ?? 0) - this.output.borrowedBytes;
  }

  onOutputRoom(): void {
    this.#connection.onDrain();
  }

  onOutputStalled(): void {
    const { session } = this.#connection;
    if (session !== undefined) this.#budgets.output.stalled.add(session.clientId);
    this.#evict('The client does not read its messages, and the memory for output is used up');
  }

  onInputEvicted(): void {
    this.#evict("The user's connections hold too much of the memory for input, such as incomplete packets");
  }

  #evict(message: string): void {
    this.close();
    this.#connection.evict(new MqttError('memory', REASON.QUOTA_EXCEEDED, message));
  }
}
