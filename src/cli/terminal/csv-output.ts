import type { CliIo } from './cli-io.ts';

/** Leaves CSV unchanged for a pipe or a file. A terminal would show the byte order mark and the carriage returns. */
export function csvOutput(csv: string, { columns }: Pick<CliIo, 'columns'>): string {
  return columns === undefined ? csv : csv.replace(/^\uFEFF/, '').replaceAll('\r\n', '\n');
}
