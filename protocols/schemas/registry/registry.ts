// The open registry: its store, its parsed schemas and the dispatch of Confluent's REST API.

import { KeyedMutex } from '../../../storage/base/keyed-mutex.ts';
import { auditChange, truncate } from '../../audit.ts';
import { ownerOf, resourceOwner } from '../../owners.ts';
import type { Hub, MetricSink, Principal, RegistryRequest, RegistryResponse } from '../../port/index.ts';
import type { ParsedSchema } from '../formats/schema-format.ts';
import type { Call, Routes } from './call.ts';
import { RegistryError } from './errors.ts';
import { ParsedCache } from './parsed-cache.ts';
import { SCHEMA_TOPIC } from './records.ts';
import { quote, readSubject } from './request.ts';
import { SCHEMA_ROUTES } from './schema-routes.ts';
import { SETTINGS_ROUTES } from './settings-routes.ts';
import { RegistryStore } from './store.ts';
import { SubjectAccess } from './subject-access.ts';
import { SUBJECT_ROUTES } from './subject-routes.ts';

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
  readonly #errorCounts = new Map<string, number>();

  constructor(hub: Hub, appendMethod: string, onChange: () => void) {
    this.#hub = hub;
    this.store = new RegistryStore(hub, appendMethod, onChange);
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
      return undefined;
    }
  }

  async serve(request: RegistryRequest): Promise<RegistryResponse> {
    try {
      return { status: 200, body: await this.#dispatch(request) };
    } catch (error) {
      if (!(error instanceof RegistryError)) throw error;
      const { status, code, number, message } = error;
      this.#errorCounts.set(code, (this.#errorCounts.get(code) ?? 0) + 1);
      if (status >= 500)
        this.#hub.log.warn('schema-request-failed', { method: request.method, reason: message });
      return { status, body: { error_code: number, message: truncate(message, 8192) } };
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

  async #dispatch(request: RegistryRequest): Promise<unknown> {
    const hub = this.#hub;
    const { principal, method } = request;
    const { handler, parameters } = findRoute(request);
    const call: Call = {
      request,
      store: this.store,
      cache: this.cache,
      access: new SubjectAccess(hub, principal),
      owner: ownerOf(hub.access, principal),
      audit: (action, details) => auditChange(hub.log, principal, action, details),
    };
    // Without a leader, this node's copy still answers for the schemas that it has, but cannot prove an absence.
    const isCurrent = await this.store.catchUp();
    if (!isCurrent && !this.store.hasLoaded) throw unavailable();
    try {
      if (method === 'GET') return await handler(call, ...parameters);
      return await this.#turns.run(resourceOwner(hub.access, principal), async () => {
        if (request.isAbandoned()) throw new RegistryError('bad-request', 'The client has disconnected.');
        return handler(call, ...parameters);
      });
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
