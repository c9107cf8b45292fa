// Validates device names, and finds them in a list or a spreadsheet's export.
import { deviceNameProblem } from '../../config/definitions/user-names.ts';
import { rejectInvalidLines } from '../admin/import-file.ts';
import { CommandError } from '../command-error.ts';
import { type CsvRow, csvRows } from './csv-rows.ts';

const NAME_HEADING =
  /^(?:(?:device|client|user)?(?:id|name)|device|user|serial(?:no|number)?|mac(?:address)?|imei)s?$/;
const TOTAL_LABEL = /^(?:(?:grand )?totals?|sum):?$/i;
/** Titles can precede the header. */
const HEADER_ROWS_MAX = 10;

/** @throws CommandError if a name is invalid, or the column is ambiguous */
export function namesIn(file: string, text: string, column: string | undefined): string[] {
  const entries = nameCells(file, csvRows(text), column);
  if (TOTAL_LABEL.test(entries.at(-1)?.name ?? '')) entries.pop();
  rejectInvalidLines(
    file,
    entries.flatMap(({ line, name }) => {
      const message = deviceNameProblem(name);
      return message === undefined ? [] : { line, message };
    }),
  );
  if (entries.length === 0) throw new CommandError(`${file} contains no device names.`);
  return entries.map(({ name }) => name);
}

function nameCells(
  file: string,
  rows: readonly CsvRow[],
  column: string | undefined,
): { line: number; name: string }[] {
  const isHeading = (cell: string): boolean =>
    column === undefined ? NAME_HEADING.test(simplified(cell)) : simplified(cell) === simplified(column);
  const isList = column === undefined && rows.every(({ cells }) => !cells.slice(1).some(Boolean));
  if (isList)
    return rows.map(({ line, cells }) => ({ line, name: cells[0]! })).filter(({ name }) => !isHeading(name));
  const candidates = rows.slice(0, HEADER_ROWS_MAX).filter(({ cells }) => cells.some(isHeading));
  // A title such as "Devices" has one cell.
  const header = candidates.find(({ cells }) => cells.filter(Boolean).length > 1) ?? candidates[0];
  if (header === undefined || header.cells.filter(isHeading).length > 1) {
    const headings = JSON.stringify((header ?? rows[0])?.cells.join(', ').slice(0, 200) ?? '');
    throw new CommandError(
      `Cannot tell which column of ${file} has the device names; its headings are ${headings}. Name one with --column.`,
    );
  }
  const index = header.cells.findIndex(isHeading);
  return rows
    .filter(({ line, cells }) => line > header.line && cells[index] !== header.cells[index])
    .map(({ line, cells }) => ({ line, name: cells[index] ?? '' }));
}

function simplified(heading: string): string {
  return heading.toLowerCase().replace(/[\s_.-]/g, '');
}
