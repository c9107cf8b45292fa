// The last tenth of the index's memory, of which no one can take all. Records do not name their user, so a topic is
// charged to its publisher's user only if this node knows the client. Otherwise it is charged to its branches of the
// topic tree, to which access rules confine users: a first level gets half of the reserve, a second level a quarter.
import { FairShare } from '../../../../storage/base/fair-share.ts';
import { rowBytes } from './position-table.ts';

const RESERVED_FRACTION = 0.1;
const BRANCH_LEVELS_MAX = 4;
/** Estimated memory of a charge and its accounts, without their names. */
const CHARGE_BYTES = 384;
/** Longer names of branches are cut off. */
const ACCOUNT_BYTES_MAX = 256;

interface Charge {
  /** Empty if unknown. */
  readonly user: string;
  readonly accounts: readonly string[];
  readonly bytes: number;
}

export class Reserve {
  /** The memory of the charges themselves. */
  overheadBytes = 0;
  readonly bytesMax: number;
  readonly #held = new FairShare(Number.POSITIVE_INFINITY);
  readonly #charges = new Map<number, Charge>();

  constructor(indexBytesMax: number) {
    this.bytesMax = Math.floor(indexBytesMax * RESERVED_FRACTION);
  }

  /** Whether a new topic fits its shares. The narrowest may not exceed the index's `freeBytes`, so room remains. */
  admits(name: Buffer, user: string, freeBytes: number): boolean {
    const { accounts, bytes } = chargeOf(name, user);
    const heldWith = (account: string) => this.#held.heldBy(account) + bytes;
    return (
      heldWith(accounts.at(-1)!) <= freeBytes &&
      accounts.every((account, depth) => heldWith(account) <= this.bytesMax / 2 ** (depth + 1))
    );
  }

  take(row: number, name: Buffer, user: string): void {
    const charge = chargeOf(name, user);
    this.#charges.set(row, charge);
    this.overheadBytes += charge.bytes - rowBytes(name.length);
    for (const account of charge.accounts) this.#held.take(account, charge.bytes);
  }

  /** Undefined if the row is not in the reserve, and empty if its user is unknown. */
  userOf(row: number): string | undefined {
    return this.#charges.get(row)?.user;
  }

  release(row: number, nameBytes: number): void {
    const charge = this.#charges.get(row);
    if (charge === undefined) return;
    this.#charges.delete(row);
    this.overheadBytes -= charge.bytes - rowBytes(nameBytes);
    for (const account of charge.accounts) this.#held.release(account, charge.bytes);
  }
}

function chargeOf(name: Buffer, user: string): Charge {
  // No topic contains `#`.
  const accounts = user === '' ? branchesOf(name) : [`#${user}`];
  const bytes = accounts.reduce((sum, { length }) => sum + length, CHARGE_BYTES + rowBytes(name.length));
  return { user, accounts, bytes };
}

/** The topics that have one level form a branch together. */
function branchesOf(name: Buffer): string[] {
  const branches: string[] = [];
  for (
    let end = name.indexOf('/');
    end >= 0 && branches.length < BRANCH_LEVELS_MAX;
    end = name.indexOf('/', end + 1)
  ) {
    branches.push(name.toString('latin1', 0, Math.min(end + 1, ACCOUNT_BYTES_MAX)));
    if (end + 1 >= ACCOUNT_BYTES_MAX) break;
  }
  return branches.length > 0 ? branches : [''];
}
