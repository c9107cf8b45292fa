// The interface between connections and request handlers. Each file in handlers/ defines one `Api`.

import type { ListenerView, Operation, Principal, ResourceKind } from '../port/index.ts';
import type { FetchContext } from './fetch/encoding.ts';
import type { FetchSessions } from './fetch/sessions.ts';
import type { GroupAdministration } from './groups/administration.ts';
import type { GroupCoordinator } from './groups/coordinator.ts';
import type { GroupOffsets } from './groups/offsets.ts';
import type { TransactionalOffsets } from './groups/transactional-offsets.ts';
import type { KafkaCounters, RequestTimings } from './metrics.ts';
import type { KafkaSettings } from './settings.ts';
import type { TransactionCoordinator } from './transactions/coordinator.ts';
import { finishRequestHeader, writeResponseFrame } from './wire/headers.ts';
import type { Message } from './wire/message.ts';
import type { WireReader } from './wire/reader.ts';
import type { Fields, StructInput, StructValue } from './wire/schema.ts';
import type { WireWriter } from './wire/writer.ts';

/** State shared by all handlers of the front end. */
export interface KafkaContext extends FetchContext {
  readonly settings: KafkaSettings;
  readonly groups: GroupCoordinator;
  readonly offsets: GroupOffsets;
  readonly transactionalOffsets: TransactionalOffsets;
  readonly groupAdministration: GroupAdministration;
  readonly transactions: TransactionCoordinator;
  readonly fetchSessions: FetchSessions;
  readonly apis: readonly Api[];
  listeners(): readonly ListenerView[];
  readonly counters: KafkaCounters;
  readonly timings: RequestTimings;
}

/** Per-request context passed to a handler. */
export interface Call {
  readonly kafka: KafkaContext;
  readonly version: number;
  readonly clientId: string | null;
  readonly principal: Principal;
  /** Local address of the connection. Advertised when the listener has no advertised address. */
  readonly reached: { readonly host: string; readonly port: number };
  /**
   * Registers a callback that ends a wait early, because the client disconnected or the broker is stopping. It is
   * called at most once. Returns a function that unregisters it.
   */
  onHurry(listener: (reason: 'gone' | 'stopping') => void): () => void;
}

/** Send no response. Used only by Produce with acks=0. */
export const NO_ANSWER = Symbol('no response');
/** Close the connection instead of responding. This is how an acks=0 producer detects an error. */
export const HANG_UP = Symbol('close connection');
export type Silence = typeof NO_ANSWER | typeof HANG_UP;

export type Answer<Response> = Response | Silence;

export interface LaterOptions {
  /** Settles when non-overlapping requests may start, if that is later than `ready`. */
  readonly settled?: Promise<unknown> | undefined;
  /** Memory held until `settled` that is not accounted for elsewhere. */
  readonly heldBytes?: number;
  /** Called after the response has been sent. */
  readonly afterwards?: () => void;
}

/** The pending response to a request that has taken effect. The connection can process further requests meanwhile. */
export class Later<Response> {
  /** Resolves when the response can be written. Responses that share a promise are written together. */
  readonly ready: Promise<unknown>;
  /** Builds the response from the result of `ready`. */
  readonly answer: (result: unknown) => Answer<Response>;
  readonly settled: Promise<unknown>;
  readonly heldBytes: number;
  readonly afterwards: (() => void) | undefined;

  private constructor(
    ready: Promise<unknown>,
    build: (result: unknown) => Answer<Response>,
    options: LaterOptions,
  ) {
    this.ready = ready;
    this.answer = build;
    this.settled = options.settled ?? ready;
    this.heldBytes = options.heldBytes ?? 0;
    this.afterwards = options.afterwards;
  }

  /** @param build called once, just before the write, so that large responses are never queued as bytes */
  static of<Response, Result>(
    ready: Promise<Result>,
    build: (result: Result) => Answer<Response>,
    options: LaterOptions = {},
  ): Later<Response> {
    // The cast is safe because `build` only ever receives the result of `ready`.
    return new Later(ready, build as (result: unknown) => Answer<Response>, options);
  }
}

export type Outcome<Response> = Answer<Response> | Later<Response>;

/** Writes one response frame, or returns a `NoResponse`. `result` is the value of {@link DeferredResponse.ready}. */
export type WriteAnswer = (writer: WireWriter, correlationId: number, result: unknown) => Silence | undefined;

export interface WrittenOutcome {
  readonly write: WriteAnswer;
  /** Undefined if the response can be written immediately. */
  readonly later: Later<unknown> | undefined;
}

export interface Api {
  readonly key: number;
  readonly name: string;
  readonly min: number;
  readonly max: number;
  /** Advertised only for client compatibility. Requests fail with UNSUPPORTED_VERSION. */
  readonly isRefused: boolean;
  /**
   * The requests that may start on a connection while a response of this API is deferred:
   * - 'itself': only requests of the same API. Pipelined Produce requests share a flush, and later requests see their
   *   records.
   * - 'others': only requests of other APIs. Used by Fetch, JoinGroup and SyncGroup, which can wait a long time.
   */
  readonly overlaps: 'itself' | 'others';
  /** Decodes and handles the request body. A returned promise blocks the connection until it settles. */
  handle(reader: WireReader, call: Call): WrittenOutcome | Promise<WrittenOutcome>;
  /** Handles an unsupported version instead of closing the connection. Only ApiVersions has this (KIP-35). */
  readonly answerUnserved: ((call: Call) => WrittenOutcome) | undefined;
}

export interface ApiDefinition<Req extends Fields, Res extends Fields> {
  readonly key: number;
  readonly name: string;
  readonly min: number;
  readonly max: number;
  readonly isRefused?: boolean;
  readonly overlaps?: 'itself' | 'others';
  readonly request: Message<Req>;
  readonly response: Message<Res>;
  handle(
    request: StructValue<Req>,
    call: Call,
  ): Outcome<StructInput<Res>> | Promise<Outcome<StructInput<Res>>>;
  readonly answerUnserved?: (call: Call) => WrittenOutcome;
}

/** Binds a handler to its request and response schemas and erases their types. */
export function defineApi<Req extends Fields, Res extends Fields>(definition: ApiDefinition<Req, Res>): Api {
  const { key, name, min, max, request, response } = definition;

  function toWritable(outcome: Outcome<StructInput<Res>>, version: number): WrittenOutcome {
    const deferred = outcome instanceof Later ? outcome : undefined;
    return {
      later: deferred,
      write(writer, correlationId, result) {
        const reply = outcome instanceof Later ? outcome.answer(result) : outcome;
        if (isNoResponse(reply)) return reply;
        writeResponseFrame(writer, correlationId, response, version, reply);
        return undefined;
      },
    };
  }

  return {
    key,
    name,
    min,
    max,
    isRefused: definition.isRefused ?? false,
    overlaps: definition.overlaps ?? 'others',
    answerUnserved: definition.answerUnserved,
    handle(reader, call) {
      finishRequestHeader(reader, request, call.version);
      const outcome = definition.handle(request.read(reader, call.version), call);
      return outcome instanceof Promise
        ? outcome.then((resolved) => toWritable(resolved, call.version))
        : toWritable(outcome, call.version);
    },
  };
}

function isNoResponse(reply: unknown): reply is Silence {
  return reply === NO_ANSWER || reply === HANG_UP;
}

export function allows(call: Call, operation: Operation, kind: ResourceKind, name: string): boolean {
  return call.kafka.hub.access.allows(call.principal, operation, kind, name);
}

/** The client address in Java's `InetAddress` format, as Kafka reports and stores it. */
export function clientHostOf(call: Call): string {
  return `/${call.principal.remoteAddress}`;
}
