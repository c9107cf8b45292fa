// The values of Sparkplug metrics at the steps of a query. Sparkplug sends only changes, so a value holds until a later
// sample, a birth or a death ends it. series/states.ts describes the events.
import { nodeTopic, parseSparkplugTopic, siblingTopic } from '../../../protocols/mapping/sparkplug-topic.ts';
import type { Partition } from '../../../protocols/port/index.ts';
import { partitionPoint } from '../../../storage/base/binary-search.ts';
import type { ColumnKind } from '../../series/buckets.ts';
import { describeOmission, isInvalidReading, omissionOf } from '../../series/omissions.ts';
import type { StateColumn, StateEvent } from '../../series/states.ts';
import type { Scan, Scans, SeriesFilter } from './scans.ts';
import type { Selector } from './selector.ts';
import { ONE_BUCKET, type StepSeries, type Steps, scanOf, stepCount, type Values } from './windows.ts';

const HOLD_MS = 86_400_000;
/** An invalid reading is only a warning, which lasts as long as it does for other payloads. */
const WARNING_MS = 5 * 60_000;

/** In the order of {@link compareEvents}. */
type Events = readonly StateEvent[];

/** @param partitions those that can hold the selector's Sparkplug messages @throws AdminError */
export async function findHeld(
  scans: Scans,
  selector: Selector,
  steps: Steps,
  partitions: readonly Partition[],
): Promise<StepSeries[]> {
  const { startMs, stepMs } = steps;
  const states = new States();
  const scan = async (filter: SeriesFilter, { range, grid }: Scan): Promise<void> =>
    states.add((await scans.complete(filter, { range, grid, partitions, part: 'states' })).states());
  const fromMs = Math.max(0, startMs - HOLD_MS + 1);
  await scan(selector, { range: { fromMs, toMs: startMs + 1 }, grid: ONE_BUCKET });
  if (stepCount(steps) > 1) {
    const { range, grid } = scanOf({ ...steps, rangeMs: stepMs, name: 'last_over_time' });
    await scan(selector, { range: { ...range, fromMs: startMs + 1 }, grid });
  }
  const topics = states.missingBirths();
  if (topics.length > 0 && fromMs > 0) {
    const filter = { filters: selector.filters, topics, fields: ['seq'], accepts: () => false };
    await scan(filter, { range: { fromMs: 0, toMs: fromMs }, grid: ONE_BUCKET });
  }
  const list: StepSeries[] = [];
  for (const [topic, byKind] of states.byTopic) {
    await scans.waitForTurn();
    for (const field of byKind.get('gap')?.keys() ?? []) {
      const reason = omissionOf(field)!;
      const durationMs = isInvalidReading(reason) ? WARNING_MS : HOLD_MS;
      const track = { current: states.events(topic, 'gap', field), dated: [], ends: states.ends(topic) };
      if (eventsAt(steps, track, durationMs).some(Boolean))
        scans.check({ partial: { reason, message: describeOmission(topic, reason), topic } });
    }
    for (const field of new Set([
      ...(byKind.get('current')?.keys() ?? []),
      ...(byKind.get('dated')?.keys() ?? []),
    ]))
      list.push({ topic, field, values: () => states.values(topic, field, steps) });
  }
  return list;
}

/** The columns of consecutive scans. */
class States {
  /** By topic, kind and field. */
  readonly byTopic = new Map<string, Map<ColumnKind, Map<string, StateColumn[]>>>();
  /** Those of the topic that was used last, because a topic's series are computed in a row. */
  #ends: { readonly topic: string; readonly events: Events } | undefined;

  add(columns: readonly StateColumn[]): void {
    for (const column of columns)
      this.byTopic
        .getOrInsertComputed(column.topic, () => new Map())
        .getOrInsertComputed(column.kind, () => new Map())
        .getOrInsertComputed(column.field, () => [])
        .push(column);
  }

  events(topic: string, kind: ColumnKind, field = ''): Events {
    const columns = this.byTopic.get(topic)?.get(kind)?.get(field) ?? [];
    return columns.flatMap(({ events }) => events()).sort(compareEvents);
  }

  /** The birth topics of the selected nodes whose first death has no birth to be matched with. */
  missingBirths(): string[] {
    const births = new Map<string, string>();
    for (const [topic, byKind] of this.byTopic) {
      const parts = byKind.has('lifecycle') ? undefined : parseSparkplugTopic(topic)!;
      if (parts !== undefined) births.set(nodeTopic(parts, 'BIRTH'), nodeTopic(parts, 'DEATH'));
    }
    return [...births.keys()].sort().filter((topic) => {
      const [death] = this.events(births.get(topic)!, 'lifecycle');
      const [birth] = this.events(topic, 'lifecycle');
      return death !== undefined && (birth === undefined || compareEvents(birth, death) > 0);
    });
  }

  /** The births and deaths that end the values of a data topic. Those of a node also end the values of its devices. */
  ends(topic: string): Events {
    if (this.#ends?.topic === topic) return this.#ends.events;
    const parts = parseSparkplugTopic(topic)!;
    const births = this.events(nodeTopic(parts, 'BIRTH'), 'lifecycle');
    // The will of an earlier connection can arrive after the next birth. In doubt, a death counts.
    const deaths = this.events(nodeTopic(parts, 'DEATH'), 'lifecycle').filter((death) => {
      const birth = births[partitionPoint(births.length, (at) => compareEvents(births[at]!, death) < 0) - 1];
      return birth === undefined || birth.value === death.value || Number.isNaN(birth.value + death.value);
    });
    const own = (['BIRTH', 'DEATH'] as const).flatMap((kind) =>
      parts.owner === 'D' ? this.events(siblingTopic(parts, kind), 'lifecycle') : [],
    );
    this.#ends = { topic, events: [...births, ...deaths, ...own].sort(compareEvents) };
    return this.#ends.events;
  }

  values(topic: string, field: string, steps: Steps): Values {
    const dots = [...field.matchAll(/\.|$/g)];
    const nulls = dots.flatMap(({ index }) => this.events(topic, 'null', field.slice(0, index)));
    const track = {
      current: this.events(topic, 'current', field),
      dated: this.events(topic, 'dated', field),
      ends: nulls.length === 0 ? this.ends(topic) : [...this.ends(topic), ...nulls].sort(compareEvents),
    };
    return eventsAt(steps, track, HOLD_MS).map((event) =>
      Number.isNaN(event?.value) ? undefined : event?.value,
    );
  }
}

/** The event that holds at each step. */
function eventsAt(
  { startMs, endMs, stepMs }: Steps,
  track: Readonly<Record<'current' | 'dated' | 'ends', Events>>,
  durationMs: number,
): (StateEvent | undefined)[] {
  const held: (StateEvent | undefined)[] = [];
  for (let timeMs = startMs; timeMs <= endMs; timeMs += stepMs) {
    const event = later(
      lastUntil(track.current, timeMs),
      lastUntil(track.dated, timeMs),
      lastUntil(track.ends, timeMs),
    );
    held.push(event !== undefined && timeMs - event.timestampMs < durationMs ? event : undefined);
  }
  return held;
}

/** A sample whose message has not arrived yet counts from its own time. So does a historical one. */
function later(
  current: StateEvent | undefined,
  dated: StateEvent | undefined,
  end: StateEvent | undefined,
): StateEvent | undefined {
  const isEnded = (event: StateEvent): boolean => end !== undefined && compareEvents(event, end) < 0;
  const arrived = current && !isEnded(current) ? current : undefined;
  if (dated === undefined || isEnded(dated)) return arrived;
  if (arrived === undefined || dated.timestampMs > arrived.timestampMs) return dated;
  // The fraction of an offset orders the samples of one message.
  const arrivalOrder = dated.stamp - arrived.stamp || Math.floor(dated.offset) - Math.floor(arrived.offset);
  return arrivalOrder > 0 ? dated : arrived;
}

function lastUntil(events: Events, timeMs: number): StateEvent | undefined {
  return events[partitionPoint(events.length, (at) => events[at]!.timestampMs <= timeMs) - 1];
}

/** The order of arrival. A bridged record has the time of its arrival at the first hub. */
function compareEvents(left: StateEvent, right: StateEvent): number {
  return left.timestampMs - right.timestampMs || left.stamp - right.stamp || left.offset - right.offset;
}
