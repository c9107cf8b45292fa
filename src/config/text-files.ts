// Decodes the text files that people write: the configuration, secrets and imports. Problems never quote the content.

export interface TextProblem {
  /** A phrase that follows the file's name. */
  readonly message: string;
  readonly hint: string;
  readonly line?: number;
}

export const NO_BREAK_SPACE = /[\u00A0\u2007\u202F]/;
export const LONE_CARRIAGE_RETURN = /\r(?!\r*\n)/;

const UTF_16_BY_MARK: Readonly<Record<string, string>> = { fffe: 'utf-16le', feff: 'utf-16be' };

/** The label for `TextDecoder`: UTF-8, unless the bytes start with the byte order mark of UTF-16. */
export function encodingOf(bytes: Buffer): string {
  return UTF_16_BY_MARK[bytes.toString('hex', 0, 2)] ?? 'utf-8';
}

/** Reads UTF-8, or UTF-16 with a byte order mark. */
export function decodeText(bytes: Buffer): string | TextProblem {
  const encoding = encodingOf(bytes);
  const problem = { message: 'is not UTF-8 text', hint: 'save the file as UTF-8' };
  try {
    const text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
    // UTF-32 and unmarked UTF-16 decode to text with NULs. Joining files leaves further marks at the start of a line.
    return text.includes('\0') ? problem : text.replace(/^\uFEFF+/gm, '');
  } catch {
    const lines = new TextDecoder(encoding).decode(bytes).split('\n');
    return { ...problem, line: lines.findIndex((text) => text.includes('\uFFFD')) + 1 };
  }
}

/** Reads a file that holds one value, without its final line end and blank lines. */
export function decodeSecret(bytes: Buffer): string | TextProblem {
  const text = decodeText(bytes);
  if (typeof text !== 'string') return text;
  if (LONE_CARRIAGE_RETURN.test(text))
    return { message: 'has CR-only line ends', hint: 'save it with LF or CRLF' };
  return text.slice(0, valueEnd(text));
}

function valueEnd(text: string): number {
  const contentEnd = text.trimEnd().length;
  const lineEnd = text.slice(contentEnd).search(/[\r\n]/);
  return lineEnd < 0 ? text.length : contentEnd + lineEnd;
}

/** Describes a secret that is used as it is, but is probably a mistake. */
export function secretOddity(secret: string): string | undefined {
  if (secret === '') return 'is empty';
  if (secret.includes('\n')) return 'has several lines, which are all part of the value';
  if (secret !== secret.trim()) return 'starts or ends with white space, which is part of the value';
  if (NO_BREAK_SPACE.test(secret)) return 'contains a no-break space, which is part of the value';
  if (/\p{Cf}|[^\P{Cc}\t]/u.test(secret))
    return 'contains an invisible character, which is part of the value';
  return undefined;
}
