// Copies invalid messages to a rejects topic, with the access rights of their writers.
import { FairShare } from '../../../storage/base/fair-share.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import { CONFINED_COPY } from '../../confined-copy.ts';
import { ownerOf } from '../../owners.ts';
import type {
  AppendRejected,
  Hub,
  InvalidMessage,
  InvalidValue,
  Published,
  RecordWriter,
  TopicView,
  ValueHeader,
} from '../../port/index.ts';

const HEADER_PREFIX = 'polylog.reject.';
/** Limit on the copies that are not stored yet. */
const PENDING_BYTES_MAX = 32 * 1024 * 1024;
/** Approximate memory of a pending copy, apart from its fields. */
const COPY_BYTES = 256;
/** A rejects topic without a leader delays a refusal by no more than this. */
const WAIT_MAX_MS = 2000;
const EMPTY = Buffer.alloc(0);
const DONE: Published = {};

type Content = Pick<InvalidMessage, 'key' | 'value' | 'headers'>;
type Write = Promise<Published | AppendRejected>;

export class Rejects {
  readonly #hub: Hub;
  readonly #pendingBytes = new FairShare(PENDING_BYTES_MAX);
  /** Copies that share a flush share a deadline. */
  readonly #waits = new WeakMap<Write, Promise<Published>>();

  constructor(hub: Hub) {
    this.#hub = hub;
  }

  /**
   * Returns a promise for the writer's response to wait for, unless the copy is refused at once.
   * @param onDone receives the reason if the message is not kept
   */
  keep(
    source: TopicView,
    name: string,
    message: InvalidMessage,
    verdict: InvalidValue,
    onDone: (failure: string | undefined) => void,
  ): Promise<Published> | undefined {
    const hub = this.#hub;
    const topic = this.#target(name, message);
    if (typeof topic === 'string') return void onDone(topic);
    // The added headers may exceed the limit. Otherwise no message near the default limit could be kept.
    const fits = sizeOf(message) <= topic.config.maxMessageBytes;
    const reasons = reasonHeaders(source, message, verdict, fits);
    const content = fits
      ? { ...message, headers: [...message.headers, ...reasons] }
      : { key: message.key, value: EMPTY, headers: reasons };
    const owner = ownerOf(hub.access, message.principal);
    const bytes = COPY_BYTES + sizeOf(content);
    if (this.#pendingBytes.refusal(owner, bytes) !== undefined)
      return void onDone(`too many messages are waiting to be written to topic "${name}"`);
    const { partitions } = topic;
    const partition = partitions[hub.partitionFor(message.key ?? EMPTY, partitions.length)]!;
    const write = hub.publish(partition, (writer) => writeRecord(writer, hub.clock.now(), content));
    this.#pendingBytes.take(owner, bytes);
    void write.then((result) => {
      this.#pendingBytes.release(owner, bytes);
      onDone(result.refused && `topic "${name}" is unavailable: ${result.message}`);
    });
    const wait = this.#waits.get(write) ?? withDeadline(hub.clock, WAIT_MAX_MS, write).then(() => DONE);
    this.#waits.set(write, wait);
    return wait;
  }

  /** Returns the rejects topic, or why it cannot take the message. */
  #target(name: string, { principal, key, headers }: InvalidMessage): TopicView | string {
    const { access, topics, settings } = this.#hub;
    // A bridge, a sink or a consumer may feed the rejects topic back into the validated one.
    if (headers.some((header) => header.name.toString('latin1', 0, HEADER_PREFIX.length) === HEADER_PREFIX))
      return 'the message comes from a rejects topic';
    if (!access.allows(principal, 'write', 'topic', name))
      return `user "${principal.name}" may not write to topic "${name}"`;
    if (access.recordGuard(principal, name)?.forbiddenTopic(key, []) !== undefined)
      return `user "${principal.name}" may not publish to the MQTT topic that the key selects in topic "${name}"`;
    const topic = topics.get(name);
    if (topic === undefined) return `topic "${name}" does not exist`;
    if (topic.internal || name === settings.clientEventsTopic)
      return `only the hub writes to topic "${name}"`;
    if (topic.config.validation !== undefined) return `topic "${name}" is validated itself`;
    if (key === null && topic.config.cleanupPolicy.includes('compact'))
      return `topic "${name}" is compacted, and the message has no key`;
    return topic;
  }
}

function reasonHeaders(
  source: TopicView,
  { protocol, principal, clientId, mqttTopic }: InvalidMessage,
  { field, message }: InvalidValue,
  fits: boolean,
): ValueHeader[] {
  const fields = {
    reason: message,
    field,
    topic: source.name,
    protocol,
    user: principal.name,
    'client-id': clientId,
    'mqtt-topic': mqttTopic,
    omitted: fits ? undefined : 'true',
  };
  return Object.entries(fields).flatMap(([name, value]) =>
    value ? [{ name: Buffer.from(HEADER_PREFIX + name), value: Buffer.from(value) }] : [],
  );
}

function sizeOf({ key, value, headers }: Content): number {
  return headers.reduce(
    (sum, header) => sum + header.name.length + (header.value?.length ?? 0),
    (key?.length ?? 0) + (value?.length ?? 0),
  );
}

function writeRecord(writer: RecordWriter, timestampMs: number, { key, value, headers }: Content): void {
  writer.startRecord(timestampMs, key ?? EMPTY, ...byteRange(key), headers.length);
  for (const header of headers) {
    const bytes = Buffer.concat([header.name, header.value ?? EMPTY]);
    writer.header(bytes, 0, header.name.length, ...byteRange(header.value, header.name.length));
  }
  // Otherwise an `mqtt.topic` header would deliver the message to the subscribers of the validated topic.
  writer.endRecord(value ?? EMPTY, ...byteRange(value), CONFINED_COPY);
}

function byteRange(bytes: Buffer | null, start = 0): [start: number, end: number] {
  return bytes === null ? [-1, -1] : [start, start + bytes.length];
}
