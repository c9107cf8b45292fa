// The open registry: its store, its parsed schemas and the dispatch of Confluent's REST API.

import { KeyedMutex } from '../../../storage/base/keyed-mutex.ts';
import { auditChange, truncate } from '../../audit.ts';
import { ownerOf, resourceOwner } from '../../owners.ts';
import type {
  Hub,
  MetricSink,
  Principal,
  RegistryProblem,
  RegistryRequest,
  RegistryResponse,
} from '../../port/index.ts';
import type { ParsedSchema } from '../formats/schema-format.ts';
import type { Call, Routes } from './call.ts';
import { RegistryError } from './errors.ts';
import { Pacer } from './pacer.ts';
import { ParsedCache } from './parsed-cache.ts';
import { type Change, SCHEMA_TOPIC } from './records.ts';
import { quote, readSubject } from './request.ts';
import { SCHEMA_ROUTES } from './schema-routes.ts';
import { SETTINGS_ROUTES } from './settings-routes.ts';
import type { RegistryState } from './state.ts';
import { type Plan, RegistryStore } from './store.ts';
import { SubjectAccess } from './subject-access.ts';
import { SUBJECT_ROUTES } from './subject-routes.ts';
import { admitChange, chargeChange } from './write-quota.ts';

const PROBLEM_DURATION_MS = 60_000;

const ROUTES = Object.entries({ ...SCHEMA_ROUTES, ...SUBJECT_ROUTES, ...SETTINGS_ROUTES }).map(
  ([route, handler]) => {
    const [method = '', path = ''] = route.split(' ');
    return { method, segments: path.split('/'), handler };
  },
);

export class Registry {
  readonly store: RegistryStore;
  readonly cache = new ParsedCache();
  readonly #hub: Hub;
  /** Each caller has one request with a body or a change in progress, so callers take turns. */
  readonly #turns = new KeyedMutex();
  readonly #pacer: Pacer;
  readonly #errorCounts = new Map<string, number>();
  /** The latest of each kind. */
  readonly #problems = new Map<RegistryProblem['kind'], { message: string; atMs: number }>();

  constructor(hub: Hub, appendMethod: string, onChange: () => void) {
    this.#hub = hub;
    this.#pacer = new Pacer(hub.clock);
    this.store = new RegistryStore(hub, appendMethod, onChange);
  }

  async catchUp(): Promise<boolean> {
    const isCurrent = await this.store.catchUp();
    if (!isCurrent) this.#report('failing', unavailable().message);
    return isCurrent;
  }

  problems(): RegistryProblem[] {
    const cutoffMs = this.#hub.clock.monotonic() - PROBLEM_DURATION_MS;
    return [...this.#problems].flatMap(([kind, { message, atMs }]) =>
      atMs > cutoffMs ? { kind, message } : [],
    );
  }

  mayRead(principal: Principal, id: number): boolean {
    const { state } = this.store;
    const schema = state.byId(id);
    return schema !== undefined && new SubjectAccess(this.#hub, principal).mayReadSchema(state, schema);
  }

  async loadReader(id: number): Promise<ParsedSchema | undefined> {
    const { state } = this.store;
    const schema = state.byId(id);
    try {
      return schema && (await this.cache.load(state, schema));
    } catch (error) {
      this.#hub.log.error('schema-not-parsed', { id, error });
      this.#report('failing', `Schema ${id} cannot be parsed; see the log.`);
      return undefined;
    }
  }

  async serve(request: RegistryRequest): Promise<RegistryResponse> {
    try {
      return { status: 200, body: await this.#dispatch(request) };
    } catch (error) {
      if (!(error instanceof RegistryError)) throw error;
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
      pace: (step) => this.#pacer.run(caller, () => unlessAbandoned(step)),
      cache: this.cache,
      access: new SubjectAccess(hub, principal),
      owner: ownerOf(hub.access, principal),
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

function unavailable(): RegistryError {
  return new RegistryError('timeout', `This node cannot read ${SCHEMA_TOPIC} from its leader now; retry.`);
}
