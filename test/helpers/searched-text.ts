/** Counts the characters that `String.prototype.split` searches for `separator` during `work`. */
export async function charactersSearched(separator: string, work: () => Promise<void>): Promise<number> {
  const { split } = String.prototype;
  let characters = 0;
  String.prototype.split = function (this: string, ...parameters: unknown[]): string[] {
    if (parameters[0] === separator) characters += this.length;
    return Reflect.apply(split, this, parameters);
  };
  try {
    await work();
  } finally {
    String.prototype.split = split;
  }
  return characters;
}
