/** Answers a repeated name again, as Kafka does, but with the same object, so that repeating it costs no memory. */
export function describeEach<Result>(names: readonly string[], describe: (name: string) => Result): Result[] {
  const results = new Map([...new Set(names)].map((name) => [name, describe(name)]));
  return names.map((name) => results.get(name)!);
}
