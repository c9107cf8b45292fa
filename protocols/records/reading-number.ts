// Converts the forms in which devices send a reading to a number. The dashboard imports this file too.

const DECIMAL = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
/** Longer text is not examined, which bounds the cost per reading. */
const TEXT_LENGTH_MAX = 128;
const STATES: ReadonlyMap<string, number> = new Map([
  ['on', 1],
  ['off', 0],
  ['online', 1],
  ['offline', 0],
  ['true', 1],
  ['false', 0],
]);

/**
 * The finite number that a JSON value, a decoded value or the text of a whole payload stands for: a number, a boolean
 * (1 or 0), or text with a decimal number, `ON`, `OFF`, `Online`, `Offline`, `true` or `false`. Text may be in any case,
 * in double quotes and surrounded by white space. Anything else gives `undefined`.
 */
export function readingNumber(value: unknown): number | undefined {
  if (typeof value === 'number') return Number.isFinite(value) ? value : undefined;
  if (typeof value === 'boolean' || typeof value === 'bigint') return readingNumber(Number(value));
  if (typeof value !== 'string' || value.length > TEXT_LENGTH_MAX) return undefined;
  // Firmware written in C often sends a string's terminator too.
  let text = (value.endsWith('\0') ? value.slice(0, -1) : value).trim();
  if (text.startsWith('"') && text.endsWith('"')) text = text.slice(1, -1).trim();
  return decimalNumber(text) ?? STATES.get(text.toLowerCase());
}

/** The finite number that text spells in decimal notation. Unlike `Number`, it refuses empty text and `0x10`. */
export function decimalNumber(text: string): number | undefined {
  if (text.length > TEXT_LENGTH_MAX || !DECIMAL.test(text.trim())) return undefined;
  const number = Number(text);
  return Number.isFinite(number) ? number : undefined;
}
