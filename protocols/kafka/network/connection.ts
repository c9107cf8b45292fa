// One Kafka client connection. Requests are handled in order, and responses are sent in request order, one socket write
// per tick.
//
// A request starts once all earlier requests have taken effect; `Api.overlaps` determines whether it must also wait for
// their responses. Pending requests, unread responses and read-ahead bytes are bounded. At a limit the connection stops
// dispatching requests and then pauses the socket. They also count towards the owner's share of the memory budget.
//
// The complete requests before a client's FIN are still handled, because a producer with acks=0 does not send them again.

import type { BufferPool } from '../../../storage/base/buffer-pool.ts';
import { LruList, type LruNode } from '../../../storage/base/lru-list.ts';
import { defer, mayRun, thread } from '../../../storage/base/scheduler.ts';
import { timers } from '../../../storage/base/timers.ts';
import type { WorkKind } from '../../../storage/base/work-scheduler.ts';
import { resourceOwner } from '../../access/owners.ts';
import { hasStaleSecurity, STALE_SECURITY_MESSAGE } from '../../access/stale-security.ts';
import { plainAddress } from '../../net/address-list.ts';
import { readChunks } from '../../net/direct-reads.ts';
import type { Peer } from '../../net/listener.ts';
import { SOCKET_MEMORY } from '../../net/socket-memory.ts';
import type { ClientSocket } from '../../net/socket-source.ts';
import type { Histogram, Hub, ListenerSecurity } from '../../port/index.ts';
import {
  type Api,
  type Call,
  CLOSE_CONNECTION,
  type DeferredResponse,
  type KafkaContext,
  type WritableOutcome,
  type WriteResponse,
} from '../api.ts';
import { rawSaslToken } from '../handlers/sasl-authenticate.ts';
import { Throttle } from '../quotas/throttle.ts';
import { Authentication, LOGIN_BYTES_MAX } from '../security/authentication.ts';
import { WireError } from '../wire/errors.ts';
import { FrameReader } from '../wire/framing.ts';
import { type RequestHeader, readRequestHeader } from '../wire/headers.ts';
import { WireReader } from '../wire/reader.ts';
import type { WireWriter } from '../wire/writer.ts';
import type { ApiIndex } from './api-index.ts';
import { ConnectionResources, type RequestResources } from './connection-resources.ts';
import type { OldRequests } from './old-requests.ts';

/** Bytes still read while dispatch is blocked, so that a disconnect is detected. */
const READ_AHEAD_BYTES_MAX = 256 * 1024;
/** Bytes of an incomplete request that are read even if the owner has no room or time, so that small requests never wait. */
const SMALL_REQUEST_BYTES = 64 * 1024;
/** Limit on any response but Fetch, which has its own. It stops requests that name a large item many times. */
const RESPONSE_BYTES_MAX = 64 * 1024 * 1024;
/** Responses are written in parts of about this size, so that the memory budget sees each part. */
const FLUSH_BYTES_MAX = 1024 * 1024;
/** A Produce request is bulk work if it has this many bytes together with the connection's unanswered ones. */
const BULK_PRODUCE_BYTES = 16 * 1024;
const PRODUCE_API_KEY = 0;
const FETCH_API_KEY = 1;
const API_VERSIONS_API_KEY = 18;
/**
 * Time that a running request gets to respond after its login is revoked. That request may be the password change that
 * caused the revocation.
 */
const REVOCATION_GRACE_MS = 500;
/** Time that a drained client gets to close its side. Some clients never read from an idle connection. */
const DRAIN_LINGER_MS = 500;
const RAW_TOKEN_HEADER: RequestHeader = {
  apiKey: rawSaslToken.key,
  apiVersion: 0,
  correlationId: 0,
  clientId: null,
};

export interface ConnectionOptions {
  readonly socket: ClientSocket;
  readonly listener: string;
  readonly peer: Peer;
  readonly kafka: KafkaContext;
  readonly apis: ApiIndex;
  readonly oldRequests: OldRequests;
  /** Shared by all connections, which is safe because responses are encoded and written synchronously. */
  readonly writer: WireWriter;
  readonly framePool: BufferPool;
  readonly security: ListenerSecurity;
  onClosed(connection: Connection): void;
}

interface Request {
  readonly header: RequestHeader;
  readonly api: Api;
  readonly body: WireReader;
  readonly frameBytes: number;
  readonly pooledBuffer: Buffer | undefined;
}

/** An entry in the response queue. */
interface ResponseSlot {
  readonly correlationId: number;
  readonly timings: Histogram;
  readonly startedAtMs: number;
  readonly resources: RequestResources;
  readonly apiKey: number;
  /** Undefined until the request has taken effect. */
  write: WriteResponse | undefined;
  isReady: boolean;
  result: unknown;
  sentCallbacks: readonly (() => void)[] | undefined;
  /** Holds the request, and returns to the pool once the response is encoded. */
  pooledBuffer: Buffer | undefined;
}

/** Deferred responses that await the same promises, such as produce requests covered by one flush. */
interface DeferredGroup {
  readonly api: Api;
  readonly ready: Promise<unknown>;
  readonly settled: Promise<unknown>;
  readonly slots: ResponseSlot[];
  heldBytes: number;
}

type CancelListener = (reason: 'disconnected' | 'stopping') => void;

interface CancelEntry extends LruNode<CancelEntry> {
  /** Undefined once the entry has left its list. */
  listener: CancelListener | undefined;
  /** A Fetch's wait also ends with the client's input. */
  readonly isFetch: boolean;
}

export class Connection {
  readonly #socket: ClientSocket;
  readonly #options: ConnectionOptions;
  readonly #hub: Hub;
  /** Each frame gets the current limit, which a reload can change. */
  readonly #frames: FrameReader;
  readonly #authentication: Authentication;
  readonly #throttle: Throttle;
  readonly #resources: ConnectionResources;
  readonly #localEndpoint: { readonly host: string; readonly port: number };
  readonly #responseQueue: ResponseSlot[] = [];
  /** Number of unsettled deferred responses, for each API that has had one. */
  readonly #deferredCounts: { readonly api: Api; count: number }[] = [];
  /** The newest group of deferred responses. Requests that await the same promises join it. */
  #newestGroup: DeferredGroup | undefined;
  /** A list, because every Fetch of a consumer that keeps up would allocate a map. */
  readonly #cancelEntries = new LruList<CancelEntry>();
  readonly #onCancel: Call['onCancel'] = (listener) => this.#addCancelListener(listener, false);
  readonly #onFetchCancel: Call['onCancel'] = (listener) => this.#addCancelListener(listener, true);
  readonly #onRoom = (): void => this.#dispatchRequests();
  readonly #onFlushDue = (): void => this.#flush();
  readonly #onWritten = (): void => {
    if (this.#isClosed) return;
    this.#runSentCallbacks();
    this.#reportMemory();
  };
  /** A request whose header is decoded and that waits for earlier requests. */
  #nextRequest: Request | undefined;
  /** Callbacks to run once the socket's write buffer is empty. */
  #sentCallbacks: (() => void)[] = [];
  /** Bytes held by deferred responses. */
  #heldBytes = 0;
  #isHandlerRunning = false;
  #isDispatching = false;
  #isWaitingForTurn = false;
  #hasUser = false;
  #isFirstRequest = true;
  #isFlushScheduled = false;
  #isDraining = false;
  #hasInputEnded = false;
  #discardsInput = false;
  #isClosed = false;
  #lastActivityMs: number;
  #lastProduceMs = Number.NEGATIVE_INFINITY;

  constructor(options: ConnectionOptions) {
    const { socket, kafka, listener, peer, security } = options;
    this.#socket = socket;
    this.#options = options;
    this.#frames = new FrameReader(Number.POSITIVE_INFINITY, options.framePool);
    this.#hub = kafka.hub;
    this.#authentication = new Authentication({
      hub: kafka.hub,
      origin: { listener, remoteAddress: peer.remoteAddress },
      certificateName: peer.certificateName,
      certificateSubject: peer.certificateSubject,
      slot: peer.slot,
      security,
      onDeadline: (reason) => this.abort(reason),
      onRefused: (user, reason) => {
        kafka.counters.connectionsRefused++;
        kafka.hub.log.warn('kafka-connection-refused', { ...this.#logFields(), user, reason });
      },
    });
    this.#throttle = new Throttle(kafka.hub, () => {
      this.#lastActivityMs = this.#hub.clock.monotonic();
      this.#dispatchRequests();
    });
    this.#resources = new ConnectionResources(kafka.hub.memory.buffers, {
      owner: resourceOwner(kafka.hub.access, this.#authentication.principal),
      onEvicted: () => {
        this.#fail('memory budget exceeded by incomplete requests or unread responses');
        this.#reportMemory();
      },
    });
    this.#localEndpoint = { host: plainAddress(socket.localAddress), port: socket.localPort ?? 0 };
    this.#lastActivityMs = kafka.hub.clock.monotonic();
    readChunks(
      socket,
      (chunk) => this.#receive(chunk, false),
      (chunk) => this.#receive(chunk, true),
    );
    socket.on('drain', () => {
      this.#runSentCallbacks();
      this.#lastActivityMs = this.#hub.clock.monotonic();
      this.#dispatchRequests();
    });
    socket.allowHalfOpen = true;
    socket.on('end', () => this.#onInputEnded());
    socket.on('error', (error) => this.#log('kafka-connection-failed', { reason: error.message }));
    socket.on('close', () => this.#onClose());
  }

  /** Time of the last activity; undefined while a request is in flight or a quota is throttling the connection. */
  get idleSinceMs(): number | undefined {
    return this.#responseQueue.length > 0 || this.#isHandlerRunning || this.#throttle.isMuted
      ? undefined
      : this.#lastActivityMs;
  }

  /** Responds to all fully received requests, then closes. */
  drain(): void {
    if (this.#isDraining || this.#isClosed) return;
    this.#isDraining = true;
    this.#socket.pause();
    this.#throttle.close();
    this.#cancelWaits('stopping');
    this.#dispatchRequests();
  }

  /** Closes immediately, discarding in-flight requests. */
  abort(reason: string): void {
    this.#log('kafka-connection-closed', { reason });
    this.#isClosed = true;
    this.#socket.destroy();
  }

  closeIfRevoked(): void {
    if (this.#authentication.revalidate()) return;
    const close = (): void => this.abort('login revoked');
    if (this.#isHandlerRunning) this.#hub.clock.setTimer(REVOCATION_GRACE_MS, close);
    else close();
  }

  #receive(chunk: Buffer, isLent: boolean): void {
    if (this.#discardsInput) return;
    this.#lastActivityMs = this.#hub.clock.monotonic();
    if (isLent) this.#frames.pushLent(chunk);
    else this.#frames.push(chunk);
    try {
      this.#dispatchRequests();
    } finally {
      this.#frames.returnLent();
    }
  }

  #dispatchRequests(): void {
    if (this.#isDispatching) return;
    this.#isDispatching = true;
    while (!this.#isHandlerRunning && this.#hasCapacity()) {
      this.#nextRequest ??= this.#decodeNext();
      if (
        this.#nextRequest === undefined ||
        !this.#mayStart(this.#nextRequest.api) ||
        this.#waitsForQuota(this.#nextRequest)
      )
        break;
      const kind = this.#kindOf(this.#nextRequest);
      if (this.#waitsForTurn(kind)) break;
      const request = this.#nextRequest;
      this.#nextRequest = undefined;
      this.#dispatch(request, kind);
    }
    this.#isDispatching = false;
    this.#reportMemory();
    if (this.#isClosed) return;
    if (this.#isDraining) this.#endIfDrained();
    if (this.#hasInputEnded) this.#endIfHandled();
    else if (!this.#isDraining) this.#applyBackpressure();
  }

  #onInputEnded(): void {
    this.#hasInputEnded = true;
    for (const entry of [...this.#cancelEntries])
      if (entry.isFetch) this.#takeListener(entry)?.('disconnected');
    this.#scheduleFlush();
    this.#dispatchRequests();
  }

  /** Does not wait for responses. It waits for a running Produce, which closing would cancel. */
  #endIfHandled(): void {
    if (this.#isHandlerRunning) {
      if (this.#frames.heldBytes > 0 || this.#responseQueue.at(-1)?.apiKey === PRODUCE_API_KEY) return;
    } else this.#nextRequest ??= this.#decodeNext();
    // A throttled consumer's last Fetch has no effect, and must not keep its connection open.
    if (this.#nextRequest?.api.key === FETCH_API_KEY && this.#frames.heldBytes === 0)
      this.#nextRequest = undefined;
    if (this.#nextRequest === undefined) this.#socket.end();
  }

  #hasCapacity(): boolean {
    const { unansweredRequestsMax, writeBacklogBytesMax, heldBytesMax } = this.#options.kafka.settings;
    return (
      !this.#isClosed &&
      this.#authentication.failure === undefined &&
      !this.#throttle.isMuted &&
      this.#responseQueue.length < unansweredRequestsMax &&
      this.#heldBytes < heldBytesMax &&
      (this.#socket.writableLength < writeBacklogBytesMax || this.#hasInputEnded) &&
      // Without room, a connection finishes its unacknowledged appends before it starts more.
      (this.#heldBytes === 0 || this.#resources.account.room() > 0)
    );
  }

  #kindOf({ api, frameBytes }: Request): WorkKind {
    if (api.key === FETCH_API_KEY) return 'fetch';
    return api.key === PRODUCE_API_KEY && frameBytes + this.#heldBytes >= BULK_PRODUCE_BYTES
      ? 'produce'
      : 'requests';
  }

  #waitsForTurn(kind: WorkKind): boolean {
    if (this.#isWaitingForTurn) return true;
    const { owner } = this.#resources;
    if (mayRun(kind, owner)) return false;
    this.#isWaitingForTurn = true;
    defer(kind, owner, () => {
      this.#isWaitingForTurn = false;
      this.#dispatchRequests();
    });
    return true;
  }

  #mayStart(api: Api): boolean {
    for (const { api: pendingApi, count } of this.#deferredCounts) {
      if (count > 0 && (pendingApi === api) !== (pendingApi.overlaps === 'same-api')) return false;
    }
    return true;
  }

  #waitsForQuota({ api, header }: Request): boolean {
    if (api.quotas === undefined || !this.#hub.quotas.active || !this.#authentication.isComplete)
      return false;
    this.#throttle.inheritDebt(
      { principal: this.#authentication.principal, clientId: header.clientId },
      api.quotas,
    );
    return this.#throttle.isMuted;
  }

  #applyBackpressure(): void {
    const shouldPause = this.#shouldPause();
    if (shouldPause && !this.#socket.isPaused()) this.#socket.pause();
    else if (!shouldPause && this.#socket.isPaused()) this.#socket.resume();
  }

  #shouldPause(): boolean {
    const { heldBytes } = this.#frames;
    const { account } = this.#resources;
    if (!this.#isBlocked() && !this.#isHandlerRunning) {
      if (heldBytes < SMALL_REQUEST_BYTES) return false;
      // Node would otherwise read up to 2 MiB from each of the owner's sockets in one iteration.
      return !account.mayGrow(this.#onRoom) || this.#waitsForTurn('produce');
    }
    if (heldBytes < LOGIN_BYTES_MAX) return false;
    return heldBytes >= READ_AHEAD_BYTES_MAX || !this.#authentication.isComplete || account.room() === 0;
  }

  #isBlocked(): boolean {
    return this.#nextRequest !== undefined || !this.#hasCapacity();
  }

  /** Returns undefined if the next request is incomplete, or is invalid and closed the connection. */
  #decodeNext(): Request | undefined {
    this.#chargeToUser();
    const { requestBytesMax } = this.#options.kafka.settings;
    const frame = this.#frames.next(
      this.#authentication.isComplete ? requestBytesMax : Math.min(requestBytesMax, LOGIN_BYTES_MAX),
    );
    if (frame === undefined) {
      const { error, pendingLength } = this.#frames;
      if (error !== undefined) this.#fail(`invalid request size ${pendingLength}: ${error}`);
      return undefined;
    }
    const body = new WireReader(frame);
    const pooledBuffer = this.#frames.takePooledBuffer();
    const frameBytes = (pooledBuffer ?? frame).length;
    body.limitBudget(this.#options.kafka.settings.decodedBytesMax);
    if (this.#authentication.expectsRawToken)
      return { header: RAW_TOKEN_HEADER, api: rawSaslToken, body, frameBytes, pooledBuffer };
    try {
      const header = readRequestHeader(body);
      const { apiKey, apiVersion } = header;
      const api = this.#options.apis.find(apiKey, apiVersion);
      if (api === undefined || api.isAdvertisedOnly) this.#noteIfOld(header);
      if (api !== undefined) return { header, api, body, frameBytes, pooledBuffer };
      this.#fail(
        this.#options.apis.has(apiKey)
          ? `unsupported version ${apiVersion} for API key ${apiKey}`
          : `unknown API key ${apiKey}`,
      );
    } catch (error) {
      this.#failWith(error, 'request header');
    }
    return undefined;
  }

  /** A stranger must not be able to raise a problem with a request that needs a login. */
  #noteIfOld({ apiKey, apiVersion: version, clientId }: RequestHeader): void {
    const { apis, oldRequests, peer } = this.#options;
    const oldest = apis.oldestOf(apiKey);
    if (oldest === undefined || version < 0 || version >= oldest.min || !this.#authentication.isComplete)
      return;
    const { name: api, min: versionMin } = oldest;
    oldRequests.add({
      api,
      version,
      versionMin,
      clientId: clientId ?? '',
      remoteAddress: peer.remoteAddress,
    });
  }

  #createCall(header: RequestHeader, resources: RequestResources): Call {
    return {
      resources,
      owner: this.#resources.owner,
      kafka: this.#options.kafka,
      version: header.apiVersion,
      clientId: header.clientId,
      isFirstRequest: this.#isFirstRequest,
      principal: this.#authentication.principal,
      authentication: this.#authentication,
      throttle: this.#throttle,
      localEndpoint: this.#localEndpoint,
      onCancel: header.apiKey === FETCH_API_KEY ? this.#onFetchCancel : this.#onCancel,
    };
  }

  /** Charges the connection to its user once that is final, so that a login's own requests count as anonymous. */
  #chargeToUser(): void {
    if (this.#hasUser || !this.#authentication.isUserFixed) return;
    this.#hasUser = true;
    this.#resources.setOwner(resourceOwner(this.#hub.access, this.#authentication.principal));
  }

  #dispatch({ header, api, body, frameBytes, pooledBuffer }: Request, kind: WorkKind): void {
    if (hasStaleSecurity(this.#hub)) {
      this.abort(STALE_SECURITY_MESSAGE);
      return;
    }
    if (!this.#authentication.admit(api.isPartOfLogin)) {
      this.#fail(this.#authentication.failure ?? `unexpected ${api.name} request before authentication`);
      return;
    }
    this.#chargeToUser();
    const nowMs = this.#hub.clock.monotonic();
    if (api.key === PRODUCE_API_KEY) {
      if (kind === 'requests') thread.scheduler.noteSmallRequest(nowMs - this.#lastProduceMs);
      this.#lastProduceMs = nowMs;
    }
    const slot: ResponseSlot = {
      resources: this.#resources.begin(frameBytes, kind),
      apiKey: api.key,
      correlationId: header.correlationId,
      timings: this.#options.kafka.timings.of(api),
      startedAtMs: nowMs,
      write: undefined,
      isReady: false,
      result: undefined,
      sentCallbacks: undefined,
      pooledBuffer,
    };
    this.#responseQueue.push(slot);
    try {
      const outcome = api.handle(body, this.#createCall(header, slot.resources));
      if (api.key !== API_VERSIONS_API_KEY) this.#isFirstRequest = false;
      slot.resources.addDecoded(body.decodedBytes);
      if (!(outcome instanceof Promise)) {
        this.#onHandled(api, slot, outcome);
        return;
      }
      this.#isHandlerRunning = true;
      void outcome.then(
        (result) => {
          this.#isHandlerRunning = false;
          this.#onHandled(api, slot, result);
          this.#dispatchRequests();
        },
        (error: unknown) => {
          this.#isHandlerRunning = false;
          this.#failWith(error, api.name);
          this.#reportMemory();
        },
      );
    } catch (error) {
      this.#failWith(error, api.name);
    }
  }

  /** Records a handler's immediate or deferred response. */
  #onHandled(api: Api, slot: ResponseSlot, { write, deferred }: WritableOutcome): void {
    slot.write = write;
    if (deferred?.releasesRequest !== true) slot.pooledBuffer = undefined;
    if (deferred === undefined) {
      slot.isReady = true;
      this.#scheduleFlush();
      return;
    }
    slot.sentCallbacks = deferred.sentCallbacks;
    this.#heldBytes += deferred.heldBytes;
    this.#countDeferred(api, 1);
    const group = this.#newestGroup;
    if (group?.ready === deferred.ready && group.settled === deferred.settled) {
      group.slots.push(slot);
      group.heldBytes += deferred.heldBytes;
    } else this.#startGroup(api, slot, deferred);
  }

  #countDeferred(api: Api, change: number): void {
    for (const entry of this.#deferredCounts) {
      if (entry.api !== api) continue;
      entry.count += change;
      return;
    }
    this.#deferredCounts.push({ api, count: change });
  }

  #startGroup(api: Api, slot: ResponseSlot, { ready, settled, heldBytes }: DeferredResponse<unknown>): void {
    const group: DeferredGroup = { api, ready, settled, slots: [slot], heldBytes };
    this.#newestGroup = group;
    const fail = (error: unknown): void => this.#failWith(error, api.name);
    ready.then((result) => this.#onReady(group, result), fail);
    if (settled !== ready) settled.then(() => this.#onSettled(group), fail);
  }

  #onReady(group: DeferredGroup, result: unknown): void {
    if (this.#newestGroup === group) this.#newestGroup = undefined;
    for (const slot of group.slots) {
      slot.result = result;
      slot.isReady = true;
    }
    if (group.settled === group.ready) this.#onSettled(group);
    else this.#scheduleFlush();
  }

  #onSettled(group: DeferredGroup): void {
    if (this.#newestGroup === group) this.#newestGroup = undefined;
    const { api, slots, heldBytes } = group;
    this.#heldBytes -= heldBytes;
    this.#countDeferred(api, -slots.length);
    // The flush also dispatches the requests that this group blocked.
    this.#scheduleFlush();
  }

  /** Coalesces the responses of one tick into one socket write. */
  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    process.nextTick(this.#onFlushDue);
  }

  #flush(): void {
    this.#isFlushScheduled = false;
    if (this.#isClosed) {
      this.#reportMemory();
      return;
    }
    // Responses are discarded now, so a waiting JoinGroup need not keep later ones in the queue.
    if (this.#hasInputEnded) this.#responseQueue.sort((a, b) => Number(b.isReady) - Number(a.isReady));
    if (this.#defersFlush()) return;
    const { writer, framePool } = this.#options;
    let writtenCount = 0;
    let shouldClose = false;
    try {
      const nowMs = this.#hub.clock.monotonic();
      for (const slot of this.#responseQueue) {
        const { write, isReady, correlationId, result, timings, startedAtMs } = slot;
        if (!isReady || write === undefined) break;
        writer.lengthMax = slot.apiKey === FETCH_API_KEY ? Number.POSITIVE_INFINITY : RESPONSE_BYTES_MAX;
        shouldClose = write(writer, correlationId, result) === CLOSE_CONNECTION && !this.#hasInputEnded;
        if (shouldClose) break;
        timings.observe((nowMs - startedAtMs) / 1000);
        if (slot.sentCallbacks?.length)
          for (const callback of slot.sentCallbacks) this.#sentCallbacks.push(callback);
        slot.resources.end();
        if (slot.pooledBuffer !== undefined) framePool.release(slot.pooledBuffer);
        writtenCount++;
        if (writer.length >= FLUSH_BYTES_MAX) {
          this.#scheduleFlush();
          break;
        }
      }
    } catch (error) {
      writer.rewind(0);
      this.#failWith(error, 'response');
      return;
    }
    this.#responseQueue.splice(0, writtenCount);
    // A closed client would answer with a reset, which would end the requests that still wait.
    if (this.#hasInputEnded) writer.rewind(0);
    const responseBytes = writer.length;
    if (responseBytes > 0) this.#writeResponses();
    SOCKET_MEMORY.noteOutput(responseBytes);
    if (this.#sentCallbacks.length > 0 && this.#socket.writableLength === 0)
      timers.setImmediate(() => this.#runSentCallbacks());
    const { failure } = this.#authentication;
    if (shouldClose || (failure !== undefined && this.#responseQueue.length === 0))
      this.#closeAfterWrites(
        failure ?? 'a produce request with acks=0 failed, or a lookup reached an isolated node',
      );
    this.#dispatchRequests();
  }

  /** A fetch is encoded when its response is sent, and one append can complete the fetches of many connections. */
  #defersFlush(): boolean {
    const slot = this.#responseQueue[0];
    if (slot?.isReady !== true || slot.apiKey !== FETCH_API_KEY) return false;
    const { owner } = this.#resources;
    if (mayRun('fetch', owner)) return false;
    this.#isFlushScheduled = true;
    defer('fetch', owner, this.#onFlushDue);
    return true;
  }

  #writeResponses(): void {
    const socket = this.#socket;
    // With TLS or an I/O thread, even a small write can complete later, and it is not followed by `drain`.
    const mayCompleteLater = 'encrypted' in socket || socket.pollInput !== undefined;
    this.#options.writer.writeTo(socket, mayCompleteLater ? this.#onWritten : undefined);
  }

  #runSentCallbacks(): void {
    if (this.#sentCallbacks.length === 0 || this.#socket.writableLength > 0) return;
    const callbacks = this.#sentCallbacks;
    this.#sentCallbacks = [];
    for (const callback of callbacks) callback();
  }

  #endIfDrained(): void {
    const isDone =
      this.#responseQueue.length === 0 && this.#nextRequest === undefined && !this.#isHandlerRunning;
    if (!isDone || this.#socket.writableEnded) return;
    this.#socket.end(() => this.#hub.clock.setTimer(DRAIN_LINGER_MS, () => this.#socket.destroy()));
    // Discard further input. Closing with unread bytes would reset the connection, and the client would lose the last
    // responses.
    this.#discardsInput = true;
    this.#socket.resume();
  }

  /** Closes after the buffered responses are sent. */
  #closeAfterWrites(reason: string): void {
    this.#log('kafka-connection-closed', { reason });
    this.#isClosed = true;
    this.#discardsInput = true;
    this.#socket.destroySoon();
  }

  #fail(reason: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#hub.log.warn('kafka-connection-closed', { ...this.#logFields(), reason });
    this.#socket.destroy();
  }

  #failWith(error: unknown, operation: string): void {
    if (error instanceof WireError) {
      this.#fail(`${operation}: ${error.message}`);
      return;
    }
    if (!this.#isClosed)
      this.#hub.log.error('kafka-request-failed', { ...this.#logFields(), what: operation, error });
    this.#isClosed = true;
    this.#socket.destroy();
  }

  /** A closed connection stays counted while its requests are running, so that reconnecting gains nothing. */
  #reportMemory(): void {
    const resources = this.#resources;
    const socket = this.#socket;
    if (!socket.destroyed) {
      const inputBytes =
        this.#frames.capacityBytes + socket.readableLength + (this.#nextRequest?.frameBytes ?? 0);
      resources.report(inputBytes + socket.writableLength + this.#heldBytes);
    } else if (this.#isHandlerRunning || this.#deferredCounts.some(({ count }) => count > 0))
      resources.report(this.#heldBytes);
    else resources.account.close();
  }

  #onClose(): void {
    this.#isClosed = true;
    this.#reportMemory();
    this.#authentication.close();
    this.#throttle.close();
    this.#cancelWaits('disconnected');
    this.#responseQueue.length = 0;
    this.#sentCallbacks = [];
    this.#nextRequest = undefined;
    this.#options.onClosed(this);
  }

  #addCancelListener(listener: CancelListener, isFetch: boolean): () => void {
    const isDisconnected = this.#isClosed || (isFetch && this.#hasInputEnded);
    if (isDisconnected || this.#isDraining) {
      const reason = isDisconnected ? 'disconnected' : 'stopping';
      queueMicrotask(() => listener(reason));
      return () => {};
    }
    const entry: CancelEntry = { listener, isFetch, older: undefined, newer: undefined };
    this.#cancelEntries.add(entry);
    return () => void this.#takeListener(entry);
  }

  #takeListener(entry: CancelEntry): CancelListener | undefined {
    const { listener } = entry;
    if (listener !== undefined) this.#cancelEntries.remove(entry);
    entry.listener = undefined;
    return listener;
  }

  #cancelWaits(reason: 'disconnected' | 'stopping'): void {
    const listeners = [...this.#cancelEntries].map((entry) => this.#takeListener(entry));
    for (const listener of listeners) listener?.(reason);
  }

  #log(event: string, fields: object): void {
    this.#hub.log.debug(event, { ...this.#logFields(), ...fields });
  }

  #logFields(): object {
    return { listener: this.#options.listener, remote: this.#options.peer.remoteAddress };
  }
}
