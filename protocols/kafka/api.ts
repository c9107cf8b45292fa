// The interface between connections and request handlers. Each file in handlers/ defines one `Api`.

import type { ListenerView, Operation, Principal, QuotaKey, ResourceKind, Topics } from '../port/index.ts';
import type { AutoCreation } from './auto-creation.ts';
import type { FetchContext } from './fetch/encoding.ts';
import type { FetchSessions } from './fetch/sessions.ts';
import type { GroupAdministration } from './groups/administration.ts';
import type { GroupCoordinator } from './groups/coordinator.ts';
import type { GroupOffsets } from './groups/offsets.ts';
import type { TransactionalOffsets } from './groups/transactional-offsets.ts';
import { syncMetadata } from './metadata-sync.ts';
import type { KafkaCounters, RequestTimings } from './metrics.ts';
import type { Throttle } from './quotas/throttle.ts';
import type { RefusedBatches } from './refused-batches.ts';
import { CLUSTER_NAME } from './security/acls.ts';
import type { Authentication } from './security/authentication.ts';
import type { KafkaSettings } from './settings.ts';
import type { ShareSessions } from './shares/sessions.ts';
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
  readonly autoCreation: AutoCreation;
  readonly refusedBatches: RefusedBatches;
  readonly fetchSessions: FetchSessions;
  readonly shareSessions: ShareSessions;
  readonly apis: readonly Api[];
  listeners(): readonly ListenerView[];
  readonly counters: KafkaCounters;
  readonly timings: RequestTimings;
}

/** A request's part in its owner's share of memory and time. */
export interface CallResources {
  /** Counts the bytes that the request holds besides its frame, until its response is written. */
  hold(bytes: number): void;
  /** Bytes that the owner may still hold without backpressure. */
  room(): number;
  /** Returns a promise if the owner has used its time in this iteration of the event loop. */
  yieldIfDue(): Promise<void> | undefined;
}

/** Per-request context passed to a handler. */
export interface Call {
  readonly kafka: KafkaContext;
  readonly version: number;
  readonly clientId: string | null;
  /** Whether the connection has had no other request, apart from ApiVersions. */
  readonly isFirstRequest: boolean;
  readonly principal: Principal;
  readonly authentication: Pick<Authentication, 'mechanisms' | 'handshake' | 'step'>;
  readonly throttle: Throttle;
  /** The name under which the client's use of shared resources is counted. */
  readonly owner: string;
  readonly resources: CallResources;
  /** Local address of the connection. Advertised when the listener has no advertised address. */
  readonly localEndpoint: { readonly host: string; readonly port: number };
  /**
   * Registers a callback that ends a wait early, because the client disconnected or the broker is stopping. It is
   * called at most once. Returns a function that unregisters it.
   */
  onCancel(listener: (reason: 'disconnected' | 'stopping') => void): () => void;
}

/** Send no response. Used only by Produce with acks=0. */
export const NO_RESPONSE = Symbol('no response');
/** Close the connection instead of responding. This is how an acks=0 producer detects an error. */
export const CLOSE_CONNECTION = Symbol('close connection');
export type NoResponse = typeof NO_RESPONSE | typeof CLOSE_CONNECTION;

export type Reply<Response> = Response | NoResponse;

export interface DeferredResponseOptions {
  /** Settles when the requests that {@link Api.overlaps} holds back may start. Defaults to `ready`. */
  readonly settled?: Promise<unknown> | undefined;
  /** Memory held until `settled` that is not accounted for elsewhere. */
  readonly heldBytes?: number;
  /** Called after the response has been sent. Building the response can add to them. */
  readonly sentCallbacks?: readonly (() => void)[];
  /** Promises that nothing reads the request's bytes after the response is built, so that their buffer can be reused. */
  readonly releasesRequest?: boolean;
}

/** The pending response to a request that has taken effect. The connection can process further requests meanwhile. */
export class DeferredResponse<Response> {
  /** Resolves when the response can be written. Responses that share a promise are written together. */
  readonly ready: Promise<unknown>;
  /** Builds the response from the result of `ready`. */
  readonly build: (result: unknown) => Reply<Response>;
  readonly settled: Promise<unknown>;
  readonly heldBytes: number;
  readonly sentCallbacks: DeferredResponseOptions['sentCallbacks'];
  readonly releasesRequest: boolean;

  private constructor(
    ready: Promise<unknown>,
    build: (result: unknown) => Reply<Response>,
    options: DeferredResponseOptions,
  ) {
    this.ready = ready;
    this.build = build;
    this.settled = options.settled ?? ready;
    this.heldBytes = options.heldBytes ?? 0;
    this.sentCallbacks = options.sentCallbacks;
    this.releasesRequest = options.releasesRequest === true;
  }

  /** @param build called once, just before the write, so that large responses are never queued as bytes */
  static of<Response, Result>(
    ready: Promise<Result>,
    build: (result: Result) => Reply<Response>,
    options: DeferredResponseOptions = {},
  ): DeferredResponse<Response> {
    // The cast is safe because `build` only ever receives the result of `ready`.
    return new DeferredResponse(ready, build as (result: unknown) => Reply<Response>, options);
  }
}

export type Outcome<Response> = Reply<Response> | DeferredResponse<Response>;

/** Writes one response frame, or returns a `NoResponse`. `result` is the value of {@link DeferredResponse.ready}. */
export type WriteResponse = (
  writer: WireWriter,
  correlationId: number,
  result: unknown,
) => NoResponse | undefined;

export interface WritableOutcome {
  readonly write: WriteResponse;
  /** Undefined if the response can be written immediately. */
  readonly deferred: DeferredResponse<unknown> | undefined;
}

export interface Api {
  readonly key: number;
  readonly name: string;
  readonly min: number;
  readonly max: number;
  /** Advertised only for client compatibility. Requests fail with UNSUPPORTED_VERSION. */
  readonly isAdvertisedOnly: boolean;
  /** Whether a client may call it before it has authenticated. */
  readonly isPartOfLogin: boolean;
  /** The quotas that its handler charges. */
  readonly quotas: readonly QuotaKey[] | undefined;
  /**
   * The requests that may start on a connection while a response of this API is deferred:
   * - 'same-api': only requests of the same API. Pipelined Produce requests share a flush, and later ones see their
   *   records.
   * - 'other-apis': only requests of other APIs. Used by Fetch, JoinGroup and SyncGroup, which can wait a long time.
   */
  readonly overlaps: 'same-api' | 'other-apis';
  /** Decodes and handles the request body. A returned promise blocks the connection until it settles. */
  handle(reader: WireReader, call: Call): WritableOutcome | Promise<WritableOutcome>;
  /** Handles an unsupported version instead of closing the connection. Only ApiVersions has this (KIP-35). */
  readonly handleUnsupportedVersion: ((call: Call) => WritableOutcome) | undefined;
}

export interface ApiDefinition<Req extends Fields, Res extends Fields> {
  readonly key: number;
  readonly name: string;
  readonly min: number;
  readonly max: number;
  readonly isAdvertisedOnly?: boolean;
  readonly isPartOfLogin?: boolean;
  readonly quotas?: readonly QuotaKey[];
  readonly overlaps?: 'same-api' | 'other-apis';
  readonly request: Message<Req>;
  readonly response: Message<Res>;
  /** In a cluster, whether to update the topic cache first. If that fails, the handler runs on the cache as it is. */
  needsSync?(request: StructValue<Req>, topics: Topics): boolean;
  handle(
    request: StructValue<Req>,
    call: Call,
  ): Outcome<StructInput<Res>> | Promise<Outcome<StructInput<Res>>>;
  /** Writes the audit events of an admin request, even if its client has disconnected. */
  audit?(request: StructValue<Req>, response: StructInput<Res>, call: Call): void;
  readonly handleUnsupportedVersion?: (call: Call) => WritableOutcome;
}

/** Binds a handler to its request and response schemas and erases their types. */
export function defineApi<Req extends Fields, Res extends Fields>(definition: ApiDefinition<Req, Res>): Api {
  const { key, name, min, max, request, response } = definition;

  const { audit } = definition;
  const handle: typeof definition.handle =
    audit === undefined
      ? definition.handle
      : async (body, call) => {
          const outcome = await definition.handle(body, call);
          const reply = outcome instanceof DeferredResponse ? outcome.build(await outcome.ready) : outcome;
          if (!isNoResponse(reply)) audit(body, reply, call);
          return reply;
        };

  function toWritable(outcome: Outcome<StructInput<Res>>, version: number): WritableOutcome {
    const deferred = outcome instanceof DeferredResponse ? outcome : undefined;
    return {
      deferred,
      write(writer, correlationId, result) {
        const reply = outcome instanceof DeferredResponse ? outcome.build(result) : outcome;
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
    isAdvertisedOnly: definition.isAdvertisedOnly ?? false,
    isPartOfLogin: definition.isPartOfLogin ?? false,
    quotas: definition.quotas,
    overlaps: definition.overlaps ?? 'other-apis',
    handleUnsupportedVersion: definition.handleUnsupportedVersion,
    handle(reader, call) {
      finishRequestHeader(reader, request, call.version);
      const body = request.read(reader, call.version);
      const { hub } = call.kafka;
      const outcome =
        hub.cluster.multiNode !== undefined && definition.needsSync?.(body, hub.topics)
          ? syncMetadata(hub).then(() => handle(body, call))
          : handle(body, call);
      return outcome instanceof Promise
        ? outcome.then((resolved) => toWritable(resolved, call.version))
        : toWritable(outcome, call.version);
    },
  };
}

function isNoResponse(reply: unknown): reply is NoResponse {
  return reply === NO_RESPONSE || reply === CLOSE_CONNECTION;
}

/**
 * Checks a permission without writing an audit event. Use it to filter a listing, and {@link authorize} for a resource
 * that the client named.
 */
export function allows(call: Call, operation: Operation, kind: ResourceKind, name: string): boolean {
  return call.kafka.hub.access.allows(call.principal, operation, kind, name);
}

/** Checks a permission, and writes an audit event if it is denied. */
export function authorize(call: Call, operation: Operation, kind: ResourceKind, name: string): boolean {
  if (allows(call, operation, kind, name)) return true;
  call.kafka.hub.access.denied(call.principal, operation, kind, name);
  return false;
}

export function allowsCluster(call: Call, operation: Operation): boolean {
  return allows(call, operation, 'cluster', CLUSTER_NAME);
}

export function authorizeCluster(call: Call, operation: Operation): boolean {
  return authorize(call, operation, 'cluster', CLUSTER_NAME);
}

/**
 * Whether an ACL rule allows the operation on the cluster, which some APIs accept in place of a permission on each
 * topic or group. A permission from a role does not count, because it would override deny rules on those resources.
 */
export function hasClusterRule(call: Call, operation: Operation): boolean {
  if (!allowsCluster(call, operation)) return false;
  return call.kafka.hub.rules.explain(call.principal, operation, 'cluster', CLUSTER_NAME).rule !== undefined;
}

/** The client address in Java's `InetAddress` format, as Kafka reports and stores it. */
export function clientHostOf(call: Call): string {
  return `/${call.principal.remoteAddress}`;
}
