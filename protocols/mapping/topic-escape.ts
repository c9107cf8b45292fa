// Reversible escaping for Kafka topic names. Each byte outside `[A-Za-z0-9.-]` becomes `_` and two hex digits. An
// underscore is escaped only if it would look like an escape sequence.

const SAFE_TEXT = /^[A-Za-z0-9.-]*$/;
const ESCAPE_SEQUENCE = /_[0-9a-f]{2}/y;

/** @param delimiter an additional character to escape. */
export function escapeTopicPart(text: string, delimiter = ''): string {
  if (SAFE_TEXT.test(text) && (delimiter === '' || !text.includes(delimiter))) return text;
  let escaped = '';
  const bytes = Buffer.from(text);
  for (let at = 0; at < bytes.length; at++) {
    const character = String.fromCharCode(bytes[at]!);
    const isSafe =
      character === '_'
        ? !/^[0-9a-f]{2}/.test(bytes.toString('latin1', at + 1, at + 3))
        : SAFE_TEXT.test(character);
    escaped += isSafe && character !== delimiter ? character : escapeByte(bytes[at]!);
  }
  return escaped;
}

/** Escapes only the characters that a Kafka topic name cannot contain. This is not reversible. */
export function escapeIllegal(text: string): string {
  return text.replace(/[^A-Za-z0-9._-]+/g, (illegal) => escapeTopicPart(illegal));
}

function escapeByte(byte: number): string {
  return `_${byte.toString(16).padStart(2, '0')}`;
}

/** Undefined when the escapes are not UTF-8. */
export function unescapeTopicPart(escaped: string): string | undefined {
  if (!escaped.includes('_')) return escaped;
  const bytes: number[] = [];
  for (let at = 0; at < escaped.length; at++) {
    ESCAPE_SEQUENCE.lastIndex = at;
    if (ESCAPE_SEQUENCE.test(escaped)) {
      bytes.push(Number.parseInt(escaped.slice(at + 1, at + 3), 16));
      at += 2;
    } else {
      bytes.push(escaped.charCodeAt(at));
    }
  }
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(Uint8Array.from(bytes));
  } catch {
    // The name only looks escaped; a Kafka client chose it.
    return undefined;
  }
}

/** Converts `a/b/c` to `a.b.c`. The separators are escaped if the result would be `.` or `..`. */
export function dottedName(topic: string): string {
  const name = topic
    .split('/')
    .map((level) => escapeTopicPart(level, '.'))
    .join('.');
  return name === '.' || name === '..' ? name.replaceAll('.', '_2f') : name;
}

/** Reverses {@link dottedName}. Returns undefined for invalid escapes. */
export function topicOfDottedName(name: string): string | undefined {
  const levels = name.split('.').map(unescapeTopicPart);
  return levels.includes(undefined) ? undefined : levels.join('/');
}
