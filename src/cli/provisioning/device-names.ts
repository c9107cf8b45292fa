// Validates device names, and finds them in a list or a spreadsheet's export.
import { deviceNameProblem } from '../../config/definitions/user-names.ts';
import { rejectInvalidLines } from '../admin/import-file.ts';
import { CommandError } from '../command-error.ts';
import { type CsvRow, csvRows, HEADER_ROWS_MAX, simplified } from './csv-rows.ts';
import { formattedNumberIn } from './spreadsheet-changes.ts';

const NAME_HEADING =
  /^(?:(?:device|client|user)?(?:id|name)|device|user|serial(?:no|number)?|mac(?:address)?|imei)s?$/;
/** These columns have the names only if no column has a NAME_HEADING. */
const HARDWARE_HEADING =
  /^(?:dev|device|enddevice|gateway|sensor|node|thing|meter|asset|chip|host)?(?:eui(?:64)?|id|name|uu?id|guid|s\/?n|serial|imei|imsi|iccid|mac)(?:s|no|nr|number|addr|address|#)?$/;
const PASSWORD_HEADING = /^(?:mqtt|device|client|user)?(?:password|passwd|pass|pwd|pw)s?$/;
const TOTAL_LABEL = /^(?:(?:grand )?totals?|sum):?$/i;
/** An export may add a decimal, and a person a dot. */
const SMALL_INTEGER = /^(?:0|[1-9]\d{0,5})(?:\.0*)?$/;

export interface ListedDevice {
  readonly name: string;
  /** Undefined or empty if the list has none. */
  readonly password?: string | undefined;
}

interface Entry extends ListedDevice {
  readonly line: number;
  /** Why the cell may not be the name that the list's author meant. */
  readonly doubt?: string | undefined;
}

/** @throws CommandError if a name is invalid, or the column is ambiguous */
export function devicesIn(file: string, text: string, column: string | undefined): ListedDevice[] {
  const rows = csvRows(file, text);
  const entries = nameCells(file, rows, column);
  // A row of totals has a sum or nothing in the column of the names, unless its label is there.
  const lastName = entries.at(-1)?.name ?? '';
  const label = /^\d*$/.test(lastName) ? rows.at(-1)?.cells[0] : lastName;
  if (TOTAL_LABEL.test(label ?? '')) entries.pop();
  rejectInvalidLines(
    file,
    entries.flatMap(({ line, name, doubt }) => {
      const message = doubt ?? deviceNameProblem(name);
      return message === undefined ? [] : { line, message };
    }),
  );
  if (entries.length === 0) throw new CommandError(`${file} contains no device names.`);
  return entries;
}

function nameCells(file: string, rows: readonly CsvRow[], column: string | undefined): Entry[] {
  if (column === undefined && rows.every((row) => widthOf(row) === 1)) return listEntries(rows);
  const top = rows.slice(0, HEADER_ROWS_MAX);
  const candidates = top.filter((row) => nameColumns(row, column).length > 0);
  // A title such as "Devices" has one cell.
  const header = candidates.find(({ cells }) => cells.filter(Boolean).length > 1) ?? candidates[0];
  const [index, ...others] = header === undefined ? [] : nameColumns(header, column);
  if (header === undefined || index === undefined || others.length > 0) {
    // A decimal comma makes a list look like a table.
    const damaged =
      header === undefined ? rows.map((row) => entryOf(row, 0)).filter(({ doubt }) => doubt) : [];
    if (damaged.length > 0) return damaged;
    const { line = 1, cells = [] } = header ?? rows[0] ?? {};
    throw new CommandError(
      `Cannot tell which column of ${file} has the device names; its headings on line ${line} are ${shownHeadings(cells)}. Name one with --column.`,
    );
  }
  const body = rows.filter(({ line, cells }) => line > header.line && cells[index] !== header.cells[index]);
  if (column === undefined && hasRowNumbers(header, body, index))
    throw new CommandError(
      `The column ${JSON.stringify(header.cells[index])} of ${file} seems to have row numbers. Name the column of the device names with --column; the headings on line ${header.line} are ${shownHeadings(header.cells)}.`,
    );
  const passwordIndex = header.cells.findIndex((cell) => PASSWORD_HEADING.test(simplified(cell)));
  return body.map((row) => ({ ...entryOf(row, index, header), password: row.cells[passwordIndex] }));
}

function shownHeadings(cells: readonly string[]): string {
  return JSON.stringify(cells.join(', ').slice(0, 200));
}

/** Small numbers are doubtful if they count the rows, are a bare "ID", or stand beside a hardware identifier. */
function hasRowNumbers(header: CsvRow, body: readonly CsvRow[], index: number): boolean {
  const names = body.flatMap(({ cells }) => (TOTAL_LABEL.test(cells[0]!) ? [] : (cells[index] ?? '')));
  const others = header.cells.filter((cell, column) => cell !== '' && column !== index);
  if (names.length === 0 || others.length === 0 || !names.every((name) => SMALL_INTEGER.test(name)))
    return false;
  const first = Number(names[0]);
  return (
    (first <= 1 && names.every((name, row) => Number(name) === first + row)) ||
    simplified(header.cells[index]!) === 'id' ||
    others.some((cell) => HARDWARE_HEADING.test(simplified(cell)))
  );
}

function nameColumns({ cells }: CsvRow, column: string | undefined): number[] {
  const find = (matches: (heading: string) => boolean) =>
    cells.flatMap((cell, index) => (matches(simplified(cell)) ? index : []));
  if (column !== undefined) return find((heading) => heading === simplified(column));
  const named = find((heading) => NAME_HEADING.test(heading));
  return named.length > 0 ? named : find((heading) => HARDWARE_HEADING.test(heading));
}

function listEntries(rows: readonly CsvRow[]): Entry[] {
  const entries = rows
    .filter((row) => nameColumns(row, undefined).length === 0)
    .map((row) => entryOf(row, 0));
  const [first, ...rest] = entries;
  if (first === undefined || first.line !== rows[0]!.line) return entries;
  // A single line above the heading is a title, unless it has the form of a serial number.
  const precedesHeading = rows.length > 1 && rest[0]?.line !== rows[1]!.line;
  if (precedesHeading && (!/\d/.test(first.name) || first.name.includes(' '))) return rest;
  if (!looksLikeHeading(first.name, rest)) return entries;
  const shown = JSON.stringify(first.name.slice(0, 200));
  const doubt = `${shown} looks like a heading. If it is one, name it with --column. If it is a device, put the heading "name" above it`;
  return [{ ...first, doubt }, ...rest];
}

/** Whether `first` is a word above serial numbers, or a capitalized word above names that all have a digit. */
function looksLikeHeading(first: string, rest: readonly Entry[]): boolean {
  const isSerial = (name: string) => /^[\dA-F:-]+$/i.test(name);
  if (rest.length === 0 || /\d/.test(first) || isSerial(first)) return false;
  const isCapitalized = !/^\p{Ll}+(?:[_.-]\p{Ll}+)*$/u.test(first);
  return rest.every(({ name }) => /\d/.test(name) && (isCapitalized || isSerial(name)));
}

function entryOf(row: CsvRow, index: number, header?: CsvRow): Entry {
  const { line, cells } = row;
  const name = cells[index] ?? '';
  const number = formattedNumberIn(name, cells[index + 1]);
  if (number !== undefined) {
    const doubt = `${JSON.stringify(number)} is a number that a spreadsheet has reformatted, so digits may be lost. Format the column as text, enter the names again and export it`;
    return { line, name, doubt };
  }
  if (header === undefined || widthOf(row) <= header.cells.length) return { line, name };
  // A stray separator in a later column leaves the first one intact.
  if (index === 0 && header.cells.length > 1 && !/^\d+$/.test(name + cells[1])) return { line, name };
  const doubt = `the row has ${widthOf(row)} cells, but the header on line ${header.line} has ${header.cells.length}. Give each column a heading, and quote cells that contain the separator`;
  return { line, name, doubt };
}

function widthOf({ cells }: CsvRow): number {
  return cells.findLastIndex(Boolean) + 1;
}
