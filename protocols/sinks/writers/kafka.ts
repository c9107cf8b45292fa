// The Kafka writer. It copies each topic to the target's topic of the same name, after an optional prefix.
import { ERROR_CODES, errorName } from '../../kafka/error-codes.ts';
import type { KafkaTarget } from '../../port/index.ts';
import {
  type PartitionWriter,
  type SinkHeader,
  type SinkRecord,
  type SinkWriter,
  type SourcePartition,
  TargetOutage,
  type WriterContext,
} from '../writer.ts';
import { KafkaCluster } from './kafka-cluster.ts';
import { type OutgoingRecord, PartitionProducer } from './kafka-producer.ts';

/** Each hub that forwards a record appends this header with its cluster ID. */
const ORIGIN_HEADER = 'polylog.origin';
/** Keeps the differences between the timestamps of a batch exact. */
const TIMESTAMP_MAX_MS = Number.MAX_SAFE_INTEGER - 1;

type Header = OutgoingRecord['headers'][number];

export class KafkaWriter implements SinkWriter {
  readonly #context: WriterContext;
  readonly #target: KafkaTarget;
  readonly #cluster: KafkaCluster;
  /** The producers whose last write failed, which the partition's next `open` resumes. */
  readonly #interrupted = new Map<string, PartitionProducer>();

  constructor(context: WriterContext, target: KafkaTarget) {
    this.#context = context;
    this.#target = target;
    this.#cluster = new KafkaCluster(context, target);
  }

  async open({ topic, topicId, partition }: SourcePartition): Promise<PartitionWriter> {
    const id = `${topicId}:${partition}`;
    const producer =
      this.#interrupted.get(id) ??
      new PartitionProducer({
        cluster: this.#cluster,
        clock: this.#context.clock,
        topic: this.#target.topicPrefix + topic,
        sourcePartition: partition,
        compression: this.#target.compression,
      });
    return {
      write: async ({ records }, signal) => {
        this.#interrupted.set(id, producer);
        const targetId = await producer.prepare(signal);
        await producer.send(outgoingRecords(records, this.#context.clusterId, targetId), signal);
        this.#interrupted.delete(id);
      },
    };
  }

  async test(signal: AbortSignal): Promise<string> {
    const names = this.#context.sink.topics
      .filter((pattern) => !pattern.endsWith('*'))
      .map((name) => this.#target.topicPrefix + name);
    const { clusterId, brokerCount, topics } = await this.#cluster.metadata(names, false, signal);
    const missing: string[] = [];
    for (const { name, errorCode } of topics) {
      if (errorCode === ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION) missing.push(name);
      else if (errorCode !== ERROR_CODES.NONE)
        throw new TargetOutage(`Topic ${name}: ${errorName(errorCode)}`);
    }
    // A wrong advertised address shows only when a leader is contacted.
    for (const leader of new Set(topics.flatMap(({ leaders }) => leaders)))
      if (leader !== undefined) await this.#cluster.connect(leader, signal);
    const connected = `Connected to Kafka cluster ${clusterId} with ${brokerCount} broker${brokerCount === 1 ? '' : 's'}.`;
    return missing.length === 0
      ? connected
      : `${connected} Unless it creates topics automatically, create ${missing.join(', ')}.`;
  }

  async close(): Promise<void> {
    this.#cluster.close();
  }
}

/** Omits the records that would go round in a loop: those that have already left this hub or the target. */
function outgoingRecords(
  records: readonly SinkRecord[],
  ownId: string,
  targetId: string | null,
): OutgoingRecord[] {
  const origin = { name: Buffer.from(ORIGIN_HEADER), value: Buffer.from(ownId) };
  const onlyOrigin = [origin];
  const isLoop = ({ name, value }: SinkHeader): boolean =>
    name === ORIGIN_HEADER && value !== null && [ownId, targetId].includes(value.toString());
  const names = new Map<string, Buffer>();
  const encode = ({ name, value }: SinkHeader): Header => {
    if (!names.has(name)) names.set(name, Buffer.from(name));
    return { name: names.get(name)!, value };
  };
  return records
    .filter(({ headers }) => !headers.some(isLoop))
    .map(({ offset, timestampMs, key, value, headers, attributes }) => ({
      offset,
      timestampMs: Math.max(-1, Math.min(timestampMs, TIMESTAMP_MAX_MS)),
      key,
      value,
      headers:
        headers.length + attributes.length === 0
          ? onlyOrigin
          : [...headers.map(encode), ...attributes.map(encode), origin],
    }));
}
