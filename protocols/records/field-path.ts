// The syntax of a field, such as `air.celsius`.

const NAME = String.raw`"(?:[^"\\]|\\.)*"|[^."]+`;
const PATH = new RegExp(String.raw`^(?:${NAME})(?:\.(?:${NAME}))*$`);

/** Splits a field into its names. A name with a dot or a quote is a JSON string. Undefined for invalid syntax. */
export function parseField(field: string): string[] | undefined {
  if (field === '') return [];
  if (!PATH.test(field)) return undefined;
  try {
    return field
      .match(new RegExp(NAME, 'g'))!
      .map((name) => (name.startsWith('"') ? JSON.parse(name) : name));
  } catch {
    return undefined;
  }
}

/** The inverse of {@link parseField}, for one name. */
export function quoteName(name: string): string {
  return /^\*?$|[."]/.test(name) ? JSON.stringify(name) : name;
}
