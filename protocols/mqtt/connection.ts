// One client connection: frames input, dispatches packets, applies backpressure and closes. Bad input affects only this
// connection.

import { TLSSocket } from 'node:tls';
import { pollSockets } from '../../storage/base/event-loop.ts';
import { LazyMap } from '../../storage/base/lazy-map.ts';
import { defer, mayRun, thread, yieldIfDue } from '../../storage/base/scheduler.ts';
import type { ConnectionSlot } from '../net/connection-slots.ts';
import { endStream } from '../net/end-stream.ts';
import { noteWindow } from '../net/packet-slices.ts';
import type { ClientStream } from '../net/socket-source.ts';
import { attachReader, detachReader, type StreamReader } from '../net/stream-reader.ts';
import { adaptTcpKeepalive } from '../net/tcp-keepalive.ts';
import type { Timer } from '../port/index.ts';
import type {
  AcceptedConnection,
  Client,
  ConnectedClient,
  Context,
  HandlerResult,
  PacketHandler,
} from './client.ts';
import { NOTHING_ANNOUNCED } from './client.ts';
import { countConnection } from './counters.ts';
import { MqttError, malformed, protocolError } from './errors.ts';
import { activityOf, type Cause, causeOf } from './fleet/devices/departure.ts';
import { Handshake, type HandshakeHost } from './handshake.ts';
import { KeepAlive, type KeepAliveChecks, type KeepAliveHost } from './keep-alive.ts';
import { REASON } from './reason-codes.ts';
import { handleConnect } from './server/handlers/connect.ts';
import { HANDLERS } from './server/handlers/handlers.ts';
import { retryPublish } from './server/handlers/publish.ts';
import { dropUnstoredRemainders } from './server/handlers/unsubscribe.ts';
import { ConnectionInput } from './server/input/connection-input.ts';
import { FinalInput } from './server/input/final-input.ts';
import type { ReadAhead } from './server/input/read-ahead.ts';
import type { SlowSender } from './server/input/slow-packets.ts';
import { PublishThrottle } from './server/pacing/throttle.ts';
import { type AuthChannel, Authentication } from './server/security/authentication.ts';
import type { Attachment } from './server/sessions.ts';
import type { IncomingStream } from './server/transports/listener.ts';
import type { ConnectRejection } from './server/transports/rejection.ts';
import { outlastsConnection } from './sessions/live/command-listener.ts';
import type { Session } from './sessions/live/session.ts';
import type { PublishFlow } from './sessions/publish/publish-flow.ts';
import type { PublishRejection, Route } from './sessions/publish/routes.ts';
import type { InboundPublish } from './sessions/publish/waiting-publishes.ts';
import type { StoredWill } from './sessions/state-records/session-records.ts';
import { ConnectionBuffers } from './wire/limits/connection-buffers.ts';
import { FREE_INPUT_BYTES } from './wire/limits/input-budget.ts';
import { LANE, laneOf } from './wire/output/lanes.ts';
import { type FlushQueue, Output, type OutputBuffers } from './wire/output/output.ts';
import type { AuthPacket } from './wire/packets/auth.ts';
import { encodeDisconnect, PINGRESP } from './wire/packets/cold-packets.ts';
import { FRAME, findFrame, hasValidFlags, isQos0Publish, PACKET_TYPE } from './wire/packets/framing.ts';

/** The parts that all connections of a front end share. */
export interface ConnectionHost {
  readonly buffers: OutputBuffers;
  readonly flushQueue: FlushQueue;
  readonly keepAliveChecks: KeepAliveChecks;
  /** Called once on a secured hub, as soon as the connection's user is known. */
  onIdentified(connection: Connection, user: string): void;
  /** Called when the socket has closed and the session has been detached. */
  onClosed(connection: Connection, user: string | undefined): void;
}

const HANDLER_BY_TYPE: readonly (PacketHandler | undefined)[] = Array.from({ length: 16 }, (_, type) =>
  HANDLERS.find((handler) => handler.type === type),
);

/** Approximate memory per inbound QoS 2 publish that awaits PUBREL. */
const RECEIVED_ID_BYTES = 96;

/** The error code of `ws`, which has already closed the connection with status 1009, so no DISCONNECT can follow. */
const WEBSOCKET_MESSAGE_TOO_LARGE = 'WS_ERR_UNSUPPORTED_MESSAGE_LENGTH';

/** Allowance for WebSocket frame headers around a CONNECT packet. */
const FRAMING_BYTES_MAX = 64;

/** Shared by all connections, and read directly after `findFrame` has set it. */
const bounds = { bodyStart: 0, bodyEnd: 0 };

/** A chunk beyond either amount is part of a stream. A thousand acknowledgements fit in these bytes. */
const SMALL_INPUT_BYTES = 4096;
const SMALL_INPUT_PACKETS = 8;
/** Input beyond either amount is bulk work. */
const PACKETS_PER_CHECK = 32;
const BYTES_PER_CHECK = 32 * 1024;

const CLIENT_DISCONNECT: Cause = { reason: 'client-disconnect' };
const CONNECTION_LOST: Cause = { reason: 'connection-lost' };
const HUB_SHUTDOWN: Cause = { reason: 'hub-shutdown' };

/** Longer pauses count as this one, which V8 stores without boxing it. */
const PAUSE_MS_MAX = 2 ** 30 - 1;

let connectionCount = 0;
let connectCount = 0;

/** In the `ending` state, the final packet is being sent and input is discarded. */
type State = 'awaiting-connect' | 'connected' | 'draining' | 'ending' | 'closed';

export class Connection
  implements Client, AuthChannel, HandshakeHost, KeepAliveHost, SlowSender, StreamReader
{
  /** Unique in the process. */
  readonly id = ++connectionCount;
  readonly context: Context;
  /** These five are set by {@link accept}. */
  session: Session | undefined;
  publishes: PublishFlow | undefined;
  will: StoredWill | undefined;
  isBridge = false;
  sessionExpiryRequested = false;
  readonly listener: string;
  readonly remoteAddress: string;
  readonly rejection: ConnectRejection | undefined;
  readonly slot: ConnectionSlot | undefined;
  readonly output: Output;
  readonly buffers: ConnectionBuffers;
  readonly authentication: Authentication;
  readonly aliases = new LazyMap<number, Route>();
  announced = NOTHING_ANNOUNCED;
  connectNumber = 0;
  receivedAtMs = 0;
  pauseMs = 0;
  aliasBytes = 0;
  topicError: PublishRejection | undefined;

  readonly #socket: ClientStream;
  readonly #isWebSocket: boolean;
  readonly #host: ConnectionHost;
  readonly #input: ConnectionInput = new ConnectionInput(this);
  #state: State = 'awaiting-connect';
  #attachment: Attachment | undefined;
  /** The client's own Receive Maximum. */
  #receiveMaximum = 0;
  /** Why the connection ends. */
  #cause = CONNECTION_LOST;
  /** A handler has deferred the current packet. */
  #isPacketDeferred = false;
  /** The next PUBLISH is blocked by pending log writes, the rate limit or a quota. */
  #isThrottled = false;
  #user: string | undefined;
  /** Reading is paused until the client reads its pending output. */
  #isAwaitingDrain = false;
  /** Pipelined packets wait for the scheduler. */
  #isAwaitingSlice = false;
  /** The scheduler has paced the input, or a QoS 0 publish has waited. More input may be waiting in the socket. */
  #hasHeldInputBack = false;
  /** Set while the connection is about to end, so that its input does not wait for the scheduler. */
  #isUnpaced = false;
  /** The rate limit or a quota has delayed the latest publish. */
  #isOverRate = false;
  #finalInput: FinalInput | undefined;
  #isInReadLoop = false;
  /** Undefined until the client publishes under a rate limit or a quota. */
  #throttle: PublishThrottle | undefined;
  /** Undefined after CONNACK, unless the client authenticates again. */
  #handshake: Handshake | undefined;
  /** Undefined before CONNECT is accepted, or if Keep Alive is 0. */
  #keepAlive: KeepAlive | undefined;
  #closeTimer: Timer | undefined;
  /** The rest of a departure that waits for its turn. The state is then `ending`, but the session is still registered. */
  #departure: (() => void) | undefined;

  constructor(incoming: IncomingStream, context: Context, host: ConnectionHost) {
    const { stream: socket } = incoming;
    this.context = context;
    this.listener = incoming.listener;
    this.remoteAddress = incoming.remoteAddress;
    this.rejection = incoming.rejection;
    this.slot = incoming.slot;
    this.authentication = new Authentication(context.hub, this, incoming.security);
    this.output = new Output(socket, host.buffers, host.flushQueue, this);
    this.buffers = new ConnectionBuffers(this, context.budgets);
    this.#socket = socket;
    this.#isWebSocket = incoming.isWebSocket;
    this.#host = host;
    this.#handshake = new Handshake(context.hub.clock, this, context.options.connectTimeoutMs);
    // Buffered packets must still be handled after the client closes its side.
    socket.allowHalfOpen = true;
    attachReader(socket, this, incoming.isWebSocket);
  }

  onHandshakeTimeout(isClientLate: boolean): void {
    this.context.counters.connectTimeouts++;
    if (isClientLate) {
      this.slot?.noteTimeout();
      this.context.hub.log.warn('mqtt-connect-timeout', this.#logFields());
    }
    this.#closeSilently('timed out waiting for CONNECT');
  }

  extendConnectDeadline(): void {
    this.#handshake?.extendDeadline();
  }

  onQueued(): void {
    this.#handshake?.noteQueued();
    this.#watchPendingConnect();
  }

  beginVerification(): AbortSignal {
    if (this.#state === 'ending' || this.#state === 'closed') return AbortSignal.abort();
    this.#handshake ??= new Handshake(this.context.hub.clock, this);
    return this.#handshake.beginVerification();
  }

  sendAuth(packet: Buffer): void {
    this.context.counters.sent[PACKET_TYPE.AUTH]!++;
    this.output.write(packet);
  }

  receiveAuth(): Promise<AuthPacket> {
    const packet = this.#handshake!.nextAuth();
    this.#isPacketDeferred = false;
    this.#read();
    return packet;
  }

  onIdentified(user: string): void {
    if (this.#user !== undefined) return;
    this.#user = user;
    this.#host.onIdentified(this, user);
  }

  discardWill(): void {
    this.will = undefined;
  }

  accept(accepted: AcceptedConnection): void {
    this.#state = 'connected';
    this.#attachment = accepted.attachment;
    this.#receiveMaximum = accepted.receiveMaximum;
    this.isBridge = accepted.isBridge;
    this.sessionExpiryRequested = accepted.sessionExpiryRequested;
    this.session = accepted.session;
    this.publishes = accepted.publishes;
    this.announced = accepted.announced;
    this.will = accepted.will;
    this.context.clients.set(accepted.session.clientId, this);
    countConnection(this.context.counters, 'accepted', this.#isWebSocket);
    this.#handshake!.finish();
    this.#handshake = undefined;
    this.#input.keepAliveMs = accepted.keepAliveMs;
    if (accepted.keepAliveMs > 0)
      this.#keepAlive = new KeepAlive(this.#host.keepAliveChecks, accepted.keepAliveMs, this);
    adaptTcpKeepalive(this.#socket, accepted.keepAliveMs);
    noteWindow(this.#socket, Math.min(accepted.receiveMaximum, this.context.options.inflightMax));
    this.context.hub.log.debug('mqtt-connected', this.#logFields());
  }

  /** Applies the reloaded limits of which the connection holds a copy. */
  optionsChanged(): void {
    if (this.#state !== 'connected' && this.#state !== 'awaiting-connect') return;
    const { inflightMax } = this.context.options;
    this.session?.setInflightMax(Math.min(this.#receiveMaximum, inflightMax));
    noteWindow(this.#socket, inflightMax);
    if (this.#throttle?.reconfigure() && this.#isThrottled) this.#read();
  }

  onKeepAliveTimeout(): void {
    this.#depart(() =>
      this.#close(
        this.#noteFailure(new MqttError('keep-alive', REASON.KEEP_ALIVE_TIMEOUT, 'Keep Alive timeout')),
      ),
    );
  }

  reject(connack: Buffer | undefined, reason: string): void {
    if (this.#state === 'ending' || this.#state === 'closed') return;
    countConnection(this.context.counters, 'refused', this.#isWebSocket);
    this.context.hub.log.warn('mqtt-connect-refused', { ...this.#logFields(), reason });
    this.#end(connack);
  }

  handleDisconnect(withWill: boolean): void {
    if (!withWill) this.will = undefined;
    this.#cause = CLIENT_DISCONNECT;
    this.#depart(() => this.#close(undefined));
  }

  /**
   * Stops reading, and runs `close` now or, if many clients leave together, in a later turn of the event loop. A CONNECT with
   * the same client ID, a failure or a shutdown finishes the departure at once.
   */
  #depart(close: () => void): void {
    if (this.#state === 'ending' || this.#state === 'closed') return;
    this.#state = 'ending';
    const { session } = this;
    const turn = session && yieldIfDue('connections', session.owner);
    this.#departure = close;
    if (turn === undefined) this.finishDeparture();
    else {
      this.slot?.release();
      void turn.then(() => this.finishDeparture());
    }
  }

  finishDeparture(): void {
    const close = this.#departure;
    this.#departure = undefined;
    close?.();
  }

  get isAwaitingConnect(): boolean {
    return this.#state === 'awaiting-connect';
  }

  get isAbandoned(): boolean {
    const socket = this.#socket;
    const isClosed = socket.readableEnded || socket.destroyed || socket.isClosing;
    return isClosed === true && !this.hasPipelinedWork;
  }

  get hasPipelinedWork(): boolean {
    // A paused WebSocket can be closing while packets wait in the stream.
    if (this.#socket.readableLength > 0) return true;
    const { bytes, start, end } = this.#input;
    return this.context.sessions.keepsConnectAlive(bytes, start, end);
  }

  pollInput(): Promise<void> {
    return this.#socket.pollInput?.() ?? pollSockets();
  }

  finishInput(): Promise<void> | undefined {
    if (this.#finalInput !== undefined) return this.#finalInput.ended;
    const isUpload = this.#input.hasQos0Publish;
    if (this.#state !== 'connected' || !(this.#hasHeldInputBack || isUpload)) return undefined;
    const finalInput = new FinalInput(this, this.context.hub.clock, () => {
      this.#finalInput = undefined;
      this.#isUnpaced = false;
    });
    finalInput.isUpload = isUpload;
    this.#finalInput = finalInput;
    this.#stopPacing();
    this.#read();
    return finalInput.ended;
  }

  /** Runs `end` now, or after the QoS 0 publishes that have to wait. */
  #afterUpload(end: () => void): void {
    this.#stopPacing();
    const finishing = this.#input.hasQos0Publish ? this.finishInput() : undefined;
    if (finishing === undefined) end();
    else void finishing.then(end);
  }

  drainAfterUpload(): void {
    this.#afterUpload(() => this.drain());
  }

  takeOver(): void {
    this.#stopPacing();
    if (this.#state === 'connected' && this.#attachment!.giveWay?.()) return;
    this.fail(
      new MqttError('taken-over', REASON.SESSION_TAKEN_OVER, 'Another connection uses the same client ID'),
    );
  }

  /** Stops reading, and disconnects once all pending publishes are acknowledged. */
  drain(): void {
    this.#stopPacing();
    this.finishDeparture();
    if (this.#state !== 'connected') {
      this.#closeSilently('the server is shutting down');
      return;
    }
    this.#state = 'draining';
    this.#cause = HUB_SHUTDOWN;
    this.#finalInput?.end();
    this.#socket.pause();
    this.session?.queues?.onDisconnect('shutdown');
    this.#disconnectWhenAcknowledged();
  }

  destroy(): void {
    this.finishDeparture();
    this.#cause = HUB_SHUTDOWN;
    this.#finalInput?.end();
    this.#socket.destroy();
  }

  onStreamDrained(): void {
    this.output.flushInTurn();
    this.onDrain();
  }

  onDrain(): void {
    this.session?.onDrain();
    this.#read();
  }

  evict(error: MqttError): void {
    this.context.counters.memoryEvictions++;
    this.fail(error);
    this.#read();
  }

  #countInput(hasProgressed: boolean): void {
    const partialBytes = this.#isWebSocket ? this.#socket.partialBytes! : 0;
    const stateBytes = this.aliasBytes + (this.session?.receivedCount ?? 0) * RECEIVED_ID_BYTES;
    this.buffers.countInput(this.#input.totalHeldBytes + partialBytes + stateBytes, hasProgressed);
  }

  onPartialMessage(bytes: number): void {
    // `ws` buffers a whole message before the packet length is visible, so enforce the CONNECT limit on raw bytes.
    const connectBytesMax = this.context.options.connectBytesMax + FRAMING_BYTES_MAX;
    if (this.isAwaitingConnect && this.#socket.partialBytes! > connectBytesMax) this.#socket.destroy();
    this.#keepAlive?.recordPartialPacket(bytes);
    this.#countInput(false);
  }

  /** @param whole the socket's chunk, if `chunk` is only its last part */
  onChunk(chunk: Buffer, whole = chunk): void {
    if (this.#state === 'ending' || this.#state === 'closed') {
      this.#discardInput(chunk);
      return;
    }
    // The bytes behind a large packet would otherwise be copied into its buffer, and out of it again.
    const { missingBytes } = this.#input;
    if (missingBytes > 0 && missingBytes < chunk.length) {
      this.onChunk(chunk.subarray(0, missingBytes));
      this.onChunk(chunk.subarray(missingBytes), whole);
      return;
    }
    const nowMs = this.context.hub.clock.now();
    this.pauseMs = Math.min(nowMs - this.receivedAtMs, PAUSE_MS_MAX);
    this.receivedAtMs = nowMs;
    // Reading can free the chunk, after which its length is 0.
    const chunkBytes = chunk.length;
    this.context.counters.bytesReceived += chunkBytes;
    this.#input.receive(chunk, whole);
    this.#finalInput?.noteReceived(chunkBytes);
    const packetCount = this.#read();
    if (chunkBytes <= SMALL_INPUT_BYTES && packetCount <= SMALL_INPUT_PACKETS)
      thread.scheduler.noteSmallRequest(this.pauseMs);
    if (packetCount > 0) return;
    this.#keepAlive?.recordPartialPacket(chunkBytes);
    if (this.#input.length > FREE_INPUT_BYTES) this.#noteIncompletePacket(chunkBytes);
  }

  #noteIncompletePacket(chunkBytes: number): void {
    if (this.#state !== 'connected' || this.#isUnpaced || !this.isReading()) return;
    this.#input.noteIncompletePacket(chunkBytes, this.#packetBytesMax());
    if (!this.#input.isAwaitingTurn) return;
    this.#hasHeldInputBack = true;
    this.#socket.pause();
  }

  onInputTurn(): void {
    this.#read();
  }

  keepClientAlive(): void {
    this.context.counters.sent[PACKET_TYPE.PINGRESP]!++;
    this.output.write(PINGRESP);
  }

  onInputStalled(): void {
    const message = 'A large packet has stopped arriving, and others are waiting for the memory for input';
    this.evict(new MqttError('memory', REASON.QUOTA_EXCEEDED, message));
  }

  /** Handles buffered packets until one blocks, then pauses or resumes the socket accordingly. Returns their number. */
  #read(): number {
    if (this.#isInReadLoop) return 0;
    this.#isInReadLoop = true;
    this.#isThrottled = false;
    // One check per chunk is enough, because responses are not much larger than requests.
    const { pendingBytes } = this.output;
    this.#isAwaitingDrain =
      pendingBytes > 0 &&
      this.#finalInput === undefined &&
      (pendingBytes > this.context.options.unreadBytesMax || !this.buffers.mayHoldOutput(pendingBytes));
    const input = this.#input;
    let count = 0;
    try {
      let checkedAt = input.start;
      while (this.isReading() && this.#handleNextPacket()) {
        if (++count % PACKETS_PER_CHECK !== 0 && input.start - checkedAt < BYTES_PER_CHECK) continue;
        checkedAt = input.start;
        if (input.length > 0 || input.isReadingAhead) this.#yieldIfDue();
      }
      if (input.readAhead !== undefined) this.#handleUrgentPackets(input.readAhead);
    } catch (error) {
      this.fail(error);
    }
    this.session?.afterInput(this.context.hub.clock);
    this.#isInReadLoop = false;
    if (count > 0) this.#keepAlive?.recordActivity();
    if (this.#state === 'ending') this.#discardInput();
    input.release();
    this.#countInput(count > 0);
    if (this.#socket.readableEnded && this.isReading()) this.#depart(() => this.#close(undefined));
    else if (this.isReading() || this.#state === 'ending') this.#resume();
    else if (this.#state === 'connected') this.#pause();
    else if (this.#state === 'awaiting-connect') this.#watchPendingConnect();
    this.#finalInput?.check();
    return count;
  }

  /** Whether the input waits for a limit, the disk or the scheduler. */
  #mayReadAhead(): boolean {
    return (
      (this.#isThrottled || this.#isAwaitingSlice) && this.#state === 'connected' && !this.#isAwaitingDrain
    );
  }

  #handleUrgentPackets(readAhead: ReadAhead): void {
    if (readAhead.isDue && this.#mayReadAhead()) readAhead.begin(this.#input, this.#input.start);
    readAhead.isDue = false;
    // A worker's PUBACK ends its job, and must not precede the result that it has published.
    const includesAcknowledgements = this.session?.queues === undefined;
    for (let count = 1; readAhead.isActive && this.#mayReadAhead(); count++) {
      const packet = readAhead.takeUrgent(this.#packetBytesMax(), includesAcknowledgements);
      if (packet === undefined) return;
      this.context.counters.received[packet.firstByte >> 4]!++;
      void this.#handle(packet.firstByte, packet.bytes, packet.start, packet.end); // never deferred
      if (count % PACKETS_PER_CHECK !== 0) continue;
      if (!this.#isAwaitingSlice) this.#yieldIfDue();
      if (this.#isAwaitingSlice) return;
    }
  }

  #packetBytesMax(): number {
    return Math.max(this.announced.packetBytesMax, this.context.options.packetBytesMax);
  }

  /** Drops and counts the buffered input of an ended connection, and then `chunk`. */
  #discardInput(chunk?: Buffer): void {
    if (this.#isInReadLoop) return;
    // Before CONNECT, the peer may not speak MQTT.
    if (this.connectNumber === 0) this.#input.start = this.#input.end;
    else this.#input.discard(this.#isOverRate, chunk);
  }

  #yieldIfDue(): void {
    if (this.#state !== 'connected' || this.#isUnpaced) return;
    // A subscriber's acknowledgements must not wait behind the publishes that it has to keep up with.
    const isAcknowledgement = laneOf(this.#input.bytes[this.#input.start]!) === LANE.ACKNOWLEDGEMENTS;
    const kind = isAcknowledgement ? 'mqtt-output' : 'mqtt-input';
    const { owner } = this.session!;
    if (mayRun(kind, owner)) return;
    this.#isAwaitingSlice = true;
    this.#hasHeldInputBack = true;
    defer(kind, owner, () => this.#resumeInput());
  }

  #resumeInput(): void {
    if (!this.#isAwaitingSlice) return;
    this.#isAwaitingSlice = false;
    this.#read();
  }

  /** Handles the packets that wait for the scheduler, which the end of the connection would otherwise discard. */
  #stopPacing(): void {
    if (!this.#hasHeldInputBack) return;
    this.#isUnpaced = true;
    this.#isAwaitingSlice = false;
    this.#input.endTurn();
    if (this.#state === 'connected') this.#read();
    while (this.isReading() && !this.#isInReadLoop && this.#readBufferedChunk());
  }

  /** Handles a chunk from the stream's buffer. Returns false if there is none. */
  #readBufferedChunk(): boolean {
    const { bytesReceived } = this.context.counters;
    const chunk = this.#socket.read() as Buffer | null;
    if (chunk === null) return false;
    // `read` emits the chunk as `data`, unless the stream has failed or closed.
    if (this.context.counters.bytesReceived === bytesReceived) this.onChunk(chunk);
    return true;
  }

  /** A failed stream emits no more data, and would drop its buffer when it is resumed. */
  #salvageInput(): void {
    const socket = this.#socket;
    if (this.#state === 'awaiting-connect' || socket.readableLength === 0) return;
    const wasUnread = socket.readableLength >= socket.readableHighWaterMark || socket.pollInput !== undefined;
    if (wasUnread) this.#input.noteUnreadInputLost();
    while (this.#readBufferedChunk());
  }

  /** Keeps reading while CONNECT is processed, to notice a client that gives up, but bounds the buffered input. */
  #watchPendingConnect(): void {
    const { bytes, start, length } = this.#input;
    const nextByte = length === 0 ? undefined : bytes[start];
    if (length > this.context.options.connectBytesMax) this.#socket.pause();
    else if (this.#socket.readableEnded && this.#handshake!.isCancelledByEof(nextByte))
      this.#closeSilently('the client closed the connection before CONNACK');
  }

  #resume(): void {
    if (!this.#socket.isPaused()) return;
    // Time spent paused does not count against Keep Alive.
    this.#keepAlive?.recordActivity();
    this.#socket.resume();
  }

  /** Whether input may be handled now. */
  isReading(): boolean {
    const isOpen = this.#state === 'awaiting-connect' || this.#state === 'connected';
    return (
      isOpen &&
      !this.#isPacketDeferred &&
      !this.#isThrottled &&
      !this.#isAwaitingDrain &&
      !this.#isAwaitingSlice &&
      !this.#input.isAwaitingTurn
    );
  }

  #pause(): void {
    if (this.#mayReadAhead() && !this.#socket.readableEnded && this.#input.ensureReadAhead().checkRoom())
      this.#resume();
    else this.#socket.pause();
    this.#hasHeldInputBack ||= this.#input.startsWithQos0Publish;
    if (this.#isThrottled) this.publishes?.watchProgress();
    const { unstored } = this.context;
    if (this.#isThrottled && unstored.isFull) unstored.waitForCapacity(this.session?.owner, this);
  }

  /** Handles one packet. Returns false if it is incomplete or blocked. */
  #handleNextPacket(): boolean {
    const input = this.#input;
    if (!input.refill()) return false;
    const { bytes, start } = input;
    const firstByte = bytes[start]!;
    const isConnected = this.#state === 'connected';
    // [MQTT-3.1.0-1]. The peer may not speak MQTT, so it gets no response.
    if (!isConnected && !this.#handshake!.isAwaitingAuth && firstByte >> 4 !== PACKET_TYPE.CONNECT) {
      this.#closeSilently('the first packet is not CONNECT');
      return false;
    }
    const bytesMax = isConnected ? this.#packetBytesMax() : this.context.options.connectBytesMax;
    switch (findFrame(bytes, start, input.end, bytesMax, bounds)) {
      case FRAME.NEED_MORE:
        return false;
      case FRAME.MALFORMED:
        throw malformed('Remaining Length is not a valid variable byte integer [MQTT-1.5.5-1]');
      case FRAME.TOO_LARGE:
        this.context.counters.packetsTooLarge++;
        throw new MqttError(
          'too-large',
          REASON.PACKET_TOO_LARGE,
          `Packet exceeds the maximum size of ${bytesMax} bytes`,
        );
    }
    const { bodyStart, bodyEnd } = bounds;
    input.endTurn();
    // Only PUBLISH is throttled. Delivery to a subscriber depends on reading its acknowledgements.
    if (firstByte >> 4 === PACKET_TYPE.PUBLISH && isConnected) {
      if (this.#finalInput !== undefined && isQos0Publish(firstByte)) this.#finalInput.isUpload = true;
      this.#isThrottled = this.publishes?.isFull === true || this.#exceedsRate(start, bodyEnd);
    }
    if (this.#isThrottled) return false;
    this.context.counters.received[firstByte >> 4]!++;
    if (!isConnected) {
      input.start = bodyEnd;
      return this.#handleBeforeConnack(firstByte, bytes, bodyStart, bodyEnd);
    }
    const deferral = this.#handle(firstByte, bytes, bodyStart, bodyEnd);
    if (deferral !== undefined) {
      // The retry counts the packet.
      this.context.counters.received[firstByte >> 4]!--;
      this.#pauseUntil(deferral);
      return false;
    }
    input.start = bodyEnd;
    this.#throttle?.finishPacket();
    return true;
  }

  /** Whether the rate limit or a quota delays the PUBLISH. If so, the input behind it is read ahead. */
  #exceedsRate(start: number, end: number): boolean {
    if (this.#throttle === undefined && !PublishThrottle.isNeeded(this.context)) return false;
    this.#throttle ??= new PublishThrottle(this);
    this.#isOverRate = this.#throttle.mustWait(end - start, this.#finalInput?.isUpload === true);
    if (!this.#isOverRate) return false;
    this.#input.ensureReadAhead().begin(this.#input, end);
    this.#finalInput?.end();
    return true;
  }

  /** Handles CONNECT, or the response to an authentication challenge. Returns false if reading must wait. */
  #handleBeforeConnack(firstByte: number, bytes: Buffer, start: number, end: number): boolean {
    if (!this.#handshake!.isAwaitingAuth) {
      this.connectNumber = ++connectCount;
      const pendingConnect = handleConnect(this, firstByte, bytes, start, end);
      if (pendingConnect !== undefined) this.#pauseUntil(pendingConnect);
      return pendingConnect === undefined;
    }
    // The pending CONNECT resumes reading when it settles.
    this.#isPacketDeferred = true;
    if (firstByte === PACKET_TYPE.DISCONNECT << 4) this.#closeSilently('authentication was cancelled');
    else this.#handshake!.receiveAuth(firstByte, bytes, start, end);
    return false;
  }

  #handle(firstByte: number, bytes: Buffer, start: number, end: number): HandlerResult {
    if (!hasValidFlags(firstByte, this.session?.version ?? 5))
      throw malformed('Invalid fixed header flags [MQTT-2.1.3-1]');
    const type = firstByte >> 4;
    const handler = HANDLER_BY_TYPE[type];
    // A second CONNECT [MQTT-3.1.0-2], or a packet that only servers send.
    if (handler === undefined) throw protocolError(`Unexpected packet type ${type} from a connected client`);
    // The timing of delayed input does not show that a device has finished subscribing: a SUBSCRIBE may still be waiting.
    if (!this.#input.isReadingAhead) this.session?.commands?.onPacket(type);
    const confirming = type === PACKET_TYPE.PUBLISH ? this.#attachment!.confirmHolder?.() : undefined;
    // The `connected` state guarantees a session.
    return confirming ?? handler.handle(this as ConnectedClient, firstByte, bytes, start, end);
  }

  /** Pauses until `deferral` settles. The deferred packet is then retried, except CONNECT, which is already consumed. */
  #pauseUntil(deferral: Promise<unknown>): void {
    this.#isPacketDeferred = true;
    const proceed = () => {
      this.#isPacketDeferred = false;
      this.#read();
    };
    deferral.then(proceed, (error: unknown) => {
      this.fail(error);
      proceed();
    });
  }

  onProgress(): void {
    if (this.#state === 'draining') this.#disconnectWhenAcknowledged();
    else if (this.#state === 'connected' && this.#isThrottled) this.#read();
  }

  retryPublish(publish: InboundPublish): HandlerResult {
    return retryPublish(this as ConnectedClient, publish);
  }

  onFatalRejection(reasonCode: number, message: string): void {
    this.fail(new MqttError('refused', reasonCode, message));
  }

  onRejected(reasonCode: number, message: string, qos0Count: number): void {
    this.context.inputLosses.addRefused(this.session!, reasonCode, message, qos0Count);
    this.context.hub.log.warn('mqtt-publish-refused', { ...this.#logFields(), reasonCode, message });
  }

  /** Closes after an error. Only a connected MQTT 5 client is sent DISCONNECT [MQTT-4.13.1-1]. */
  fail(error: unknown): void {
    this.finishDeparture();
    if (this.#state === 'ending' || this.#state === 'closed') return;
    this.#end(this.#noteFailure(error));
  }

  failAfter(delayMs: number, error: Error): void {
    this.#closeTimer ??= this.context.hub.clock.setTimer(delayMs, () => this.fail(error));
  }

  /** Logs the error as the cause of the connection's end, and returns the last packet. */
  #noteFailure(error: unknown): Buffer | undefined {
    const isMqttError = error instanceof MqttError;
    const reasonCode = isMqttError ? error.reasonCode : REASON.UNSPECIFIED_ERROR;
    const message = isMqttError ? error.message : 'Internal server error';
    if (isMqttError)
      this.context.hub.log.warn('mqtt-disconnecting', { ...this.#logFields(), code: error.code, message });
    else this.context.hub.log.error('mqtt-connection-failed', { ...this.#logFields(), error });
    this.#cause = causeOf(error);
    return this.#disconnectPacket(reasonCode, message);
  }

  /** Omits the reason string if it would exceed the client's Maximum Packet Size [MQTT-3.14.2-3]. */
  #disconnectPacket(reasonCode: number, reason: string): Buffer | undefined {
    const session = this.session;
    if (session?.version !== 5) return undefined;
    // libmosquitto reconnects after a lost connection, but not after a DISCONNECT.
    if (reasonCode === REASON.SERVER_BUSY && !session.principal.inProcess) return undefined;
    const packet = encodeDisconnect(reasonCode, reason);
    return packet.length <= session.packetBytesMax ? packet : encodeDisconnect(reasonCode);
  }

  /** Closes without sending a packet. */
  #closeSilently(reason: string): void {
    if (this.#state === 'ending' || this.#state === 'closed') return;
    countConnection(this.context.counters, 'refused', this.#isWebSocket);
    this.context.hub.log.debug('mqtt-abandoned', { ...this.#logFields(), reason });
    this.#end(undefined);
  }

  #disconnectWhenAcknowledged(): void {
    if (this.publishes?.isEmpty === false) this.publishes.watchProgress();
    else this.#end(this.#disconnectPacket(REASON.SERVER_SHUTTING_DOWN, 'The server is shutting down'));
  }

  #end(lastPacket: Buffer | undefined): void {
    if (this.#state === 'ending' || this.#state === 'closed') return;
    this.#state = 'ending';
    this.#close(lastPacket);
  }

  /** Sends the final packet, half-closes the socket, and gives the peer `closeTimeoutMs` to close its side. */
  #close(lastPacket: Buffer | undefined): void {
    this.#endSession();
    if (lastPacket !== undefined && !this.#socket.destroyed) {
      this.context.counters.sent[lastPacket[0]! >> 4]!++;
      this.output.write(lastPacket);
    }
    this.output.flush();
    this.output.close();
    this.#keepAlive?.close();
    this.#closeTimer?.cancel();
    this.#closeTimer = this.context.hub.clock.setTimer(this.context.options.closeTimeoutMs, () =>
      this.#socket.destroy(),
    );
    endStream(this.#socket);
    this.#socket.resume();
  }

  /** Unregisters the session. Its pending publishes are still written to the log. */
  #endSession(): void {
    this.authentication.close();
    this.#handshake?.abort();
    this.#throttle?.close();
    this.#input.close();
    this.#finalInput?.end();
    const session = this.session;
    if (session === undefined) return;
    // The client may connect again before this socket has closed.
    this.slot?.release();
    const { clients, dispatchers } = this.context;
    // Another connection may have taken the identifier already.
    if (clients.get(session.clientId) === this) clients.delete(session.clientId);
    const { reason, detail } = this.#cause;
    session.commands?.end();
    session.dropInFlight();
    if (session.remainders.length > 0) dropUnstoredRemainders(this as ConnectedClient);
    const departure = { reason, detail, activity: activityOf(session, this.receivedAtMs) };
    this.#attachment?.release(this.will !== undefined, this.publishes, departure);
    session.close();
    if (outlastsConnection(session)) session.retained?.suspend();
    dispatchers.removeSession(session);
    this.context.subscriptionLimits.noteChanged(session);
    this.publishes?.close();
  }

  onInputEnded(): void {
    // A WebSocket has no half-close. Its TCP socket is gone, so a pending login is abandoned.
    if (this.#isWebSocket && this.isAwaitingConnect) this.#socket.destroy();
    this.#read();
    // A closing TLS socket holds a further buffer, so it does not wait for the departure's turn.
    const mayBeTls = this.#socket instanceof TLSSocket || this.#socket.pollInput !== undefined;
    if (this.#state !== 'ending' || !mayBeTls) return;
    this.output.flush();
    this.output.close();
    endStream(this.#socket);
  }

  onStreamError(error: NodeJS.ErrnoException): void {
    this.context.hub.log.debug('mqtt-socket-error', { ...this.#logFields(), error });
    if (this.#socket.errored) this.#salvageInput();
    if (error.code !== WEBSOCKET_MESSAGE_TOO_LARGE) return;
    this.context.counters.packetsTooLarge++;
    const message = 'WebSocket message exceeds mqtt.max_packet_size';
    this.fail(new MqttError('too-large', REASON.PACKET_TOO_LARGE, message));
  }

  onStreamClosed(): void {
    this.#salvageInput();
    if (this.#cause !== HUB_SHUTDOWN) this.#afterUpload(() => this.#leave());
    else {
      this.#stopPacing();
      this.#leave();
    }
  }

  #leave(): void {
    this.#depart(() => this.#endSession());
    const departure = this.#departure;
    // V8 allocates a function literal that is assigned to a property in the old generation. It would retain the connection.
    const leave = (): void => {
      departure?.();
      this.#release();
    };
    if (departure === undefined) leave();
    else this.#departure = leave;
  }

  #release(): void {
    this.#state = 'closed';
    this.#keepAlive?.close();
    this.#closeTimer?.cancel();
    this.output.close();
    this.context.unstored.cancelWait(this.session?.owner, this);
    this.#discardInput();
    this.#input.reportLosses(this.#cause);
    this.buffers.close();
    detachReader(this.#socket);
    this.#host.onClosed(this, this.#user);
  }

  #logFields(): object {
    const { listener, remoteAddress } = this;
    return { listener, remoteAddress, clientId: this.session?.clientId };
  }
}
