// Measures JSON text before it is parsed. A value takes up to 40 times more memory as an object than as text.

export const JSON_DEPTH_MAX = 1000;
export const JSON_VALUES_MAX = 250_000;

const QUOTE = 0x22;
const COMMA = 0x2c;
const BACKSLASH = 0x5c;
const OPEN_ARRAY = 0x5b;
const CLOSE_ARRAY = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;

/** Returns an upper bound on the number of values, or the limit that the text exceeds. Does not validate the text. */
export function countJsonValues(text: string): number | 'too-deep' | 'too-many-values' {
  let depth = 0;
  let values = 1;
  for (let index = 0; index < text.length; index++) {
    const code = text.charCodeAt(index);
    if (code === QUOTE) index = closingQuote(text, index);
    else if (code === CLOSE_ARRAY || code === CLOSE_OBJECT) depth--;
    else if (code === COMMA || code === OPEN_ARRAY || code === OPEN_OBJECT) {
      if (code !== COMMA && ++depth > JSON_DEPTH_MAX) return 'too-deep';
      if (++values > JSON_VALUES_MAX) return 'too-many-values';
    }
  }
  return values;
}

/** Returns the length of the text if the string does not end. */
function closingQuote(text: string, start: number): number {
  for (let index = text.indexOf('"', start + 1); index >= 0; index = text.indexOf('"', index + 1)) {
    let backslashes = 0;
    while (text.charCodeAt(index - backslashes - 1) === BACKSLASH) backslashes++;
    if (backslashes % 2 === 0) return index;
  }
  return text.length;
}
