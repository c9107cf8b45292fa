// Finds the topics that can lose records while these wait for a sink's next file.
import type { Hub, SinkOptions } from '../../../protocols/port/index.ts';
import { formatDuration } from '../../../storage/base/time-spec.ts';
import { isSource } from './sources.ts';

const NAMES_MAX = 3;
/** Less than this can be deleted before the sink finds that enough records wait. */
const RETENTION_BYTES_MIN = 128 * 1024 * 1024;

/** Returns sentences for `sinks test`. */
export function fileWarnings(hub: Hub, sink: SinkOptions, mayRead: (topic: string) => boolean): string[] {
  const topics = hub.topics.list().filter((topic) => isSource(sink, topic) && mayRead(topic.name));
  const compacted = topics.filter(({ config }) => config.cleanupPolicy.includes('compact'));
  const shortLived = topics.filter(({ name, config }) => {
    const entries = config.cleanupPolicy.includes('delete') ? hub.topics.describeConfig(name) : [];
    const isBelow = (key: string, min: number): boolean =>
      entries!.some(({ name, value }) => name === key && Number(value) >= 0 && Number(value) < min);
    return isBelow('retention.ms', 2 * sink.lingerMs) || isBelow('retention.bytes', RETENTION_BYTES_MIN);
  });
  const warn = (affected: typeof topics, cause: string, fix: string): string[] => {
    if (affected.length === 0) return [];
    const names = affected.slice(0, NAMES_MAX).map(({ name }) => `"${name}"`);
    const more = affected.length > NAMES_MAX ? ` and ${affected.length - NAMES_MAX} more` : '';
    const wait = formatDuration(sink.lingerMs);
    return [
      `Warning: ${cause} can remove records of ${names.join(', ')}${more} while they wait ${wait} for a file. ${fix}`,
    ];
  };
  return [
    ...warn(compacted, 'compaction', 'Set min.compaction.lag.ms well above that.'),
    ...warn(shortLived, 'retention', 'Raise the retention, or lower linger.'),
  ];
}
