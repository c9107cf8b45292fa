// Records every outcome of a message for a client: in the counters, the log, the recent outcomes and as a receipt.

import { FairShare } from '../../../../storage/base/fair-share.ts';
import { LazySet } from '../../../../storage/base/lazy-map.ts';
import { ownerOf } from '../../../access/owners.ts';
import { hasDevices, isKnownDevice, isUnaddressedCommand } from '../../../mapping/command-storage.ts';
import { deviceTopicsOf } from '../../../mapping/device-topics.ts';
import { getsReceipts, RECEIPT_ID_FORM } from '../../../mapping/receipts.ts';
import type { Hub, MetricSink } from '../../../port/index.ts';
import type { MqttCounters } from '../../counters.ts';
import type { MqttOptions } from '../../options.ts';
import type { MessageView } from '../../wire/records/message-view.ts';
import { INVALID_RECEIPT_ID } from '../../wire/records/receipt-request.ts';
import { EventTopic } from '../events/event-topic.ts';
import { type LogPosition, topicPartitionKey } from '../state-records/log-positions.ts';
import { mayHaveBeenSent, type StoredSession } from '../state-records/session-records.ts';
import type { Origin } from '../subscriptions/log-source.ts';
import { type AddressDrop, type DropListener, LOSSES, type LossReason, type Outcome } from './outcome.ts';
import {
  type ReceiptClient,
  type ReceiptHost,
  type ReceiptRequest,
  ReceiptWriter,
} from './receipt-writer.ts';
import { type BlockHolder, RecentOutcomes } from './recent-outcomes.ts';

/** A connected session, or a stored one that is ending. */
export interface Recipient extends BlockHolder, ReceiptClient {
  readonly forwarder?: DropListener | undefined;
  durable?: Pick<StoredSession, 'interruptedStamp'> | undefined;
  delivered: number;
  dropped: number;
  /** A run of losses with one reason is logged as one warning. */
  lastWarning: LossReason | undefined;
  receipts: ReceiptWriter | undefined;
  /** The sends that were remembered in this second. */
  sendSecond: number;
  sendCount: number;
  /** By {@link topicPartitionKey}, the offsets below which a replay of an earlier connection continues. */
  replayEnds: ReadonlyMap<string, LogPosition> | undefined;
}

/** Remembered sends per client and second. The entries of a faster stream would be overwritten at once. */
const SENDS_MAX = 1000;
const QOS0_SENDS_MAX = 32;

export interface Details {
  /** The number of messages, of which the origin is the first. */
  readonly count?: number;
  readonly detail?: string;
  /** Marks an unacknowledged message of a stored session. */
  readonly alreadySent?: boolean;
}

/** Whether the client gets the record only because it asked for history, on this connection or an earlier one. */
export function isReplayed({ replayEnds }: Pick<Recipient, 'replayEnds'>, origin: Origin): boolean {
  // An in-flight message has no log source, and knows whether it was replayed.
  const end = origin.logSource && replayEnds?.get(topicPartitionKey(origin.source));
  return origin.isReplay === true || (end !== undefined && origin.sourceOffset < end.offset);
}

export class Outcomes {
  readonly recent: RecentOutcomes;
  readonly #hub: Hub;
  readonly #log: Hub['log'];
  readonly #counters: MqttCounters;
  readonly #receipts: ReceiptHost;

  constructor(
    hub: Hub,
    counters: MqttCounters,
    limits: Pick<MqttOptions, 'outcomeBytesMax' | 'receiptBytesMax'>,
    usesName: ReceiptHost['usesName'] = async () => false,
  ) {
    this.#hub = hub;
    this.#log = hub.log;
    this.#counters = counters;
    this.recent = new RecentOutcomes(limits.outcomeBytesMax);
    const topic = new EventTopic(hub, 'receiptsTopic');
    this.#receipts = {
      hub,
      topic,
      usesName,
      memory: new FairShare(limits.receiptBytesMax),
      active: new LazySet(),
    };
  }

  /**
   * @param message undefined if its record was not read
   * @param origin undefined if the message is not in a log, or `packetId` identifies it
   * @param packetId 0 unless the message is, or until now was, in flight
   */
  record(
    client: Recipient,
    outcome: Outcome,
    message: MessageView | undefined,
    origin: Origin | undefined,
    packetId: number,
    details?: Details,
  ): void {
    // A QoS 0 stream is only counted. This method stays small, so that the fan-out loop can inline it.
    if (
      packetId === 0 &&
      outcome === 'sent' &&
      client.sendCount >= QOS0_SENDS_MAX &&
      client.sendSecond === secondOf(origin?.nowMs ?? 0) &&
      message?.hasHeaders === false &&
      this.#log.debugEnabled !== true
    )
      client.delivered++;
    else this.#record(client, outcome, message, origin, packetId, details);
  }

  #record(
    client: Recipient,
    outcome: Outcome,
    message: MessageView | undefined,
    origin: Origin | undefined,
    packetId: number,
    details: Details | undefined,
  ): void {
    const { clock, log } = this.#hub;
    const completes = packetId !== 0 && outcome !== 'sent';
    if (outcome === 'sent') {
      if (packetId === 0) client.delivered++;
    } else if (outcome === 'acknowledged') client.delivered++;
    else if (outcome !== 'not-authorized') this.#countLoss(client, outcome, message, origin, details);
    if (log.debugEnabled === true) this.#logDebug(client, outcome, message, origin, packetId, details);

    const hasEntry = completes && this.recent.complete(client, packetId, outcome, clock);
    if (!hasEntry && origin !== undefined) {
      const nowMs = origin.nowMs ?? clock.now();
      if (outcome !== 'sent' || remembersSend(client, packetId, nowMs))
        this.recent.add(client, outcome, origin, completes ? 0 : packetId, nowMs);
    }

    if (completes && client.receipts?.expects(packetId))
      client.receipts.complete(packetId, outcome, details?.detail);
    else if (message?.hasHeaders && origin !== undefined && (completes || outcome !== 'not-authorized'))
      this.#requestReceipt(client, outcome, message, origin, packetId, details);
  }

  /** A bridge also acknowledges the messages that it drops, so clients in this process cause no receipts. */
  writesReceipts({ principal }: Pick<Recipient, 'principal'>): boolean {
    return this.#receipts.topic.name !== undefined && principal.inProcess !== true;
  }

  /** Returns false if the message must wait for earlier receipts. `onUnblocked` then follows. */
  admits(client: Recipient, message: MessageView, origin: Origin | undefined): boolean {
    return !this.#receiptId(client, message, origin) || this.#writerOf(client).admits();
  }

  /** Writes the receipt of a command that never entered the device's queue. Never rejects. */
  async dropMisaddressed(name: string, request: ReceiptRequest, reason: AddressDrop): Promise<void> {
    const principal = { name, listener: '', remoteAddress: '' };
    if (!this.writesReceipts({ principal })) return;
    const owner = ownerOf(this.#hub.access, principal);
    const writer = new ReceiptWriter(this.#receipts, { clientId: name, principal, owner, onUnblocked() {} });
    writer.add(request, reason, undefined);
    await writer.written();
  }

  /** Why some receipts cannot be written now. */
  get receiptProblem(): string | undefined {
    for (const { problem } of this.#receipts.active) if (problem !== undefined) return problem;
    return undefined;
  }

  collect(sink: MetricSink): void {
    sink.add('mqtt_memory_bytes', this.recent.bytes, { use: 'outcomes' });
    sink.add('mqtt_memory_bytes', this.#receipts.memory.total, { use: 'receipts' });
    sink.add('mqtt_unknown_losses_total', this.#counters.unknownLosses);
    sink.add('mqtt_outcome_evictions_total', this.recent.evictions);
    const { pending, written, dropped, failures } = this.#receipts.topic.counts;
    sink.add('mqtt_receipts_pending', pending);
    sink.add('mqtt_receipts_total', written, { result: 'written' });
    sink.add('mqtt_receipts_total', dropped, { result: 'dropped' });
    sink.add('mqtt_receipts_total', failures, { result: 'retried' });
  }

  /** Waits for the receipts that are being written, without further retries. Call after all clients have left. */
  async close(): Promise<void> {
    const writers = [...this.#receipts.active];
    for (const writer of writers) writer.close(0);
    await Promise.all(writers.map((writer) => writer.settle()));
  }

  #receiptId(client: Recipient, message: MessageView, origin: Origin | undefined): string | undefined {
    if (origin === undefined || !this.writesReceipts(client) || isReplayed(client, origin)) return undefined;
    const id = message.receiptId;
    if (id === undefined || !getsReceipts(this.#hub.settings, message.topicName)) return undefined;
    return isBystander(this.#hub, client, message.topicName) ? undefined : id;
  }

  #writerOf(client: Recipient): ReceiptWriter {
    client.receipts ??= new ReceiptWriter(this.#receipts, client);
    return client.receipts;
  }

  #requestReceipt(
    client: Recipient,
    outcome: Outcome,
    message: MessageView,
    origin: Origin,
    packetId: number,
    details: Details | undefined,
  ): void {
    const id = this.#receiptId(client, message, origin);
    if (id === undefined) return;
    const address = { mqttTopic: message.topicName, ...this.#positionOf(origin) };
    const alreadySent =
      packetId !== 0 ||
      details?.alreadySent === true ||
      mayHaveBeenSent(client.durable?.interruptedStamp, origin.stamp);
    const request = { id, ...address, alreadySent };
    if (id === INVALID_RECEIPT_ID) {
      const reason = `polylog.receipt must be ${RECEIPT_ID_FORM}`;
      this.#hub.log.warn('mqtt-receipt-id-invalid', { ...address, reason });
    } else if (outcome === 'sent' && packetId !== 0) this.#writerOf(client).expect(packetId, request);
    else this.#writerOf(client).add(request, outcome, details?.detail);
  }

  #countLoss(
    client: Recipient,
    loss: LossReason,
    message: MessageView | undefined,
    origin: Origin | undefined,
    { count = 1, detail }: Details = {},
  ): void {
    const { counter, bridgeReason, warning } = LOSSES[loss];
    this.#counters[counter] += count;
    client.dropped += count;
    if (bridgeReason !== undefined) client.forwarder?.onDropped(bridgeReason, count, origin?.stamp);
    if (warning === undefined || client.lastWarning === loss) return;
    // A refusal has its own reason code, and an oversized message its own topic.
    if (detail === undefined) client.lastWarning = loss;
    const reason = detail === undefined ? warning : `${warning}: ${detail}`;
    this.#hub.log.warn('mqtt-message-dropped', { ...this.#logFields(client, message, origin), reason });
  }

  #logDebug(
    client: Recipient,
    outcome: Outcome,
    message: MessageView | undefined,
    origin: Origin | undefined,
    packetId: number,
    details: Details | undefined,
  ): void {
    const { log } = this.#hub;
    const fields = { ...this.#logFields(client, message, origin), ...(packetId !== 0 && { packetId }) };
    if (outcome === 'sent') log.debug('mqtt-message-sent', fields);
    else if (outcome === 'acknowledged') log.debug('mqtt-message-acknowledged', fields);
    else log.debug('mqtt-message-not-delivered', { ...fields, reason: outcome, ...details });
  }

  #logFields({ clientId }: Recipient, message: MessageView | undefined, origin: Origin | undefined): object {
    return { clientId, mqttTopic: message?.topicName, ...(origin && this.#positionOf(origin)) };
  }

  #positionOf({ source: { topicId, partition }, sourceOffset: offset }: Origin) {
    return { topic: this.#hub.topics.getById(topicId)?.name, partition, offset };
  }
}

/** A logger's acknowledgement says nothing about an added device's command. A gateway counts if it is an added device. */
function isBystander(hub: Hub, { clientId, principal }: Recipient, mqttTopic: string): boolean {
  if (!hasDevices(hub) || isKnownDevice(hub, principal.name)) return false;
  const target = deviceTopicsOf(hub.settings).targetOf(mqttTopic);
  if (target === undefined) return isUnaddressedCommand(hub, mqttTopic);
  return target !== clientId && isKnownDevice(hub, target);
}

/** Numbers the intervals of 1,024 ms, as a small integer. */
function secondOf(timeMs: number): number {
  return timeMs >> 10;
}

function remembersSend(client: Recipient, packetId: number, nowMs: number): boolean {
  const second = secondOf(nowMs);
  if (client.sendSecond !== second) {
    client.sendSecond = second;
    client.sendCount = 0;
  }
  if (client.sendCount >= (packetId === 0 ? QOS0_SENDS_MAX : SENDS_MAX)) return false;
  client.sendCount++;
  return true;
}
