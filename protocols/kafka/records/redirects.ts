// Shows the mapping the keys and routing headers of a produced batch.
import { mappingOf } from '../../mapping/hub-mapping.ts';
import type { WritePosition } from '../../mapping/redirects.ts';
import { mayHaveTopicHeader, routingName } from '../../mapping/routing-headers.ts';
import type { Hub, TopicView, ValueHeader } from '../../port/index.ts';
import type { RecordBatch } from './record-batch.ts';
import { resetRecordReader } from './record-mapping.ts';
import type { RecordReader } from './record-reader.ts';

/** The routing headers of the reader's record, or undefined if it has none. `nameOf` can select further ones. */
export function readRoutingHeaders(
  reader: RecordReader,
  section: Buffer,
  nameOf = routingName,
): ValueHeader[] | undefined {
  let headers: ValueHeader[] | undefined;
  while (reader.nextHeader()) {
    const name = nameOf(section, reader.nameStart, reader.nameEnd);
    if (name === undefined) continue;
    const { headerValueStart: start, headerValueEnd: end } = reader;
    headers ??= [];
    headers.push({ name, value: start < 0 ? null : section.subarray(start, end) });
  }
  return headers;
}

/** False if the rules assign the MQTT topic of every record to this Kafka topic. */
export function mayRedirect(hub: Hub, topic: TopicView, section: Buffer): boolean {
  return mayHaveTopicHeader(section) || mappingOf(hub).mayRedirectByKey(topic, section);
}

/**
 * Adds a batch to the index of redirects, and returns what its append must wait for. Throws RecordsError.
 * @param section the result of `decompressBatch`
 * @param isRepeated an earlier call has counted the batch's unmatched keys
 */
export function indexRedirects(
  hub: Hub,
  topic: TopicView,
  at: WritePosition,
  batch: RecordBatch,
  section: Buffer,
  hasControlHeaders: boolean,
  isRepeated: boolean,
): Promise<unknown> | undefined {
  const mapping = mappingOf(hub);
  const byKey = mapping.indexKeys(topic, at, section);
  const checksKeys = !isRepeated && mapping.unmatchedKeys.watches(topic);
  if (!checksKeys && !(hasControlHeaders && mayHaveTopicHeader(section))) return byKey;
  const writes = new Set([byKey]);
  for (const reader = resetRecordReader(batch, section); reader.next();) {
    const headers = readRoutingHeaders(reader, section);
    if (headers !== undefined) writes.add(mapping.indexHeaders(topic, at, headers));
    if (!checksKeys) continue;
    const key = reader.keyEnd < 0 ? null : section.subarray(reader.keyStart, reader.keyEnd);
    mapping.unmatchedKeys.check(topic, key, headers ?? []);
  }
  writes.delete(undefined);
  return writes.size === 0 ? undefined : Promise.all(writes);
}
