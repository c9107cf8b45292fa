import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { formatCount } from '../format/numbers.ts';
import { Button } from './controls.tsx';

const ROWS_PER_STEP = 200;

export interface Column<T> {
  title: string;
  cell(row: T): ComponentChildren;
  /** Any of `number`, `mono`, `fill` (takes the spare width), `wrap` and `optional` (hidden on narrow screens). */
  class?: string;
}

export interface TableProps<T> {
  columns: readonly Column<T>[];
  /** Required if a row has actions, so that an open dialog stays with its row when the list changes. */
  keyOf?(row: T): string;
  empty?: ComponentChildren;
}

export function Table<T>({ rows, columns, keyOf, empty }: TableProps<T> & { rows: readonly T[] }) {
  const [shown, setShown] = useState(ROWS_PER_STEP);
  if (rows.length === 0) return empty;
  return (
    <>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: a wide table must scroll with the keyboard. */}
      <div class="table" tabIndex={0}>
        <table>
          <thead>
            <tr>
              {columns.map((column) => (
                <th key={column.title} class={column.class}>
                  {column.title || <span class="visually-hidden">Actions</span>}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.slice(0, shown).map((row, index) => (
              <tr key={keyOf?.(row) ?? index}>
                {columns.map((column) => (
                  <td key={column.title} class={column.class}>
                    {column.cell(row)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {rows.length > shown && (
        <Button onClick={() => setShown(shown + ROWS_PER_STEP)}>
          Show more ({formatCount(rows.length - shown)} left)
        </Button>
      )}
    </>
  );
}
