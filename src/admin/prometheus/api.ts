// The operations of Prometheus's HTTP API that Grafana uses.
import { parseTime } from '../../../storage/base/time-text.ts';
import type { Series } from '../../series/result.ts';
import { AdminError } from '../http/errors.ts';
import type { SeriesRequest } from '../series/request.ts';
import { badData } from './errors.ts';
import { Evaluation, labeller } from './evaluation.ts';
import { selectedValues } from './last-values.ts';
import type { OutputSeries } from './output-series.ts';
import { AGE_METRIC, METRIC, parseExpression, parsePrometheusDuration, SELECTORS_MAX } from './promql.ts';
import { Scans } from './scans.ts';
import { Selector } from './selector.ts';
import { ONE_BUCKET, type Steps, TIME_MS_MAX } from './windows.ts';

/** Prometheus's own limit, which Grafana respects. */
const STEPS_MAX = 11_000;
const INDEXED_TOPICS_MAX = 100_000;
/** Lists of labels fill menus, so they stop early. */
const LISTING_TIMEOUT_MS = 5000;
const LISTING_RANGE_MS = 3_600_000;

export class PrometheusCall {
  readonly #request: SeriesRequest;
  readonly #parameters: URLSearchParams;
  readonly #nowMs: number;
  readonly #warnings = new Set<string>();

  constructor(request: SeriesRequest, parameters: URLSearchParams, nowMs: number) {
    this.#request = request;
    this.#parameters = parameters;
    this.#nowMs = nowMs;
  }

  /** Returns the parts of the response body. @param path follows `/api/v1/` @throws AdminError */
  async answer(path: string): Promise<Iterable<string>> {
    const data = await this.#dataOf(path);
    return envelope(data, [...this.#warnings]);
  }

  async #dataOf(path: string): Promise<Iterable<string>> {
    const label = /^label\/([^/]+)\/values$/.exec(path)?.[1];
    if (label !== undefined) return this.#array(await this.#labelValues(label));
    switch (path) {
      case 'query': {
        const timeMs = this.#time('time', this.#nowMs);
        return this.#query({ startMs: timeMs, endMs: timeMs, stepMs: 1 }, true);
      }
      case 'query_range':
        return this.#query(this.#steps(), false);
      case 'series':
        return this.#array(await this.#list(this.#selectors()));
      case 'labels':
        return this.#array(['__name__', 'field', 'topic']);
      case 'metadata':
        return [
          JSON.stringify({
            [METRIC]: [{ type: 'gauge', help: 'A reading in an MQTT message.', unit: '' }],
            [AGE_METRIC]: [
              {
                type: 'gauge',
                help: "The time since an MQTT topic's last message arrived. Instant queries only.",
                unit: 'seconds',
              },
            ],
          }),
        ];
      case 'query_exemplars':
        return ['[]'];
      case 'rules':
        return ['{"groups":[]}'];
      default:
        throw new AdminError(
          'not_found',
          `/api/v1/${path.slice(0, 100)} of the Prometheus API is not supported`,
        );
    }
  }

  async #query(steps: Steps, isInstant: boolean): Promise<Iterable<string>> {
    const expression = parseExpression(this.#required('query'));
    if (expression.kind === 'scalar' && isInstant)
      return [`{"resultType":"scalar","result":${sample(steps.startMs, expression.value)}}`];
    const scans = new Scans(this.#request);
    const list = await new Evaluation(scans, steps, isInstant ? this.#nowMs : undefined).evaluate(expression);
    for (const warning of scans.warnings) this.#warnings.add(warning);
    return samples(list, steps, isInstant);
  }

  async #labelValues(label: string): Promise<string[]> {
    const selectors = this.#selectors();
    if (label === '__name__') {
      const isAll = !this.#parameters.has('match[]');
      const names = selectors.flatMap(({ isEmpty, isAge }) => (isEmpty ? [] : isAge ? AGE_METRIC : METRIC));
      return isAll ? [AGE_METRIC, METRIC] : [...new Set(names)].sort();
    }
    if (label !== 'topic' && label !== 'field') return [];
    const indexed = label === 'topic' ? await this.#indexedTopics(selectors) : undefined;
    const values = new Set(indexed ?? (await this.#list(selectors)).map((labels) => labels[label] ?? ''));
    values.delete('');
    return [...values].sort();
  }

  /** Topics from the index of last values, whatever their age and payload. Undefined if the index cannot answer. */
  async #indexedTopics(selectors: readonly Selector[]): Promise<string[] | undefined> {
    const lastValues = this.#request.messaging?.lastValues;
    const [selector] = selectors;
    const isSimple = selectors.length === 1 && selector?.filters.length === 1 && !selector.restrictsFields;
    if (
      !isSimple ||
      selector.isEmpty ||
      !lastValues?.isEnabled ||
      (await lastValues.refresh(selector.filters[0])) !== undefined
    )
      return undefined;
    const topics: string[] = [];
    for await (const page of selectedValues(this.#request, lastValues, selector)) {
      topics.push(...page.map(({ topic }) => topic));
      if (topics.length <= INDEXED_TOPICS_MAX) continue;
      this.#warnings.add(
        `partial result: more than ${INDEXED_TOPICS_MAX} topics match; use a narrower pattern`,
      );
      return topics.slice(0, INDEXED_TOPICS_MAX);
    }
    return selector.hasSkipped ? undefined : topics;
  }

  /** The labels of the series with a reading between `start` and `end`. A menu may be partial, with a warning. */
  async #list(selectors: readonly Selector[]): Promise<OutputSeries['labels'][]> {
    const endMs = this.#time('end', this.#nowMs);
    const range = { fromMs: this.#time('start', Math.max(0, endMs - LISTING_RANGE_MS)), toMs: endMs + 1 };
    const found = new Map<string, Series>();
    const scans = new Scans(this.#request);
    const aged = new Set<string>();
    for (const selector of selectors.filter(({ isAge }) => isAge))
      for (const topic of (await scans.arrivals(selector)).keys()) aged.add(topic);
    for (const selector of selectors.filter(({ isEmpty, isAge }) => !isEmpty && !isAge)) {
      const result = await scans.run(selector, { range, grid: ONE_BUCKET, timeoutMs: LISTING_TIMEOUT_MS });
      if (result.partial !== undefined) this.#warnings.add(`partial result: ${result.partial.message}`);
      if (selector.hasSkipped)
        this.#warnings.add('partial result: some topics are too long for this pattern');
      for (const series of scans.keep(result)) found.set(`${series.topic}\0${series.field}`, series);
    }
    const list = [...found.values()];
    return [...[...aged].map((topic) => ({ __name__: AGE_METRIC, topic })), ...list.map(labeller(list))];
  }

  #selectors(): Selector[] {
    const texts = this.#parameters.getAll('match[]');
    if (texts.length > SELECTORS_MAX) throw badData(`match[] may be given at most ${SELECTORS_MAX} times`);
    return (texts.length === 0 ? [METRIC] : texts).map((text) => {
      const expression = parseExpression(text);
      if (expression.kind !== 'selector') throw badData(`match[] must be a selector, such as ${METRIC}`);
      return new Selector(expression.matchers);
    });
  }

  #steps(): Steps {
    const startMs = this.#time('start');
    const endMs = this.#time('end');
    const stepMs = parsePrometheusDuration(this.#required('step'));
    if (stepMs === undefined) throw badData('step must be a positive duration or number of seconds');
    if (endMs < startMs) throw badData('end must not be before start');
    if ((endMs - startMs) / stepMs > STEPS_MAX)
      throw badData(`the range has more than ${STEPS_MAX} steps; use a larger step`);
    return { startMs, endMs, stepMs };
  }

  #time(name: string, defaultMs?: number): number {
    if (defaultMs !== undefined && !this.#parameters.get(name)) return defaultMs;
    const text = this.#required(name);
    if (/^-?\d+(?:\.\d+)?(?:e[+-]?\d+)?$/i.test(text))
      return Math.min(TIME_MS_MAX, Math.max(0, Math.round(Number(text) * 1000)));
    const timeMs = parseTime(text);
    if (typeof timeMs !== 'number')
      throw badData(`${name} must be seconds since the epoch or an RFC 3339 time: ${timeMs.message}`);
    return Math.max(0, Math.floor(timeMs));
  }

  #required(name: string): string {
    const text = this.#parameters.get(name);
    if (!text) throw badData(`parameter "${name}" is required`);
    return text;
  }

  /** Applies the `limit` parameter. */
  #array(items: readonly unknown[]): string[] {
    const limit = Number(this.#parameters.get('limit'));
    const kept = limit > 0 ? items.slice(0, limit) : items;
    if (kept.length < items.length) this.#warnings.add('results truncated due to limit');
    return ['[', ...kept.map((item, index) => (index === 0 ? '' : ',') + JSON.stringify(item)), ']'];
  }
}

function* envelope(data: Iterable<string>, warnings: readonly string[]): Generator<string> {
  yield '{"status":"success","data":';
  yield* data;
  yield warnings.length === 0 ? '}' : `,"warnings":${JSON.stringify(warnings)}}`;
}

function* samples(
  list: readonly OutputSeries[],
  { startMs, stepMs }: Steps,
  isInstant: boolean,
): Generator<string> {
  yield `{"resultType":"${isInstant ? 'vector' : 'matrix'}","result":[`;
  let separator = '';
  for (const series of list) {
    const texts: string[] = [];
    for (const [step, value] of (yield* series.compute()).entries())
      if (value !== undefined) texts.push(sample(startMs + step * stepMs, value));
    if (texts.length === 0) continue;
    const values = isInstant ? `"value":${texts}` : `"values":[${texts}]`;
    yield `${separator}{"metric":${JSON.stringify(series.labels)},${values}}`;
    separator = ',';
  }
  yield ']}';
}

function sample(timeMs: number, value: number): string {
  const text = Number.isFinite(value)
    ? String(value)
    : String(value)
        .replace(/^Infinity/, '+Inf')
        .replace('inity', '');
  return `[${timeMs / 1000},"${text}"]`;
}
