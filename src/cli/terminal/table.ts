import type { Bound } from '../../admin/bounds.ts';
import { escapeControlCharacters } from '../../control-characters.ts';

export type Cell = string | number | null;

const BOUND_SIGNS: Readonly<Record<Bound, string>> = { exact: '', 'at-most': '<=', 'at-least': '>=' };
const COLUMN_GAP = '  ';
const COLUMN_WIDTH_MIN = 8;

export function countCell(count: number, bound: Bound = 'exact'): Cell {
  return `${BOUND_SIGNS[bound]}${count}`;
}

/** Formats aligned columns, truncating cells to fit a terminal of `columnsMax` characters. Shows null as `-`. */
export function table(
  headings: readonly string[],
  rows: readonly (readonly Cell[])[],
  columnsMax = Number.POSITIVE_INFINITY,
): string {
  const cells = [
    headings,
    ...rows.map((row) => row.map((cell) => (cell === null ? '-' : escapeControlCharacters(`${cell}`)))),
  ];
  const widths = fitWidths(
    headings.map((_heading, column) =>
      cells.reduce((width, row) => Math.max(width, row[column]?.length ?? 0), 0),
    ),
    columnsMax,
  );
  return cells
    .map(
      (row) =>
        `${row
          .map((cell, column) => fitCell(cell, widths[column] ?? 0))
          .join(COLUMN_GAP)
          .trimEnd()}\n`,
    )
    .join('');
}

/** Shrinks the widest column first, but not below COLUMN_WIDTH_MIN. */
function fitWidths(widths: number[], columnsMax: number): readonly number[] {
  let excess =
    widths.reduce((sum, width) => sum + width + COLUMN_GAP.length, -COLUMN_GAP.length) - columnsMax;
  while (excess > 0) {
    const widest = widths.indexOf(Math.max(...widths));
    if (widths[widest]! <= COLUMN_WIDTH_MIN) break;
    widths[widest]!--;
    excess--;
  }
  return widths;
}

function fitCell(cell: string, width: number): string {
  return cell.length <= width ? cell.padEnd(width) : `${cell.slice(0, width - 1)}…`;
}
