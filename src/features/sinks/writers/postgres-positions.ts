// A partition's position in the table of cursors. Its row has the offset, as in release 0.11.0. After a restore or a
// rejection, a second row has the rest as JSON in the column `topic`, because the user may not be allowed to add a column.
// Both rows have the same `writer`, unless release 0.11.0 has opened the partition since.
import type { Cursor } from '../cursor-table.ts';
import { NO_POSITION, type Position } from '../position.ts';
import type { SourcePartition } from '../writer.ts';
import type { Rows, Statement } from './postgres-transaction.ts';

/** Follows the topic ID in the key of the second row. */
export const DETAILS_SUFFIX = '/details';

/** Selects one row for {@link toPosition}, or none. */
export function selectPosition(cursors: string, sink: string, source: SourcePartition): Statement {
  return {
    text: `SELECT main.next_offset, details.topic, NULLIF(details.writer, main.writer) FROM ${cursors} AS main
      LEFT JOIN ${cursors} AS details
        ON (details.sink, details.topic_id, details.partition) = (main.sink, main.topic_id || '${DETAILS_SUFFIX}', main.partition)
      WHERE main.sink = $1 AND main.topic_id = $2 AND main.partition = $3`,
    values: [sink, source.topicId, String(source.partition)],
  };
}

/** Replaces the writer token, which fences all earlier writers. */
export function fenceWriters(
  cursors: string,
  sink: string,
  source: SourcePartition,
  token: string,
): Statement[] {
  const values = [sink, source.topicId, String(source.partition), token];
  return [
    {
      text: `UPDATE ${cursors} SET writer = $4
        WHERE sink = $1 AND topic_id = $2::text || '${DETAILS_SUFFIX}' AND partition = $3
          AND writer = (SELECT writer FROM ${cursors} WHERE sink = $1 AND topic_id = $2 AND partition = $3 FOR UPDATE)`,
      values,
      awaitsNext: true,
    },
    {
      text: `INSERT INTO ${cursors} (sink, topic_id, partition, writer, topic) VALUES ($1, $2, $3, $4, $5)
        ON CONFLICT (sink, topic_id, partition) DO UPDATE SET writer = excluded.writer`,
      values: [...values, source.topic],
    },
  ];
}

/** `details` is the text in the table, or its default. It is undefined if the second row must be written again. */
export function toPosition(rows: Rows, cursor: Cursor): { position: Position; details: string | undefined } {
  const [offset = null, text, otherWriter = null] = rows[0] ?? [];
  const details = text ?? detailsOf(NO_POSITION);
  // The second row is outdated if a user has deleted only the first.
  const position: Position =
    offset === null ? NO_POSITION : { ...JSON.parse(details), offset: Number(offset) };
  if (otherWriter === null) return { position, details };
  const { history, former = [], ...progress } = position;
  const isListed = [history, ...former].some((each) => each?.skipped === cursor.restore);
  if (history === undefined || cursor.restore === undefined || isListed)
    return { position, details: undefined };
  // The offset is that of a hub which release 0.11.0 has restored, and which continued the listed history's progress.
  return {
    position: { ...progress, former: [...former, { ...history, ...NO_POSITION }] },
    details: undefined,
  };
}

export function detailsOf({ offset: _, ...details }: Position): string {
  return JSON.stringify(details);
}
