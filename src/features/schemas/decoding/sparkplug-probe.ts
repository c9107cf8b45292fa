// Looks for Sparkplug messages in a Kafka topic that has not been noted as holding them, such as one from before an upgrade.
import { SPARKPLUG_LEVEL } from '../../../../protocols/mapping/sparkplug-topic.ts';
import type { Partition } from '../../../../protocols/port/index.ts';
import { readRanges } from '../../../../protocols/records/read-ranges.ts';

const PROBED_OFFSETS = 1000;
const PROBED_BYTES = 256 * 1024;
const LEVEL = Buffer.from(`${SPARKPLUG_LEVEL}/`);

/** Whether the partition's newest records name a Sparkplug topic. Rejects if they cannot be read. */
export async function endsWithSparkplug(log: Partition): Promise<boolean> {
  const end = log.lastStableOffset;
  for await (const range of readRanges(log, end - PROBED_OFFSETS, end, { maxBytes: PROBED_BYTES }))
    return range.bytes.subarray(range.start, range.end).includes(LEVEL);
  return false;
}
