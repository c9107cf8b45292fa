// Copies invalid messages to a rejects topic, under the quotas of their writers. See rejects-setting.ts for the access rights.

import { ownerOf } from '../../../../protocols/access/owners.ts';
import { mappingOf } from '../../../../protocols/mapping/hub-mapping.ts';
import type {
  AppendRejected,
  Hub,
  InvalidMessage,
  InvalidValue,
  Published,
  TopicView,
} from '../../../../protocols/port/index.ts';
import { storedBytes } from '../../../../protocols/writes/plain-record.ts';
import { chargeStored } from '../../../../protocols/writes/quota.ts';
import { prepareSideCopy, type SideCopyRequest } from '../../../../protocols/writes/side-copy.ts';
import { FairShare } from '../../../../storage/base/fair-share.ts';
import { withDeadline } from '../../../../storage/base/timeout.ts';

const HEADER_PREFIX = 'polylog.reject.';
/** Limit on the copies that are not stored yet. */
const PENDING_BYTES_MAX = 32 * 1024 * 1024;
/** Approximate memory of a pending copy, apart from its fields. */
const COPY_BYTES = 256;
/** A rejects topic without a leader delays a refusal by no more than this. */
const WAIT_MAX_MS = 2000;
const EMPTY = Buffer.alloc(0);
const DONE: Published = {};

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
    const { protocol, principal } = message;
    const content = this.#isolated(source, topic, message);
    const copy = prepareSideCopy(hub, topic, {
      principal: undefined,
      content,
      keepsKey: true,
      headerPrefix: HEADER_PREFIX,
      reasons: reasonsOf(source, content, verdict),
    });
    if (copy.refused !== undefined) return void onDone(copy.message);
    const owner = ownerOf(hub.access, principal);
    const copyBytes = storedBytes(copy.record);
    const bytes = COPY_BYTES + copyBytes;
    if (this.#pendingBytes.refusal(owner, bytes) !== undefined)
      return void onDone(`too many messages are waiting to be written to topic "${name}"`);
    const { partitions } = topic;
    const partition = partitions[hub.partitionFor(message.key ?? EMPTY, partitions.length)]!;
    const write = copy.append(partition);
    // MQTT and HTTP count a message when it arrives, and Kafka only when its batch is stored.
    if (protocol === 'kafka') chargeStored(hub.quotas, message, copyBytes, 1);
    else chargeStored(hub.quotas, { principal }, copyBytes, 0);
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
  #target(name: string, { headers }: InvalidMessage): TopicView | string {
    // A bridge, a sink or a consumer may feed the rejects topic back into the validated one.
    if (headers.some((header) => header.name.toString('latin1', 0, HEADER_PREFIX.length) === HEADER_PREFIX))
      return 'the message comes from a rejects topic';
    return this.#hub.topics.get(name) ?? `topic "${name}" does not exist`;
  }

  /**
   * Removes the key if it would make the copy a message of a customer to whom the original does not belong. The copy then
   * names the original's MQTT topic, by which an erasure finds it.
   */
  #isolated(source: TopicView, target: TopicView, message: InvalidMessage): InvalidMessage {
    const { access } = this.#hub;
    const { key, headers } = message;
    if (!access.hasDeviceRules || key === null) return message;
    const mapping = mappingOf(this.#hub);
    const mqttTopic = message.mqttTopic ?? mapping.topicOfUnstored(source.name, { key, headers });
    const own = access.customersIn(mqttTopic);
    const reached = access.customersIn(mapping.topicOfUnstored(target.name, { key, headers: [] }));
    // An original whose topic names the devices of several customers may belong to any of them.
    const isExposed = reached.length > 0 && (own.length === 0 || new Set([...own, ...reached]).size > 1);
    return isExposed ? { ...message, key: null, mqttTopic } : message;
  }
}

function reasonsOf(
  source: TopicView,
  { protocol, principal, clientId, mqttTopic }: InvalidMessage,
  { field, message }: InvalidValue,
): SideCopyRequest['reasons'] {
  return {
    reason: message,
    field: field || undefined,
    topic: source.name,
    protocol,
    user: principal.name,
    'client-id': clientId || undefined,
    'mqtt-topic': mqttTopic,
  };
}
