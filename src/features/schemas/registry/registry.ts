// The open registry: its store, its readers, the schema worker and the dispatch of Confluent's REST API.

import { auditChange, truncate } from '../../../../protocols/access/audit.ts';
import { ownerOf, resourceOwner } from '../../../../protocols/access/owners.ts';
import type {
  DecoderOptions,
  Hub,
  MetricSink,
  Principal,
  RegistryProblem,
  RegistryRequest,
  RegistryResponse,
  ValueDecoder,
} from '../../../../protocols/port/index.ts';
import { KeyedMutex } from '../../../../storage/base/keyed-mutex.ts';
import type { BirthStore } from '../decoding/birth-store.ts';
import type { SchemaStore } from '../decoding/schema-lookup.ts';
import { SchemaError, type ValueReader } from '../formats/schema-format.ts';
import { SchemaWorker, WorkerError } from '../worker/schema-worker.ts';
import type { Call, Routes } from './call.ts';
import { invalidSchema, RegistryError } from './errors.ts';
import { ReaderCache } from './reader-cache.ts';
import { type Change, SCHEMA_TOPIC } from './records.ts';
import { quote, readSubject } from './request.ts';
import { SCHEMA_ROUTES } from './schema-routes.ts';
import { SETTINGS_ROUTES } from './settings-routes.ts';
import { sourceOf } from './sources.ts';
import type { RegistryState, StoredSchema } from './state.ts';
import { type Plan, RegistryStore } from './store.ts';
import { SubjectAccess } from './subject-access.ts';
import { SUBJECT_ROUTES } from './subject-routes.ts';
import { admitChange, chargeChange } from './write-quota.ts';

const PROBLEM_DURATION_MS = 60_000;
const LOSS_DURATION_MS = 86_400_000;

const ROUTES = Object.entries({ ...SCHEMA_ROUTES, ...SUBJECT_ROUTES, ...SETTINGS_ROUTES }).map(
  ([route, handler]) => {
    const [method = '', path = ''] = route.split(' ');
    return { method, segments: path.split('/'), handler };
  },
);

export class Registry {
  readonly store: RegistryStore;
  readonly cache: ReaderCache;
  readonly #hub: Hub;
  /** Each caller has one request with a body or a change in progress, so callers take turns. */
  readonly #turns = new KeyedMutex();
  readonly #worker: SchemaWorker;
  readonly #errorCounts = new Map<string, number>();
  /** The latest of each kind. */
  readonly #problems = new Map<RegistryProblem['kind'], { message: string; atMs: number }>();
  #births: Promise<BirthStore> | undefined;
  #isClosed = false;

  constructor(hub: Hub, appendMethod: string, onChange: () => void) {
    this.#hub = hub;
    this.#worker = new SchemaWorker(hub.clock, hub.log);
    this.cache = new ReaderCache(this.#worker, ({ id }, error) =>
      hub.log.error('schema-not-parsed', { id, error }),
    );
    this.store = new RegistryStore(hub, appendMethod, onChange);
  }

  async catchUp(): Promise<boolean> {
    const isCurrent = await this.store.catchUp();
    if (!isCurrent) this.#report('failing', unavailable().message);
    return isCurrent;
  }

  problems(): RegistryProblem[] {
    const nowMs = this.#hub.clock.monotonic();
    return [...this.#problems].flatMap(([kind, { message, atMs }]) =>
      nowMs - atMs < (kind === 'births-lost' ? LOSS_DURATION_MS : PROBLEM_DURATION_MS)
        ? { kind, message }
        : [],
    );
  }

  mayRead(principal: Principal, id: number): boolean {
    const schema = this.store.state.byId(id);
    return schema !== undefined && new SubjectAccess(this.#hub, principal, this.store).mayReadSchema(schema);
  }

  async loadReader(id: number): Promise<ValueReader | undefined> {
    const schema = this.store.state.byId(id);
    const reader = schema && (await this.#load(schema));
    return typeof reader === 'string' ? undefined : reader;
  }

  async openDecoder(options: DecoderOptions): Promise<ValueDecoder> {
    const { TopicDecoder } = await import('../decoding/value-decoder.ts');
    const store: SchemaStore = {
      load: (schema) => this.#load(schema as StoredSchema),
      sourceOf: (schema) => sourceOf(this.store.state, schema),
    };
    return new TopicDecoder(
      {
        hub: this.#hub,
        store,
        births: await this.births(),
        worker: this.#worker,
      },
      options,
    );
  }

  get hasBirths(): boolean {
    return this.#births !== undefined;
  }

  births(): Promise<BirthStore> {
    this.#births ??= import('../decoding/birth-store.ts').then(
      ({ BirthStore }) =>
        new BirthStore(
          this.#hub,
          this.#worker,
          () => this.#isClosed,
          (kind, message) => this.#report(kind, message),
        ),
    );
    return this.#births;
  }

  close(): void {
    this.#isClosed = true;
    this.#births?.then((births) => births.close()).catch(() => {});
    this.store.close();
    this.#worker.close();
  }

  async #load(schema: StoredSchema): ReturnType<SchemaStore['load']> {
    const reader = await this.cache.load(this.store.state, schema);
    if (reader === 'unavailable')
      this.#report('failing', `Schema ${schema.id} could not be loaded; see the log.`);
    if (reader === 'invalid') this.#report('failing', `Schema ${schema.id} cannot be parsed; see the log.`);
    return reader;
  }

  async serve(request: RegistryRequest): Promise<RegistryResponse> {
    try {
      return { status: 200, body: await this.#dispatch(request) };
    } catch (thrown) {
      const error = registryErrorOf(thrown);
      const { status, code, number, message, retryAfterSeconds } = error;
      this.#errorCounts.set(code, (this.#errorCounts.get(code) ?? 0) + 1);
      if (code === 'limit-reached') this.#report('full', message);
      if (status >= 500) {
        this.#hub.log.warn('schema-request-failed', { method: request.method, reason: message });
        this.#report('failing', message);
      }
      return { status, body: { error_code: number, message: truncate(message, 8192) }, retryAfterSeconds };
    }
  }

  collect(sink: MetricSink): void {
    const { shares, schemaCount } = this.store.state;
    this.#worker.collect(sink);
    this.cache.collect(sink);
    sink.add('schema_registry_schemas', schemaCount);
    for (const [resource, { total, limit }] of Object.entries(shares)) {
      sink.add('schema_registry_used', total, { resource });
      sink.add('schema_registry_limit', limit, { resource });
    }
    for (const [reason, count] of this.#errorCounts)
      sink.add('schema_registry_errors_total', count, { reason });
  }

  #report(kind: RegistryProblem['kind'], message: string): void {
    this.#problems.set(kind, { message, atMs: this.#hub.clock.monotonic() });
  }

  async #change<Result>(
    request: RegistryRequest,
    plan: (state: RegistryState) => Plan<Result>,
  ): Promise<Result> {
    const { principal, method, path } = request;
    await admitChange(this.#hub, principal);
    let changes: readonly Change[] = [];
    try {
      return await this.store.change((state) => {
        changes = [];
        const planned = plan(state);
        changes = planned.changes;
        return planned;
      });
    } catch (error) {
      if (changes.length > 0 && error instanceof RegistryError && error.status >= 500)
        auditChange(this.#hub.log, principal, 'schema-changed', {
          method,
          path: `/${path.join('/')}`,
          isUnconfirmed: true,
        });
      throw error;
    } finally {
      chargeChange(this.#hub, principal, changes);
    }
  }

  async #dispatch(request: RegistryRequest): Promise<unknown> {
    const hub = this.#hub;
    const { principal, method } = request;
    const { handler, parameters } = findRoute(request);
    const caller = resourceOwner(hub.access, principal);
    const unlessAbandoned = <Result>(work: () => Result): Result => {
      if (request.isAbandoned()) throw new RegistryError('bad-request', 'The client has disconnected.');
      return work();
    };
    const call: Call = {
      request,
      store: this.store,
      change: (plan) => this.#change(request, plan),
      run: (name, input) =>
        this.#worker.run({ owner: caller, isAbandoned: () => request.isAbandoned() }, name, input),
      access: new SubjectAccess(hub, principal, this.store),
      owner: ownerOf(hub.access, principal),
      log: hub.log,
      audit: (action, details) => auditChange(hub.log, principal, action, details),
    };
    // Without a leader, this node's copy still answers for the schemas that it has, but cannot prove an absence.
    const isCurrent = await this.catchUp();
    if (!isCurrent && !this.store.hasLoaded) throw unavailable();
    try {
      if (method === 'GET') return await handler(call, ...parameters);
      return await this.#turns.run(caller, async () => unlessAbandoned(() => handler(call, ...parameters)));
    } catch (error) {
      throw !isCurrent && error instanceof RegistryError && error.status === 404 ? unavailable() : error;
    }
  }
}

function findRoute({ method, path }: RegistryRequest): { handler: Routes[string]; parameters: string[] } {
  const matching = ROUTES.filter(
    ({ segments }) =>
      segments.length === path.length &&
      segments.every((segment, index) => segment.startsWith(':') || segment === path[index]),
  );
  const route = matching.find((candidate) => candidate.method === method);
  if (route === undefined) {
    const name = quote(`/${path.join('/')}`);
    if (matching.length === 0) throw new RegistryError('unknown-route', `No route matches ${name}.`);
    const methods = matching.map((other) => other.method).join(', ');
    throw new RegistryError('method-not-allowed', `${method} is not allowed for ${name}. Use ${methods}.`);
  }
  const parameters = route.segments.flatMap((segment, index) => {
    if (!segment.startsWith(':')) return [];
    return segment === ':subject' ? readSubject(path[index]!) : path[index]!;
  });
  return { handler: route.handler, parameters };
}

/** Rethrows an internal error. */
function registryErrorOf(error: unknown): RegistryError {
  if (error instanceof RegistryError) return error;
  if (error instanceof SchemaError) return invalidSchema(error.message);
  if (!(error instanceof WorkerError)) throw error;
  const message = `The schema could not be checked: ${error.message}.`;
  if (error.code === 'memory') return new RegistryError('too-large', message);
  return new RegistryError(error.code === 'abandoned' ? 'bad-request' : 'timeout', message);
}

function unavailable(): RegistryError {
  return new RegistryError('timeout', `This node cannot read ${SCHEMA_TOPIC} from its leader now; retry.`);
}
