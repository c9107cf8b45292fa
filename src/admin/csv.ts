// Writes CSV (RFC 4180) for the API, the CLI and the dashboard. It uses neither Node's nor the browser's API.

/** `null`, `undefined` and numbers that are not finite become empty cells. */
export type CsvCell = string | number | null | undefined;

export const CSV_CONTENT_TYPE = 'text/csv; charset=utf-8; header=present';

/** Without it, Excel reads a file in the system's legacy encoding. */
const BYTE_ORDER_MARK = '\uFEFF';
/** Some spreadsheets skip leading spaces, and some accept the full-width forms of the four signs. */
const FORMULA_START = /^(?:[\t\r\n]|\s*[=+\-@\uFF1D\uFF0B\uFF0D\uFF20])/;
const NEGATIVE_NUMBER = /^-\d+(?:\.\d+)?(?:e[+-]?\d+)?$/i;
/** Semicolons and tabs are separators in some locales and import dialogs. */
const NEEDS_QUOTES = /[",;\t\r\n]|^\s|\s$/;

/** The start of a file: a byte order mark and the header row. */
export function csvHeader(names: readonly string[]): string {
  return BYTE_ORDER_MARK + csvRow(names);
}

/** One row, with its CRLF. Text that a spreadsheet would evaluate as a formula gets a leading apostrophe. */
export function csvRow(cells: readonly CsvCell[]): string {
  return `${cells.map(csvCell).join(',')}\r\n`;
}

/**
 * A UTC time such as `2026-09-01 14:30:00`, with milliseconds unless they are zero. Spreadsheets read this form as a
 * date, but not ISO 8601 with `T` and `Z`. Empty for a time before 1970 or after 9999.
 */
export function csvTime(timeMs: number): string {
  if (!(timeMs >= 0 && timeMs < Date.UTC(10_000, 0))) return '';
  return new Date(timeMs)
    .toISOString()
    .replace('T', ' ')
    .replace(/(\.000)?Z$/, '');
}

function csvCell(cell: CsvCell): string {
  if (typeof cell !== 'string') return Number.isFinite(cell) ? String(cell) : '';
  const text = FORMULA_START.test(cell) && !NEGATIVE_NUMBER.test(cell) ? `'${cell}` : cell;
  return NEEDS_QUOTES.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
