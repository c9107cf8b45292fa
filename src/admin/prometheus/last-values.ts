// Selects topics from the index of last values, which costs the same however long the history is.
import type { LastValue, LastValuesGap, MqttLastValues } from '../../../protocols/port/index.ts';
import type { SeriesRequest } from '../series/request.ts';
import { ExecutionError } from './errors.ts';
import { AGE_METRIC } from './promql.ts';
import type { Selector } from './selector.ts';

const PAGE_TOPICS = 10_000;
const GAPS: Readonly<Record<LastValuesGap, string>> = {
  indexing: 'the last values are still being indexed; repeat the query',
  unavailable: 'a partition cannot be read; see `polylog status`',
  'memory-limit':
    'the index of last values had no room for some topics; raise server.memory_limit or shorten the retention',
};

/** Yields pages of the values that the caller may read. Overlapping filters repeat a value. Refresh the index first. */
export async function* selectedValues(
  request: SeriesRequest,
  lastValues: MqttLastValues,
  selector: Selector,
): AsyncGenerator<LastValue[]> {
  const query = { principal: request.principal, limit: PAGE_TOPICS, isCancelled: () => request.isAbandoned };
  for (const filter of selector.filters)
    for (let after: string | undefined; !request.isAbandoned;) {
      const page = await lastValues.find({ ...query, filter, after });
      const selected: LastValue[] = [];
      for (const value of page) {
        const turn = request.waitForTurn();
        if (turn !== undefined) await turn;
        if (selector.acceptsTopic(value.topic)) selected.push(value);
      }
      yield selected;
      if (page.length < PAGE_TOPICS) break;
      after = page.at(-1)!.topic;
    }
}

/** The last arrival on each selected topic. A missing topic would silence its alert, so a gap is an error. @throws AdminError */
export async function findArrivals(
  request: SeriesRequest,
  selector: Selector,
  countMax: number,
): Promise<Map<string, number>> {
  const arrivals = new Map<string, number>();
  if (selector.isEmpty) return arrivals;
  for (const filter of selector.filters) request.requirePlainFilter(filter);
  const lastValues = request.messaging?.lastValues;
  if (!lastValues?.isEnabled)
    throw new ExecutionError(
      'execution',
      `${AGE_METRIC} needs last values; remove last_values = false from [mqtt]`,
    );
  const gaps = await Promise.all(selector.filters.map((filter) => lastValues.refresh(filter)));
  const gap = gaps.find((each) => each !== undefined);
  if (gap !== undefined)
    throw new ExecutionError(gap === 'memory-limit' ? 'execution' : 'unavailable', GAPS[gap]);
  for await (const page of selectedValues(request, lastValues, selector)) {
    for (const value of page) arrivals.set(value.topic, lastValues.arrivalMs(value));
    if (arrivals.size > countMax)
      throw new ExecutionError('execution', `more than ${countMax} topics match; use a narrower pattern`);
  }
  return arrivals;
}
