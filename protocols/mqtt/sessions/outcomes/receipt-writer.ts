// Writes the receipts of one session, one batch at a time. Receipts wait only in memory: the session stores no progress
// past a message until its receipt is in the log, so a crash repeats the message, and with it the receipt.

import type { FairShare } from '../../../../storage/base/fair-share.ts';
import { LazyMap, type LazySet } from '../../../../storage/base/lazy-map.ts';
import { delay, withDeadline } from '../../../../storage/base/timeout.ts';
import type { Owner } from '../../../access/owners.ts';
import { isKnownDevice } from '../../../mapping/command-storage.ts';
import { deviceTopicsOf } from '../../../mapping/device-topics.ts';
import { RECEIPT_BYTES } from '../../../mapping/receipts.ts';
import type { Hub, Principal } from '../../../port/index.ts';
import { isAssignedClientId } from '../../wire/packets/assigned-client-id.ts';
import type { EventTopic } from '../events/event-topic.ts';
import { type AddressDrop, isDrop, type Outcome } from './outcome.ts';

/** With this many unwritten receipts, the next message that asks for one waits in the log. */
export const UNWRITTEN_MAX = 256;
const RETRY_DELAY_MS = 500;
/** The longest wait for receipts when a connection or a session ends. */
const SETTLE_MS = 3000;
/** The receipts of a closed connection are retried for this long, which covers a failover. */
const LINGER_MS = 60_000;
const ALL_WRITTEN = Promise.resolve(true);

export interface ReceiptRequest {
  readonly id: string;
  readonly mqttTopic: string;
  readonly topic: string | undefined;
  readonly partition: number;
  readonly offset: number;
  /** Whether the message has been in flight, so that the client may have it despite a drop. */
  readonly alreadySent: boolean;
}

interface Receipt {
  readonly request: ReceiptRequest;
  readonly outcome: Outcome | AddressDrop;
  readonly detail: string | undefined;
  readonly atMs: number;
  /** See {@link isUnverified}. */
  readonly isUnverified: boolean;
}

/** The parts that the writers of a node share. */
export interface ReceiptHost {
  readonly hub: Hub;
  readonly topic: EventTopic;
  /** Bytes of the receipts that are unwritten or await an acknowledgement. */
  readonly memory: FairShare;
  /** The writers that have unwritten receipts. */
  readonly active: LazySet<ReceiptWriter>;
  /** Whether the device has a session, and has connected under its name. Rejects if that is unknown. */
  usesName(name: string): Promise<boolean>;
}

export interface ReceiptClient {
  readonly clientId: string;
  readonly principal: Principal;
  readonly owner: Owner;
  /** A writer removes itself when it has no work left. */
  receipts?: ReceiptWriter | undefined;
  /** Called when {@link ReceiptWriter.isBlocked} may have become false. */
  onUnblocked(): void;
}

export class ReceiptWriter {
  /** Why the current batch has failed. */
  problem: string | undefined;
  readonly #host: ReceiptHost;
  readonly #client: ReceiptClient;
  /** A stand-in's client ID can change between a charge and its release. */
  readonly #clientIdLength: number;
  /** By packet ID. */
  readonly #inFlight = new LazyMap<number, ReceiptRequest>();
  #nextBatch: Receipt[] | undefined;
  /** Resolves with whether every receipt so far was written. */
  #lastWrite = ALL_WRITTEN;
  #unwrittenCount = 0;
  #hasLost = false;
  #isFull = false;
  /** Set by {@link close}. */
  #giveUpAtMs: number | undefined;

  constructor(host: ReceiptHost, client: ReceiptClient) {
    this.#host = host;
    this.#client = client;
    this.#clientIdLength = client.clientId.length;
  }

  /** Whether {@link admits} has refused a message, which still has to wait. */
  get isBlocked(): boolean {
    return this.#isFull;
  }

  /** One receipt always fits, so that no other client can stop this one. */
  get hasRoom(): boolean {
    if (this.#unwrittenCount + this.#inFlight.size === 0) return true;
    const refusal = this.#host.memory.refusal(this.#client.owner, RECEIPT_BYTES);
    return this.#unwrittenCount < UNWRITTEN_MAX && refusal === undefined;
  }

  /** Whether another message may ask for a receipt now. If not, `onUnblocked` follows. */
  admits(): boolean {
    this.#isFull ||= !this.hasRoom;
    return !this.#isFull;
  }

  /** Keeps the request of an in-flight message until {@link complete}. */
  expect(packetId: number, request: ReceiptRequest): void {
    this.#charge(request);
    this.#inFlight.set(packetId, request);
  }

  expects(packetId: number): boolean {
    return this.#inFlight.has(packetId);
  }

  complete(packetId: number, outcome: Outcome, detail: string | undefined): void {
    const request = this.#inFlight.get(packetId);
    if (request === undefined) return;
    this.#inFlight.delete(packetId);
    this.#enqueue(request, outcome, detail);
  }

  add(request: ReceiptRequest, outcome: Receipt['outcome'], detail: string | undefined): void {
    this.#charge(request);
    this.#enqueue(request, outcome, detail);
  }

  /** Resolves with whether the receipts so far reached the log. Undefined if they all have already. */
  written(): Promise<boolean> | undefined {
    return this.#unwrittenCount > 0 || this.#hasLost ? this.#lastWrite : undefined;
  }

  /** Like {@link written}, within a time limit. */
  async settle(): Promise<boolean> {
    const written = this.written();
    return written === undefined || (await withDeadline(this.#host.hub.clock, SETTLE_MS, written)) === true;
  }

  close(lingerMs = LINGER_MS): void {
    this.#giveUpAtMs = this.#host.hub.clock.monotonic() + lingerMs;
    for (const request of this.#inFlight.values()) this.#release(request);
    this.#inFlight.clear();
  }

  #bytesOf({ id, mqttTopic }: ReceiptRequest): number {
    return RECEIPT_BYTES + 2 * (id.length + this.#clientIdLength) + mqttTopic.length;
  }

  #charge(request: ReceiptRequest): void {
    this.#host.memory.take(this.#client.owner, this.#bytesOf(request));
  }

  #release(request: ReceiptRequest): void {
    this.#host.memory.release(this.#client.owner, this.#bytesOf(request));
  }

  #enqueue(request: ReceiptRequest, outcome: Receipt['outcome'], detail: string | undefined): void {
    const { hub, topic, active } = this.#host;
    if (this.#nextBatch === undefined) {
      const batch: Receipt[] = [];
      this.#nextBatch = batch;
      this.#lastWrite = this.#lastWrite.then(() => this.#writeBatch(batch));
      active.add(this);
    }
    const atMs = hub.clock.now();
    this.#nextBatch.push({
      request,
      outcome,
      detail,
      atMs,
      isUnverified: isUnverified(hub, this.#client, request),
    });
    this.#unwrittenCount++;
    topic.counts.pending++;
  }

  /** Never rejects. */
  async #writeBatch(batch: readonly Receipt[]): Promise<boolean> {
    const { hub, topic, active } = this.#host;
    this.#nextBatch = undefined;
    let remaining = await this.#attempt(batch);
    while (remaining.length > 0 && this.#retries()) {
      topic.counts.failures += remaining.length;
      await delay(hub.clock, RETRY_DELAY_MS);
      if (this.#retries()) remaining = await this.#attempt(remaining);
    }
    this.#hasLost ||= remaining.length > 0;
    topic.counts.dropped += remaining.length;
    topic.counts.pending -= batch.length;
    this.#unwrittenCount -= batch.length;
    for (const { request } of batch) this.#release(request);
    if (this.#unwrittenCount === 0) active.delete(this);
    const isIdle = this.#unwrittenCount + this.#inFlight.size === 0 && this.#giveUpAtMs === undefined;
    if (isIdle) this.#client.receipts = undefined;
    if (this.#isFull) {
      this.#isFull = false;
      this.#client.onUnblocked();
    }
    return !this.#hasLost;
  }

  /** Nothing limits the number of closed connections, so their receipts yield when the memory is full. */
  #retries(): boolean {
    if (this.#giveUpAtMs === undefined) return true;
    const { hub, memory } = this.#host;
    return hub.clock.monotonic() < this.#giveUpAtMs && memory.refusal(this.#client.owner) === undefined;
  }

  /** Returns the receipts that failed. */
  async #attempt(receipts: readonly Receipt[]): Promise<Receipt[]> {
    const { hub } = this.#host;
    const clientId = recipientName(hub, this.#client);
    const usesName = receipts.some((each) => each.isUnverified) && this.#host.usesName(clientId);
    const failures =
      receipts.length === 1
        ? [await this.#write(clientId, receipts[0]!, usesName)]
        : await Promise.all(receipts.map((receipt) => this.#write(clientId, receipt, usesName)));
    const message = failures.find((failure) => failure !== undefined);
    if (message !== undefined && this.problem === undefined)
      hub.log.warn('mqtt-receipts-delayed', { clientId, message });
    this.problem = message;
    return receipts.filter((_, index) => failures[index] !== undefined);
  }

  /** Resolves with the reason of a failure. Never rejects. */
  async #write(
    clientId: string,
    receipt: Receipt,
    usesName: Promise<boolean> | false,
  ): Promise<string | undefined> {
    try {
      if (receipt.isUnverified && (await usesName)) return undefined;
      const record = { clientId, key: receipt.request.id, json: toJson(clientId, receipt), needsFlush: true };
      return (await this.#host.topic.publish(record))?.message;
    } catch (error) {
      return String(error);
    }
  }
}

/** An added device that sends an empty client ID gets a new one for each connection, which no sender can know. */
function recipientName(hub: Hub, { clientId, principal: { name } }: ReceiptClient): string {
  return isAssignedClientId(clientId) && isKnownDevice(hub, name) ? name : clientId;
}

/**
 * Whether a connection with an empty client ID has got its device's or a group's command outside the device's queue. If the
 * device uses its name, that is another program, such as a debugging subscriber, and the command still waits.
 */
function isUnverified(hub: Hub, client: ReceiptClient, { mqttTopic }: ReceiptRequest): boolean {
  const name = recipientName(hub, client);
  if (name === client.clientId) return false;
  const target = deviceTopicsOf(hub.settings).targetOf(mqttTopic);
  return target === name || target?.startsWith('@') === true;
}

function toJson(clientId: string, { request, outcome, detail, atMs }: Receipt): string {
  const isDropped = isDrop(outcome);
  return JSON.stringify({
    id: request.id,
    clientId,
    outcome: isDropped ? 'dropped' : outcome,
    reason: isDropped ? outcome : detail,
    alreadySent: (isDropped && request.alreadySent) || undefined,
    mqttTopic: request.mqttTopic,
    topic: request.topic,
    partition: request.partition,
    offset: request.offset,
    time: new Date(atMs).toISOString(),
  });
}
