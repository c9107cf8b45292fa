// Runs the scans of one request, which share its limits of time and memory.
import type { Partition } from '../../../protocols/port/index.ts';
import { isInvalidReading } from '../../series/omissions.ts';
import type { Grid, Selection, TimeRange } from '../../series/query.ts';
import type { ResultLimits, Series, SeriesResult } from '../../series/result.ts';
import { mayBeSparkplugField } from '../../series/sparkplug-filters.ts';
import { type SeriesRequest, TIMEOUT_MS } from '../series/request.ts';
import { ExecutionError } from './errors.ts';
import { findArrivals } from './last-values.ts';
import type { Selector } from './selector.ts';

const SERIES_MAX = 100_000;
/** With its labels, a series takes the memory of about this many points. */
const POINTS_PER_SERIES = 3;
const POINT_BYTES = 216;

export interface Scan extends Pick<ResultLimits, 'usesTimes'>, Pick<Selection, 'part'> {
  readonly range: TimeRange;
  readonly grid: Grid;
  readonly timeoutMs?: number;
  readonly isOrdered?: boolean;
  /** The default is every partition that the filters can reach. */
  readonly partitions?: readonly Partition[];
}

export type SeriesFilter = Pick<Selector, 'filters' | 'fields' | 'accepts'> & {
  /** Narrows the scan, within the partitions of `filters`. */
  readonly topics?: readonly string[];
};

export class Scans {
  /** Warnings for the response, such as the invalid readings that {@link find} has skipped. */
  readonly warnings: string[] = [];
  readonly #request: SeriesRequest;
  #keptBytes = 0;

  constructor(request: SeriesRequest) {
    this.#request = request;
  }

  get isAbandoned(): boolean {
    return this.#request.isAbandoned;
  }

  get pointsLeft(): number {
    return Math.max(0, this.#request.pointsMax - Math.ceil(this.#keptBytes / POINT_BYTES));
  }

  /** Returns every selected series. @throws AdminError */
  async find(selector: Selector, scan: Scan): Promise<Series[]> {
    return selector.isEmpty ? [] : (await this.complete(selector, scan)).list();
  }

  /** Runs a scan whose result must be complete, and counts that against the limits. @throws AdminError */
  async complete(
    selector: SeriesFilter & { readonly hasSkipped?: boolean },
    scan: Scan,
  ): Promise<SeriesResult> {
    const result = await this.run(selector, scan);
    this.check(result);
    requireAllMatched(selector);
    this.#keptBytes += result.byteLength;
    return result;
  }

  /** Turns the reason for a partial result into an error or a warning. @throws ExecutionError */
  check(result: Pick<SeriesResult, 'partial'>): void {
    requireComplete(result);
    if (result.partial !== undefined) this.warnings.push(result.partial.message);
  }

  /** The partitions in which the selector can match Sparkplug messages. @throws AdminError */
  async sparkplugPartitions({ filters, fields, isEmpty }: Selector): Promise<readonly Partition[]> {
    if (isEmpty || !fields.some(mayBeSparkplugField)) return [];
    return this.#request.withSparkplug(filters, await this.#request.partitionsOf(filters));
  }

  /** When each selected topic's last value arrived. @throws AdminError */
  async arrivals(selector: Selector): Promise<Map<string, number>> {
    const arrivals = await findArrivals(this.#request, selector, this.#seriesLeft);
    requireAllMatched(selector);
    this.#keptBytes += arrivals.size * POINTS_PER_SERIES * POINT_BYTES;
    this.#request.hold(this.#keptBytes);
    return arrivals;
  }

  get #seriesLeft(): number {
    return Math.min(SERIES_MAX, Math.floor(this.pointsLeft / POINTS_PER_SERIES));
  }

  /** Counts the result against the limits of the later scans. */
  keep(result: SeriesResult): Series[] {
    this.#keptBytes += result.byteLength;
    return result.list();
  }

  /** The result may be partial. */
  async run(
    filter: SeriesFilter,
    { range, grid, timeoutMs, usesTimes, part, partitions, isOrdered = false }: Scan,
  ): Promise<SeriesResult> {
    const { filters, fields } = filter;
    const request = this.#request;
    const query = {
      selection: { filters: filter.topics ?? filters, fields, grid, isNumbersOnly: true, part },
      range,
      partitions: partitions ?? (await request.partitionsOf(filters)),
      accepts: (topic: string, field: string) => filter.accepts(topic, field),
      isOrdered,
      usesTimes,
      seriesMax: this.#seriesLeft,
      pointsMax: this.pointsLeft,
      timeoutMs: timeoutMs ?? TIMEOUT_MS - request.scanMs,
    };
    return request.run(query, this.#keptBytes);
  }

  waitForTurn(): Promise<void> | undefined {
    return this.#request.waitForTurn();
  }
}

function requireAllMatched({ hasSkipped }: { readonly hasSkipped?: boolean }): void {
  if (hasSkipped)
    throw new ExecutionError('execution', 'some topics are too long for this pattern; simplify the pattern');
}

/** Alerts ignore warnings, so a result that may lack a valid reading is an error. @throws ExecutionError */
export function requireComplete({ partial }: Pick<SeriesResult, 'partial'>): void {
  if (partial === undefined || isInvalidReading(partial.reason)) return;
  if (partial.reason === 'time')
    throw new ExecutionError(
      'timeout',
      `the query did not finish within ${TIMEOUT_MS / 1000} s; repeat it, or use a shorter range or fewer series`,
    );
  const isTemporary = ['unavailable', 'indexing'].includes(partial.reason);
  const advice =
    partial.topic === undefined
      ? ''
      : `. To query the other devices, add topic!=${JSON.stringify(partial.topic)}`;
  throw new ExecutionError(isTemporary ? 'unavailable' : 'execution', partial.message + advice);
}
