// PromQL's binary operators on two numbers.

export interface Operator {
  /** A higher number binds more tightly. */
  readonly precedence: number;
  apply(left: number, right: number): number | boolean;
}

export const UNLESS = 1;
export const COMPARISON = 2;
const ADDITION = 3;
const MULTIPLICATION = 4;
export const POWER = 5;

export const OPERATORS: ReadonlyMap<string, Operator> = new Map<string, Operator>([
  ['==', { precedence: COMPARISON, apply: (left, right) => left === right }],
  ['!=', { precedence: COMPARISON, apply: (left, right) => left !== right }],
  ['<', { precedence: COMPARISON, apply: (left, right) => left < right }],
  ['<=', { precedence: COMPARISON, apply: (left, right) => left <= right }],
  ['>', { precedence: COMPARISON, apply: (left, right) => left > right }],
  ['>=', { precedence: COMPARISON, apply: (left, right) => left >= right }],
  ['+', { precedence: ADDITION, apply: (left, right) => left + right }],
  ['-', { precedence: ADDITION, apply: (left, right) => left - right }],
  ['*', { precedence: MULTIPLICATION, apply: (left, right) => left * right }],
  ['/', { precedence: MULTIPLICATION, apply: (left, right) => left / right }],
  ['%', { precedence: MULTIPLICATION, apply: (left, right) => left % right }],
  ['^', { precedence: POWER, apply: power }],
]);

/** IEEE 754 gives 1 in two cases where JavaScript gives NaN. */
function power(base: number, exponent: number): number {
  return base === 1 || (base === -1 && Math.abs(exponent) === Infinity) ? 1 : base ** exponent;
}
