// Evaluates an expression. All scans end before the response starts, so an error can still replace it. Values are then
// computed one series at a time, as the response is sent.
import { seriesKey } from '../series/previous.ts';
import { resolveResets } from './counter-resets.ts';
import { badData, ExecutionError } from './errors.ts';
import { fieldLabel } from './field-label.ts';
import { findHeld } from './held-values.ts';
import { combine, type MatchGroup, matchKey } from './matching.ts';
import { type Computation, type Labels, type OutputSeries, withoutName } from './output-series.ts';
import { AGE_METRIC, type Aggregate, type Expression, METRIC, type WindowFunction } from './promql.ts';
import type { Scans } from './scans.ts';
import { Selector } from './selector.ts';
import { evaluateWindows, type StepSeries, type Steps, scanOf, stepCount, type Values } from './windows.ts';

/** A selector gives the last reading within this time, except of a Sparkplug metric. */
const LOOKBACK_MS = 5 * 60_000;
/** An alert rule is evaluated for a time slightly in the past, and by another machine's clock. */
const AGE_DELAY_MS_MAX = 5 * 60_000;
/** Series times steps, per selector. It bounds the time of the evaluation. */
const SAMPLES_MAX = 20_000_000;

type SeriesName = Pick<StepSeries, 'topic' | 'field'>;
type Node<Kind> = Extract<Expression, { kind: Kind }>;

/** `min` and `max` ignore NaN unless every value is NaN. */
const REDUCERS: Readonly<Record<Aggregate, (total: number, value: number) => number>> = {
  sum: (total, value) => total + value,
  avg: (total, value) => total + value,
  count: (total) => total,
  min: (total, value) => (value < total || Number.isNaN(total) ? value : total),
  max: (total, value) => (value > total || Number.isNaN(total) ? value : total),
};

export class Evaluation {
  readonly #scans: Scans;
  readonly #steps: Steps;
  readonly #nowMs: number | undefined;

  /** @param nowMs the hub's time, for an instant query */
  constructor(scans: Scans, steps: Steps, nowMs: number | undefined) {
    this.#nowMs = nowMs;
    this.#scans = scans;
    this.#steps = steps;
  }

  /** @throws AdminError */
  async evaluate(node: Expression): Promise<OutputSeries[]> {
    switch (node.kind) {
      case 'scalar':
        return [
          { labels: {}, compute: () => afterPause(() => Array(stepCount(this.#steps)).fill(node.value)) },
        ];
      case 'selector':
        return this.#selector(new Selector(node.matchers));
      case 'window':
        return this.#window(node);
      case 'aggregate':
        return this.#aggregate(node);
      case 'map':
        return this.#map(await this.evaluate(node.operand), (series) => ({
          labels: node.keepsName ? series.labels : withoutName(series.labels),
          compute: () => transform(series, node.apply),
        }));
      case 'binary':
        return this.#binary(node);
      case 'unless':
        return this.#unless(node);
    }
  }

  async #selector(selector: Selector): Promise<OutputSeries[]> {
    if (selector.isAge) return this.#ages(selector);
    const partitions = await this.#scans.sparkplugPartitions(selector);
    const part = partitions.length > 0 ? 'others' : undefined;
    const recent = await this.#read(selector, 'last_over_time', LOOKBACK_MS, part);
    const held = part === undefined ? [] : await findHeld(this.#scans, selector, this.#steps, partitions);
    return this.#output(held.length === 0 ? recent : joinSeries(recent, held), true);
  }

  async #ages(selector: Selector): Promise<OutputSeries[]> {
    const timeMs = this.#steps.startMs;
    if (this.#nowMs === undefined || timeMs < this.#nowMs - AGE_DELAY_MS_MAX)
      throw badData(`${AGE_METRIC} has no history; use an instant query of the present time`);
    return this.#map(await this.#scans.arrivals(selector), ([topic, arrivalMs]) => ({
      labels: { __name__: AGE_METRIC, topic },
      compute: () => afterPause(() => [Math.max(0, timeMs - arrivalMs) / 1000]),
    }));
  }

  async #window({ matchers, name, rangeMs }: Node<'window'>): Promise<OutputSeries[]> {
    return this.#output(await this.#read(new Selector(matchers), name, rangeMs), name === 'last_over_time');
  }

  async #read(
    selector: Selector,
    name: WindowFunction,
    rangeMs: number,
    part?: 'others',
  ): Promise<StepSeries[]> {
    const windows = { ...this.#steps, name, rangeMs };
    const isCounter = name === 'rate' || name === 'increase';
    let list = await this.#scans.find(selector, {
      ...scanOf(windows),
      part,
      isOrdered: isCounter,
      usesTimes: (firstMs, lastMs) => nextStepMs(windows, firstMs) - rangeMs < lastMs,
    });
    if (isCounter) list = await resolveResets(this.#scans, selector, list);
    return list.map(({ topic, field, buckets }) => ({
      topic,
      field,
      values: () => evaluateWindows(windows, buckets()),
    }));
  }

  #output(list: readonly StepSeries[], keepsName: boolean): Promise<OutputSeries[]> {
    const steps = stepCount(this.#steps);
    if (list.length * steps > SAMPLES_MAX)
      throw new ExecutionError(
        'execution',
        `${list.length} series of ${steps} steps exceed ${SAMPLES_MAX} samples; use a larger step or fewer series`,
      );
    const labelsOf = labeller(list);
    return this.#map(list, (series) => ({
      labels: keepsName ? labelsOf(series) : withoutName(labelsOf(series)),
      compute: () => afterPause(series.values),
    }));
  }

  async #aggregate({ name, by, operand }: Node<'aggregate'>): Promise<OutputSeries[]> {
    const groups = new Map<string, { labels: Labels; members: OutputSeries[] }>();
    await this.#map(await this.evaluate(operand), (series) => {
      const labels = Object.fromEntries(
        Object.entries(series.labels).filter(([label]) => by.includes(label)),
      );
      const key = JSON.stringify(labels);
      if (!groups.has(key)) groups.set(key, { labels, members: [] });
      groups.get(key)!.members.push(series);
    });
    return this.#map(groups.values(), ({ labels, members }) => ({
      labels,
      compute: () => aggregate(name, members, stepCount(this.#steps)),
    }));
  }

  async #binary(node: Node<'binary'>): Promise<OutputSeries[]> {
    const groups = new Map<string, MatchGroup>();
    await this.#map(await this.evaluate(node.left), (series) => {
      const key = matchKey(node, series);
      if (!groups.has(key)) groups.set(key, { left: [], right: [] });
      groups.get(key)!.left.push(series);
    });
    const right = await this.evaluate(node.right);
    await this.#map(right, (series) => groups.get(matchKey(node, series))?.right.push(series));
    const matched = [...groups.values()].filter((group) => group.right.length > 0);
    if (matched.length === 0 && groups.size > 0 && right.length > 0)
      this.#scans.warnings.push(
        `no series on the two sides of "${node.symbol}" have equal labels; to combine two fields, write "${node.symbol} ignoring (field)"`,
      );
    // A group of more than two series can be ambiguous, and its error must precede the response.
    for (const group of matched)
      if (group.left.length + group.right.length > 2)
        for (const _pause of combine(node, group).compute()) {
          await this.#scans.waitForTurn();
          if (this.#scans.isAbandoned) return [];
        }
    return this.#map(matched, (group) => combine(node, group));
  }

  async #unless({ left, right }: Node<'unless'>): Promise<OutputSeries[]> {
    // A selector has one metric, so series also differ without their name.
    const keyOf = ({ labels }: OutputSeries): string => JSON.stringify(withoutName(labels));
    const list = await this.evaluate(left);
    const others = new Map<string, OutputSeries>();
    await this.#map(await this.evaluate(right), (series) => others.set(keyOf(series), series));
    return this.#map(list, (series) => {
      const other = others.get(keyOf(series));
      return other === undefined ? series : { labels: series.labels, compute: () => exclude(series, other) };
    });
  }

  /** Takes turns with the event loop's other work. */
  async #map<Item, Result>(items: Iterable<Item>, convert: (item: Item) => Result): Promise<Result[]> {
    const results: Result[] = [];
    for (const item of items) {
      const turn = this.#scans.waitForTurn();
      if (turn !== undefined) await turn;
      results.push(convert(item));
    }
    return results;
  }
}

/** Returns a function that gives each series distinct labels. In Prometheus, an empty label is an absent one. */
export function labeller(list: readonly SeriesName[]): (series: SeriesName) => Labels {
  const taken = new Set<string>();
  if (list.some(({ field }) => field.includes('"')))
    for (const { topic, field } of list) taken.add(`${topic}\0${field}`);
  return ({ topic, field }) => {
    let label = fieldLabel(field);
    if (taken.has(`${topic}\0${label}`)) label = field;
    else if (label !== field) taken.add(`${topic}\0${label}`);
    return { __name__: METRIC, ...(label !== '' && { field: label }), topic };
  };
}

/** Sorts by topic and field. A topic can have had both JSON and Sparkplug messages, and still has one series per field. */
function joinSeries(recent: readonly StepSeries[], held: readonly StepSeries[]): StepSeries[] {
  const byKey = new Map(held.map((series) => [seriesKey(series), series]));
  for (const series of recent) {
    const other = byKey.get(seriesKey(series));
    const values = (): Values => {
      const heldValues = other?.values();
      return series.values().map((value, step) => value ?? heldValues?.[step]);
    };
    byKey.set(seriesKey(series), { ...series, values });
  }
  return [...byKey.keys()].sort().map((key) => byKey.get(key)!);
}

/** The first step at or after the time. */
function nextStepMs({ startMs, stepMs }: Steps, timeMs: number): number {
  return startMs + Math.max(0, Math.ceil((timeMs - startMs) / stepMs)) * stepMs;
}

function* afterPause(compute: () => Values): Computation {
  yield '';
  return compute();
}

function* transform(series: OutputSeries, apply: Node<'map'>['apply']): Computation {
  return (yield* series.compute()).map((value) => (value === undefined ? undefined : apply(value)));
}

function* exclude(series: OutputSeries, other: OutputSeries): Computation {
  const excluded = yield* other.compute();
  return (yield* series.compute()).map((value, step) => (excluded[step] === undefined ? value : undefined));
}

function* aggregate(name: Aggregate, members: readonly OutputSeries[], steps: number): Computation {
  const reduce = REDUCERS[name];
  const totals: number[] = Array(steps).fill(0);
  const counts: number[] = Array(steps).fill(0);
  for (const member of members) {
    const values = yield* member.compute();
    for (let step = 0; step < steps; step++) {
      const value = values[step];
      if (value !== undefined) totals[step] = counts[step]!++ === 0 ? value : reduce(totals[step]!, value);
    }
  }
  return counts.map((count, step) => {
    if (count === 0) return undefined;
    return name === 'count' ? count : totals[step]! / (name === 'avg' ? count : 1);
  });
}
