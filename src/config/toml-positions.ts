// Finds the position of each key and value in a TOML document, which the parser does not expose. The input must be valid TOML.
import type { Path } from './schema-tree.ts';

/** One-based line numbers by {@link pathKey}. */
export type KeyLines = ReadonlyMap<string, number>;

export function pathKey(path: Path): string {
  return JSON.stringify(path);
}

export function locateKeys(text: string): KeyLines {
  return new Scanner(text).document().lines;
}

interface Span {
  readonly start: number;
  readonly end: number;
}

/** The offsets of each value, and of each table from its header to its last value, by {@link pathKey} in lower case. */
export function locateValues(text: string): ReadonlyMap<string, Span> {
  return new Scanner(text).document().spans;
}

class Scanner {
  readonly #text: string;
  readonly #lines = new Map<string, number>();
  readonly #spans = new Map<string, Span>();
  /** The number of elements seen in each `[[array]]`, by path. */
  readonly #elementCounts = new Map<string, number>();
  #position = 0;
  #line = 1;

  constructor(text: string) {
    this.#text = text;
  }

  document(): { lines: KeyLines; spans: ReadonlyMap<string, Span> } {
    let table: Path = [];
    let tableStart = 0;
    for (this.#skipBlank(); this.#position < this.#text.length; this.#skipBlank()) {
      if (this.#peek() === '[') {
        tableStart = this.#position;
        table = this.#scanHeader();
      } else this.#scanPair(table);
      this.#recordSpan(table, tableStart);
    }
    return { lines: this.#lines, spans: this.#spans };
  }

  /** Scans `[a.b]` or `[[a.b]]` and returns the table's path. */
  #scanHeader(): Path {
    this.#advance();
    const isElement = this.#peek() === '[';
    if (isElement) this.#advance();
    const keys = this.#scanKey();
    this.#advance(isElement ? 2 : 1);
    let path: Path = [];
    keys.forEach((key, index) => {
      path = [...path, key];
      const count = this.#elementCounts.get(pathKey(path));
      if (isElement && index === keys.length - 1) {
        this.#recordLine(path);
        this.#elementCounts.set(pathKey(path), (count ?? 0) + 1);
        path = [...path, count ?? 0];
      } else if (count !== undefined) {
        path = [...path, count - 1];
      }
      this.#recordLine(path);
    });
    return path;
  }

  /** Scans `key = value`. Dotted keys define nested tables. */
  #scanPair(table: Path): void {
    let path = table;
    for (const key of this.#scanKey()) {
      path = [...path, key];
      this.#recordLine(path);
    }
    this.#advance();
    this.#scanValue(path);
  }

  #scanValue(path: Path): void {
    this.#skipBlank();
    const start = this.#position;
    const first = this.#peek();
    if (first === '"' || first === "'") this.#scanString();
    else if (first === '[') this.#scanArray(path);
    else if (first === '{') this.#scanInlineTable(path);
    else while (this.#position < this.#text.length && !/[,\]}#\n]/.test(this.#peek())) this.#advance();
    this.#recordSpan(path, start);
  }

  #scanArray(path: Path): void {
    this.#advance();
    for (let index = 0; ; ) {
      this.#skipBlank();
      const next = this.#peek();
      if (next === ']' || next === '') break;
      if (next === ',') {
        this.#advance();
        continue;
      }
      const element = [...path, index++];
      this.#recordLine(element);
      this.#scanValue(element);
    }
    this.#advance();
  }

  #scanInlineTable(path: Path): void {
    this.#advance();
    for (;;) {
      this.#skipBlank();
      const next = this.#peek();
      if (next === '}' || next === '') break;
      if (next === ',') this.#advance();
      else this.#scanPair(path);
    }
    this.#advance();
  }

  /** Scans a possibly dotted key, up to `=` or `]`. */
  #scanKey(): string[] {
    const keys: string[] = [];
    for (;;) {
      this.#skipBlank();
      const next = this.#peek();
      if (next === '"' || next === "'") keys.push(this.#scanString());
      else if (next === '.') this.#advance();
      else if (next === '=' || next === ']' || next === '') return keys;
      else keys.push(this.#scanBareKey());
    }
  }

  #scanBareKey(): string {
    const start = this.#position;
    while (/[A-Za-z0-9_-]/.test(this.#peek())) this.#advance();
    // Guarantees progress on unexpected input.
    if (this.#position === start) this.#advance();
    return this.#text.slice(start, this.#position);
  }

  /** Scans any of TOML's four string types. Only JSON-compatible escapes are decoded. */
  #scanString(): string {
    const quote = this.#peek();
    const isMultiline = this.#text.startsWith(quote.repeat(3), this.#position);
    const end = isMultiline ? quote.repeat(3) : quote;
    this.#advance(end.length);
    const start = this.#position;
    while (this.#position < this.#text.length && !this.#text.startsWith(end, this.#position)) {
      this.#advance(quote === '"' && this.#peek() === '\\' ? 2 : 1);
    }
    const content = this.#text.slice(start, this.#position);
    this.#advance(end.length);
    // Up to two quotes may precede the closing three: """a""""" is a"".
    while (isMultiline && this.#peek() === quote) this.#advance();
    return quote === '"' && content.includes('\\') ? decodeEscapes(content) : content;
  }

  #skipBlank(): void {
    for (;;) {
      const next = this.#peek();
      if (next === '#') while (this.#position < this.#text.length && this.#peek() !== '\n') this.#advance();
      else if (next !== '' && ' \t\r\n\uFEFF'.includes(next)) this.#advance();
      else return;
    }
  }

  #recordLine(path: Path): void {
    const key = pathKey(path);
    if (!this.#lines.has(key)) this.#lines.set(key, this.#line);
  }

  #recordSpan(path: Path, start: number): void {
    let end = this.#position;
    while (/\s/.test(this.#text.charAt(end - 1))) end--;
    this.#spans.set(pathKey(path).toLowerCase(), { start, end });
  }

  #peek(): string {
    return this.#text.charAt(this.#position);
  }

  #advance(count = 1): void {
    for (let step = 0; step < count; step++) {
      if (this.#peek() === '\n') this.#line++;
      this.#position++;
    }
  }
}

function decodeEscapes(content: string): string {
  try {
    return JSON.parse(`"${content}"`) as string;
  } catch {
    return content;
  }
}
