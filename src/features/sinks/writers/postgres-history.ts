// Recognizes the rows of historical Sparkplug samples, which an upsert must not let replace a current value.
import { sparkplugMessage } from '../../../../protocols/mapping/sparkplug-topic.ts';
import type { PostgresTarget } from '../../../../protocols/port/index.ts';
import type { SinkRecord } from '../writer.ts';

interface Metric {
  readonly name?: string;
  readonly isHistorical?: boolean;
}

/** Whether the record is a decoded Sparkplug message with a historical sample. A Kafka producer names the topic in the key. */
export function hasHistory({ decoded, value, mqttTopic, key }: SinkRecord): boolean {
  return (
    decoded?.value?.includes('"isHistorical":true') === true &&
    sparkplugMessage(mqttTopic ?? key?.toString() ?? '', value!) !== undefined
  );
}

/** For a row that stands for a whole message: whether it has no current sample at all, or only old ones for a column. */
export function isHistoricalRow(record: SinkRecord, columns: PostgresTarget['columns']): boolean {
  if (!hasHistory(record)) return false;
  const { metrics }: { readonly metrics: readonly Metric[] } = JSON.parse(record.decoded!.value!.toString());
  const isOld = (samples: readonly Metric[]) =>
    samples.length > 0 && samples.every(({ isHistorical }) => isHistorical);
  return (
    isOld(metrics) ||
    columns.some(({ from }) => {
      const [member, step] = from.part === 'value' ? from.path : [];
      if (member === 'metrics') return metrics.at(Number(step))?.isHistorical === true && step !== undefined;
      return member === 'values' && isOld(metrics.filter(({ name }) => name === step));
    })
  );
}
