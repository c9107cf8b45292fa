// A partition's position in the table of cursors. Its row has the offset, as in release 0.11.0. After a restore or a
// rejection, a second row has the rest as JSON in the column `topic`, because the user may not be allowed to add a column.
import { NO_POSITION, type Position } from '../position.ts';
import type { SourcePartition } from '../writer.ts';
import type { Rows, Statement } from './postgres-transaction.ts';

/** Follows the topic ID in the key of the second row. */
export const DETAILS_SUFFIX = '/details';

/** Selects one row for {@link toPosition}, or none. */
export function selectPosition(cursors: string, sink: string, source: SourcePartition): Statement {
  return {
    text: `SELECT main.next_offset, details.topic FROM ${cursors} AS main
      LEFT JOIN ${cursors} AS details
        ON (details.sink, details.topic_id, details.partition) = (main.sink, main.topic_id || '${DETAILS_SUFFIX}', main.partition)
      WHERE main.sink = $1 AND main.topic_id = $2 AND main.partition = $3`,
    values: [sink, source.topicId, String(source.partition)],
  };
}

/** `details` is the text in the table, or its default. It is outdated if a user has deleted only the first row. */
export function toPosition(rows: Rows): { position: Position; details: string } {
  const [offset = null, text] = rows[0] ?? [];
  const details = text ?? detailsOf(NO_POSITION);
  const position = offset === null ? NO_POSITION : { ...JSON.parse(details), offset: Number(offset) };
  return { position, details };
}

export function detailsOf({ offset: _, ...details }: Position): string {
  return JSON.stringify(details);
}
