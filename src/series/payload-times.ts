// Finds the times of a message's readings as a query does, so that a moved device's old ones can be withheld.
import { matchesFilter } from '../../protocols/mapping/topic-filter.ts';
import type { ReadingsRule } from '../config/history.ts';
import type { PayloadTimes } from '../hub/erasures/withheld.ts';
import { plainValue } from './message-reader.ts';
import { SampleRule } from './samples.ts';

/** Undefined if no rule has a `time`. */
export function payloadTimesOf(rules: readonly ReadingsRule[]): PayloadTimes | undefined {
  if (rules.every(({ time }) => time === undefined)) return undefined;
  // A subscriber also sees the readings that are too late for a query.
  const splitters = rules.map((rule) => new SampleRule({ ...rule, latenessMs: Number.POSITIVE_INFINITY }));
  return (mqttTopic, payload, messageMs, untilMs) => {
    const index = rules.findIndex(({ match }) => matchesFilter(match, mqttTopic));
    const rule = rules[index];
    if (rule?.time === undefined || messageMs - untilMs > rule.latenessMs) return [];
    const value = plainValue(payload);
    const samples = typeof value === 'object' ? splitters[index]!.split(value, messageMs) : [];
    return samples.map(({ timeMs }) => timeMs).filter((timeMs) => timeMs !== messageMs);
  };
}
