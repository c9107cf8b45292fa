// Reads CSV (RFC 4180) whose line ends are LF.
import { CsvError, parse } from 'csv-parse/sync';
import { CommandError } from '../command-error.ts';

export interface CsvRow {
  readonly line: number;
  readonly cells: readonly string[];
}

/** Titles can precede the header. */
export const HEADER_ROWS_MAX = 10;
const SEPARATORS = [',', ';', '\t', '|'];
const SAMPLE_LENGTH = 4096;

/**
 * Trims the cells, and omits empty rows and comments. A quote inside an unquoted cell is an ordinary character.
 * @throws CommandError if a cell starts with a quote but does not end with one
 */
export function csvRows(file: string, text: string): CsvRow[] {
  const rows: CsvRow[] = [];
  let line = 1;
  try {
    parse(text, {
      delimiter: separatorOf(text),
      record_delimiter: '\n',
      relax_column_count: true,
      relax_quotes: true,
      trim: true,
      on_record(record, { lines }) {
        rows.push({ line, cells: record.map((cell) => cell.trim()) });
        line = lines + 1;
        return null;
      },
    });
  } catch (error) {
    if (!(error instanceof CsvError)) throw error;
    // The parser's message can quote a password.
    throw new CommandError(
      `${file}:${line}: a cell starts with a quote but does not end with one. Put the whole cell in quotes, and double each quote inside it.`,
    );
  }
  // A lone "#" is the heading of a column of row numbers.
  return rows.filter(({ cells }) => cells.some(Boolean) && !/^(?:# |sep=)/.test(cells[0]!));
}

/** The form in which headings are compared. */
export function simplified(heading: string): string {
  return heading.toLowerCase().replace(/[\s_.-]/g, '');
}

/**
 * Returns the separator that occurs on the most lines. In a file with semicolons and numbers such as `1,5`, the header
 * has a semicolon but no comma, so the semicolon is chosen.
 */
function separatorOf(text: string): string {
  const lines = text
    .slice(0, SAMPLE_LENGTH)
    .replace(/"[^"]*"|^# .*/gm, '')
    .split('\n');
  const counts = SEPARATORS.map((separator) => lines.filter((line) => line.includes(separator)).length);
  return SEPARATORS[counts.indexOf(Math.max(...counts))]!;
}
