// Command-line options of the fleet benchmarks.

export function integerOption<Values>(values: Values, name: keyof Values & string, min: number): number {
  const value = Number(values[name]);
  if (Number.isInteger(value) && value >= min) return value;
  throw new Error(`--${name} is "${values[name]}"; it must be an integer of at least ${min}.`);
}
