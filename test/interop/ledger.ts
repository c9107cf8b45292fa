// Checks the legs of bank transfers; see bank.ts.
import { equal } from 'node:assert/strict';

const ACCOUNTS = 100;
const OPENING_BALANCE = 1_000;

/** One consumer's view of the ledger. */
export class Ledger {
  readonly #balances = Array.from({ length: ACCOUNTS }, () => OPENING_BALANCE);
  /** The first leg of each transfer whose second leg has not arrived. */
  readonly #open = new Map<string, { side: string; account: number; amount: number; attempt: string }>();
  readonly #done = new Map<string, string>();
  readonly violations: string[] = [];
  redeliveries = 0;

  get transfers(): number {
    return this.#done.size;
  }

  get incomplete(): number {
    return this.#open.size;
  }

  /** Total balance, counting complete transfers only. */
  get sum(): number {
    return this.#balances.reduce((sum, balance) => sum + balance, 0);
  }

  /** @param allowRedelivery accept a repeated leg, as at-least-once delivery permits */
  apply(leg: string, allowRedelivery: boolean): void {
    const [transfer = '', side = '', account, amount, attempt = ''] = leg.split(' ');
    const done = this.#done.get(transfer);
    const other = this.#open.get(transfer);
    if (done !== undefined || other?.side === side) {
      if (allowRedelivery && (done ?? other?.attempt) === attempt) this.redeliveries += 1;
      else this.violations.push(`duplicate transfer ${transfer}: ${leg}, after ${done ?? other?.attempt}`);
      return;
    }
    const seen = { side, account: Number(account), amount: Number(amount), attempt };
    if (other === undefined) {
      this.#open.set(transfer, seen);
      return;
    }
    this.#open.delete(transfer);
    this.#done.set(transfer, attempt);
    for (const entry of [other, seen])
      this.#balances[entry.account] = (this.#balances[entry.account] ?? 0) + entry.amount;
    if (other.attempt !== attempt) this.violations.push(`transfer ${transfer} has legs from two attempts`);
    if (this.sum !== ACCOUNTS * OPENING_BALANCE) this.violations.push(`the sum is ${this.sum} after ${leg}`);
  }

  check(consumer: string, transfers: number): void {
    equal(this.violations.length, 0, `${consumer}: ${this.violations.slice(0, 10).join('\n')}`);
    equal(this.transfers, transfers, `transfers seen by ${consumer} (${this.incomplete} incomplete)`);
    equal(this.incomplete, 0, `incomplete transfers seen by ${consumer}`);
    equal(this.sum, ACCOUNTS * OPENING_BALANCE);
  }
}
