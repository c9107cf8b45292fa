// Numbers the messages of one direction, times them, and finds those that were acknowledged but not received.

const ACKNOWLEDGED = 1;
const RECEIVED = 2;
const PADDING = 'x'.repeat(70);

export class Ledger {
  missing = 0;
  duplicates = 0;
  acknowledged = 0;
  received = 0;
  readonly #states: number[] = [];
  readonly #sentMs: number[] = [];
  readonly #latenciesMs: number[] = [];

  get sent(): number {
    return this.#states.length;
  }

  hasReceived(id: number): boolean {
    return (this.#states[id]! & RECEIVED) !== 0;
  }

  /** The latencies of the messages that have arrived since the last call, ascending. */
  takeLatencies(): Float64Array {
    return Float64Array.from(this.#latenciesMs.splice(0)).sort();
  }

  create(): { readonly id: number; readonly payload: string } {
    const id = this.#states.push(0) - 1;
    this.#sentMs.push(performance.now());
    return { id, payload: JSON.stringify({ id, data: PADDING }) };
  }

  acknowledge(id: number): void {
    this.acknowledged++;
    if (this.#states[id] === 0) this.missing++;
    this.#states[id]! |= ACKNOWLEDGED;
  }

  receive(payload: Buffer | string): void {
    const { id } = JSON.parse(payload.toString()) as { id: number };
    const state = this.#states[id]!;
    if (state & RECEIVED) {
      this.duplicates++;
      return;
    }
    this.received++;
    this.#latenciesMs.push(performance.now() - this.#sentMs[id]!);
    if (state === ACKNOWLEDGED) this.missing--;
    this.#states[id] = state | RECEIVED;
  }
}
