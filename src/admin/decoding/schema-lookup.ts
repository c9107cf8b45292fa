// Resolves the schema IDs in one request's records, as far as the caller may read the schemas.
import type { Hub, Principal, RegisteredSchema, SchemaReader } from '../../../protocols/port/index.ts';
import type { SchemaId } from '../../../protocols/schemas/formats/wire.ts';

/** Arbitrary bytes can look like IDs. After this many unknown ones, the registry is refreshed at most once a second. */
const UNKNOWN_IDS_MAX = 100;
const REFRESH_INTERVAL_MS = 1000;
/** An attempt to load an unavailable registry takes seconds, so it is not repeated for every record. */
const RETRY_INTERVAL_MS = 30_000;

export type FoundSchema = { readonly schema: RegisteredSchema; readonly reader: SchemaReader };

export class SchemaLookup {
  readonly #hub: Pick<Hub, 'schemas' | 'clock'>;
  readonly #principal: Principal;
  /** The result of the refresh that each unknown ID has caused. */
  readonly #refreshes = new Map<number | string, Promise<void>>();
  #refreshedAtMs = Number.NEGATIVE_INFINITY;
  #failedAtMs = Number.NEGATIVE_INFINITY;

  constructor(hub: Pick<Hub, 'schemas' | 'clock'>, principal: Principal) {
    this.#hub = hub;
    this.#principal = principal;
  }

  /** Returns the schema, or the reason why there is none. A forbidden schema is treated like an unknown one. */
  async find(schemaId: SchemaId): Promise<FoundSchema | 'unknown' | 'unavailable' | 'invalid'> {
    const { schemas, clock } = this.#hub;
    let schema = this.#readable(schemaId);
    if (schema === undefined) {
      await this.#refresh(schemaId.id ?? schemaId.guid);
      schema = this.#readable(schemaId);
    }
    if (schema === undefined)
      return clock.monotonic() - this.#failedAtMs < RETRY_INTERVAL_MS ? 'unavailable' : 'unknown';
    const reader = schemas.reader(schema.id) ?? (await schemas.loadReader(schema.id));
    return reader === undefined ? 'invalid' : { schema, reader };
  }

  #readable({ id, guid }: SchemaId): RegisteredSchema | undefined {
    const { schemas } = this.#hub;
    const schema = guid === undefined ? schemas.byId(id) : schemas.byGuid(guid);
    return schema !== undefined && schemas.mayRead(this.#principal, schema.id) ? schema : undefined;
  }

  #refresh(id: number | string): Promise<void> | undefined {
    const { schemas, clock } = this.#hub;
    const nowMs = clock.monotonic();
    const isFull = this.#refreshes.size >= UNKNOWN_IDS_MAX;
    if (this.#refreshes.has(id) || nowMs - this.#failedAtMs < RETRY_INTERVAL_MS)
      return this.#refreshes.get(id);
    if (isFull && nowMs - this.#refreshedAtMs < REFRESH_INTERVAL_MS) return undefined;
    this.#refreshedAtMs = nowMs;
    const refresh = schemas.catchUp().then((isCurrent) => {
      if (isCurrent) return;
      this.#failedAtMs = clock.monotonic();
      this.#refreshes.delete(id);
    });
    if (!isFull) this.#refreshes.set(id, refresh);
    return refresh;
  }
}
