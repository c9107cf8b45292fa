// Chooses the day under which a row is filed.
import { matchesFilter } from '../../../../../protocols/mapping/topic-filter.ts';
import type { ParquetDayRule } from '../../../../../protocols/port/index.ts';
import { EARLINESS_MS } from '../../../../../protocols/records/reading-time.ts';
import type { SinkRecord, SourcePartition } from '../../writer.ts';
import type { Cell } from './cells.ts';
import { type FileColumn, fileColumnsOf, type Layout, UNITS_PER_MS } from './columns.ts';

export const DAY_MS = 86_400_000;
const EARLIEST_MS = Date.UTC(2000, 0, 1);

export class RowDays {
  readonly #rules: readonly ParquetDayRule[];
  readonly #columns: readonly FileColumn[];
  /** The time of the current record. */
  #recordMs = 0;
  #rule: ParquetDayRule | undefined;

  constructor(layout: Layout) {
    this.#rules = layout.dayRules;
    this.#columns = fileColumnsOf(layout);
  }

  /** Precedes the rows of each record. As in history, one without an MQTT topic has its Kafka topic's name. */
  moveTo({ timestampMs, arrivalMs = timestampMs, mqttTopic }: SinkRecord, source: SourcePartition): void {
    // A device whose clock is not set, or is far ahead, would hide its readings in a day that nobody queries.
    const isPlausible = timestampMs >= EARLIEST_MS && timestampMs <= arrivalMs + DAY_MS;
    this.#recordMs = isPlausible ? timestampMs : arrivalMs;
    this.#rule = this.#rules.find(({ match }) => matchesFilter(match, mqttTopic ?? source.topic));
  }

  /** The days since 1970. */
  dayOf(row: readonly Cell[]): number {
    return Math.floor((this.#readingMs(row) ?? this.#recordMs) / DAY_MS);
  }

  #readingMs(row: readonly Cell[]): number | undefined {
    const index = this.#rule?.columns.find((each) => row[each] !== null);
    if (index === undefined) return undefined;
    const timeMs = Number((row[index] as bigint) / UNITS_PER_MS[this.#columns[index]!.type]!);
    const lateMs = this.#recordMs - timeMs;
    return lateMs >= -EARLINESS_MS && lateMs <= this.#rule!.latenessMs ? timeMs : undefined;
  }
}

/** A sentence for `sinks test`. */
export function describeDays({ columns, dayRules }: Layout): string {
  const dated = dayRules.flatMap(({ match, columns: [index] }) =>
    index === undefined ? [] : [`"${columns[index]!.name}" for ${match}, `],
  );
  return `A row's date is that of ${dated.join('')}${dated.length > 0 ? 'and otherwise ' : ''}its record's time.`;
}
