// GET /api/v1/series: the readings of MQTT topics over time, in buckets.

import * as z from 'zod';
import { formatDuration, parseDuration } from '../../../storage/base/time-spec.ts';
import { timeZoneOf } from '../../../storage/base/time-zone.ts';
import { ALL_FIELDS, parseField, WHOLE_VALUE } from '../../series/fields.ts';
import { epochGrid } from '../../series/query.ts';
import { averageOf, type Bucket, type SeriesResult } from '../../series/result.ts';
import { CSV_CONTENT_TYPE } from '../csv.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { errorResponses } from '../http/schemas.ts';
import { parseTimeQuery } from '../http/time-query.ts';
import { isHeld } from '../records/held.ts';
import { seriesCsv } from './csv.ts';
import { findPrevious, type PreviousReadings, seriesKey } from './previous.ts';
import { JSON_CONTENT_TYPE, type SeriesContext, SeriesRequest } from './request.ts';
import { findRetention } from './retention.ts';
import {
  BUCKETS_MAX,
  DEFAULT_POINTS,
  type SeriesPoint,
  type SeriesQuery,
  type SeriesResponse,
  seriesQuery,
  seriesResponse,
} from './schemas.ts';

const DAY_MS = 86_400_000;
/** Few distinct steps make it likely that queries share cached buckets. */
const AUTOMATIC_STEPS = '1ms 10ms 100ms 1s 2s 5s 10s 15s 30s 1m 2m 5m 10m 15m 30m 1h 2h 3h 6h 12h 1d'
  .split(' ')
  .map((text) => parseDuration(text)!);

type Summary = Omit<SeriesResponse, 'series'>;

export function seriesRoute(server: HttpServer, context: SeriesContext): void {
  server.get('/api/v1/series', {
    config: { role: 'user', errorCodes: ['not_found', 'quota_exceeded'] },
    schema: {
      operationId: 'getSeries',
      summary: 'Get the readings of MQTT topics over time, in buckets.',
      tags: ['mqtt'],
      querystring: seriesQuery,
      response: {
        200: {
          description: 'The series. A partial result also has the header `Polylog-Partial` with the reason.',
          content: { 'application/json': { schema: seriesResponse }, 'text/csv': { schema: z.string() } },
        },
        ...errorResponses,
      },
    },
    handler: async (request, reply) => {
      const { query } = request;
      const fields = parseFields(query.field ?? [WHOLE_VALUE]);
      checkTimeZone(query.timeZone);
      const nowMs = context.target.hub.clock.now();
      const range = { fromMs: parseTime(query, 'from', nowMs), toMs: parseTime(query, 'to', nowMs) };
      if (range.toMs <= range.fromMs) throw invalid('from', 'must be before "to"');
      const call = new SeriesRequest(context, request, reply);
      const filters = [...new Set(query.filter)].sort();
      const partitions = await call.partitionsOf(filters, query.kafkaTopic);
      const wantsPrevious = query.previous === 'true' && query.format === 'json';
      const previous = await findPrevious(
        call,
        { filters, fields },
        partitions,
        wantsPrevious ? range.fromMs : 0,
      );
      const run = (stepMs: number): Promise<SeriesResult> =>
        call.run({
          selection: { filters, fields, grid: { ...epochGrid(stepMs), timeZone: query.timeZone } },
          range,
          partitions: query.rangeOnly === 'true' ? [] : partitions,
        });
      let fromMs = range.fromMs > 0 ? range.fromMs : await call.firstTimestamp(partitions, range.toMs - 1);
      let stepMs = chooseStep(query, range.toMs - fromMs);
      let result = await run(stepMs);
      // Late or imported readings can be older than the first record.
      fromMs = Math.min(fromMs, result.earliestMs);
      const fittingStepMs = query.step === undefined ? chooseStep(query, range.toMs - fromMs) : stepMs;
      if (fittingStepMs !== stepMs && result.partial?.reason !== 'time') {
        stepMs = fittingStepMs;
        result = await run(stepMs);
      }
      const { partial, notNumbers } = result;
      if (partial !== undefined) reply.header('polylog-partial', partial.reason);
      if (query.format === 'csv') {
        const series = result.list().map((each) => ({ ...each, points: pointsOf(each.buckets()) }));
        reply.header('content-disposition', 'attachment; filename="series.csv"');
        return call.send(CSV_CONTENT_TYPE, seriesCsv(series)) as never;
      }
      const summary = {
        fromMs,
        toMs: range.toMs,
        stepMs,
        notNumbers,
        previousFromMs: previous.fromMs,
        retention: await findRetention(context.target.hub, call, partitions, fromMs),
        ...(partitions.some((partition) => isHeld(partition, 'lastStable')) && { isHeldBack: true as const }),
        isPartial: partial !== undefined,
        ...(partial && { partialReason: partial.reason, partialMessage: partial.message }),
      };
      return call.send(JSON_CONTENT_TYPE, seriesJson(result, previous, summary)) as never;
    },
  });
}

function parseFields(fields: readonly string[]): string[] {
  const distinct = [...new Set(fields)].sort();
  if (distinct.includes(ALL_FIELDS) && distinct.length > 1)
    throw invalid('field', '* cannot be combined with other fields');
  const malformed = distinct.find((field) => parseField(field) === undefined);
  if (malformed === undefined) return distinct;
  const hint = 'separate names with dots, and quote a name that has one: sensors."pm2.5"';
  throw invalid('field', `${JSON.stringify(malformed)} is not a path`, hint);
}

function checkTimeZone(name: string | undefined): void {
  try {
    if (name !== undefined) timeZoneOf(name);
  } catch {
    throw invalid(
      'timeZone',
      `${JSON.stringify(name)} is not a time zone`,
      'write a name such as America/Los_Angeles',
    );
  }
}

function parseTime(query: SeriesQuery, field: 'from' | 'to', nowMs: number): number {
  const zone = query.timeZone === undefined ? undefined : timeZoneOf(query.timeZone);
  const time = parseTimeQuery(query[field], nowMs, zone);
  const forms = 'write now, earliest, -24h, 2026-09-01, 2026-09-01T00:00:00Z or Unix time';
  if ('message' in time) throw invalid(field, time.message, time.hint ?? forms);
  if (time.kind === 'max-timestamp') throw invalid(field, `"${time.query}" is not a time`, forms);
  if (time.kind === 'earliest') return 0;
  // The range excludes its end, but a reading of this millisecond may already be stored.
  const isNow = time.kind !== 'time' || /^@?now$/i.test(time.query);
  return isNow ? nowMs + Number(field === 'to') : time.timestampMs;
}

function chooseStep({ step, points = DEFAULT_POINTS }: SeriesQuery, spanMs: number): number {
  if (step === undefined) return automaticStep(spanMs, points);
  const stepMs = /^\d{1,15}$/.test(step) ? Number(step) : parseDuration(step);
  if (!stepMs)
    throw invalid('step', `"${step}" is not a positive duration`, 'write a unit, such as 10s, 5m or 1h');
  if ((spanMs - 1) / stepMs < BUCKETS_MAX + 1) return stepMs;
  const hint = `use a step of ${formatDuration(automaticStep(spanMs, BUCKETS_MAX))} or more, or a shorter range`;
  throw invalid('step', `${step} divides the range into more than ${BUCKETS_MAX} buckets`, hint);
}

function automaticStep(spanMs: number, points: number): number {
  const minMs = (spanMs - 1) / points;
  return AUTOMATIC_STEPS.find((stepMs) => stepMs >= minMs) ?? Math.ceil(minMs / DAY_MS) * DAY_MS;
}

function* pointsOf(buckets: Iterable<Bucket>): Generator<SeriesPoint> {
  for (const bucket of buckets) {
    const { timeMs, count, min, max, first, last } = bucket;
    yield { timeMs, count, min, max, avg: averageOf(bucket), first, last };
  }
}

function* seriesJson(
  result: SeriesResult,
  { readings }: PreviousReadings,
  summary: Summary,
): Generator<string> {
  yield '{"series":[';
  const inRange = new Map(result.list().map((series) => [seriesKey(series), series]));
  for (const [index, key] of [...new Set([...inRange.keys(), ...readings.keys()])].sort().entries()) {
    const [series, before] = [inRange.get(key), readings.get(key)];
    const { topic, field } = (series ?? before)!;
    const head = JSON.stringify({
      topic,
      field: field === WHOLE_VALUE ? null : field,
      notNumbers: series?.notNumbers ?? 0,
      previous: before?.previous,
    });
    yield `${index === 0 ? '' : ','}${head.slice(0, -1)},"points":[`;
    let separator = '';
    for (const point of pointsOf(series?.buckets() ?? [])) {
      yield separator + JSON.stringify(point);
      separator = ',';
    }
    yield ']}';
  }
  yield `],${JSON.stringify(summary).slice(1)}`;
}

function invalid(field: string, problem: string, hint?: string): AdminError {
  return new AdminError('invalid_request', `${field}: ${problem}`, { field, hint });
}
