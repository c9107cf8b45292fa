// The single source of randomness in a history.
import type { Random } from '../../protocols/port/index.ts';
import { type RandomSource, seededRandom } from '../helpers/faulty-file-system.ts';

export class SeededRandom implements Random {
  readonly next: RandomSource;

  constructor(seed: number) {
    this.next = seededRandom(Math.imul(seed, 0x9e3779b1));
  }

  below(bound: number): number {
    return Math.floor(this.next() * bound);
  }

  between(low: number, high: number): number {
    return low + this.next() * (high - low);
  }

  chance(probability: number): boolean {
    return this.next() < probability;
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.below(items.length)]!;
  }

  uuid(): string {
    const hex = (digits: number): string =>
      this.below(16 ** digits)
        .toString(16)
        .padStart(digits, '0');
    return `${hex(8)}-${hex(4)}-4${hex(3)}-8${hex(3)}-${hex(6)}${hex(6)}`;
  }
}
