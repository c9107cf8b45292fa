// Finds a command's record by its ID. The search widens around the ID's time, or backwards from the end of the log.
import type { MqttRecordReader, Partition, TopicQuery } from '../../../protocols/port/index.ts';
import { headerCondition } from '../records/filter.ts';
import { timeOfCommandId } from './command-id.ts';
import { type LogScanner, offsetAt } from './log-scan.ts';
import { RECEIPT_PROPERTY, readCommand, type StoredCommand } from './stored-command.ts';

/** Applies to the search around the ID's time, and again to that from the end. */
export const SEARCH_BYTES_MAX = 32 * 1024 * 1024;
const FIRST_RADIUS = 64;

export interface CommandSearch {
  readonly id: string;
  /** This user's command is preferred to another user's with the same ID. */
  readonly sender: string | undefined;
  readonly partitions: readonly Partition[];
  readonly query: TopicQuery | undefined;
  readonly records: MqttRecordReader;
  accepts(command: StoredCommand): boolean;
}

/** If the result is undefined, `scanner.isExhausted` tells whether records were left out. */
export async function findCommand(
  scanner: LogScanner,
  search: CommandSearch,
): Promise<StoredCommand | undefined> {
  const { id, partitions } = search;
  const timeMs = timeOfCommandId(id);
  if (timeMs !== undefined) {
    const centres = await Promise.all(partitions.map((partition) => offsetAt(partition, timeMs)));
    const found = await searchAround(scanner, search, centres);
    // The clock of the machine that made the ID may be wrong.
    if (found !== undefined || !scanner.isExhausted) return found;
  }
  const ends = partitions.map(({ highWatermark }) => highWatermark);
  return searchAround(scanner, search, ends);
}

async function searchAround(
  scanner: LogScanner,
  { id, sender, partitions, query, records, accepts }: CommandSearch,
  centres: readonly number[],
): Promise<StoredCommand | undefined> {
  const needle = Buffer.from(id);
  const hasId = headerCondition(`${RECEIPT_PROPERTY}=${id}`);
  const ends = partitions.map(({ highWatermark }) => highWatermark);
  const isForeign = (command: StoredCommand): boolean =>
    sender !== undefined && command.sender !== undefined && command.sender !== sender;
  // The command that a generated ID was made for is the one nearest to its time.
  const isGenerated = timeOfCommandId(id) !== undefined;
  const precedence = (command: StoredCommand): number =>
    command.sender === sender ? 2 : Number(!isForeign(command));
  let best: StoredCommand | undefined;
  scanner.allow(SEARCH_BYTES_MAX);
  for (let inner = 0, outer = FIRST_RADIUS; ; inner = outer, outer *= 4) {
    let hasMore = false;
    for (const [index, partition] of partitions.entries()) {
      const [start, centre, end] = [partition.logStartOffset, centres[index]!, ends[index]!];
      const scan = (from: number, to: number) =>
        scanner.scan(partition, Math.max(start, from), Math.min(end, to), {
          needle,
          query,
          visit(cursor) {
            if (!hasId(cursor, partition.partition)) return false;
            const command = readCommand(records, cursor, partition);
            if (command?.id !== id) return false;
            const lead =
              best && (precedence(command) - precedence(best) || command.timestampMs - best.timestampMs);
            if ((lead ?? 0) >= 0 && accepts(command)) best = command;
            return false;
          },
        });
      await scan(centre - outer, centre - inner);
      await scan(centre + inner, centre + outer);
      hasMore ||= centre - outer > start || centre + outer < end;
    }
    const isFinal = best !== undefined && (isGenerated || !isForeign(best));
    if (isFinal || !hasMore || scanner.isExhausted) return best;
  }
}
