// Validates values. Loads the registry, parsed schemas and the changes of other nodes on demand.
import type {
  Hub,
  SchemaBinding,
  TopicView,
  UncheckedValue,
  ValidValue,
  ValueHeader,
  ValueVerdict,
} from '../../../../protocols/port/index.ts';
import { isValueSubject } from '../subject-names.ts';
import { ACCEPTED, type LiveVersion, type Subjects, SubjectValidator } from './subject-validator.ts';

/** After a load has failed, values that need it are refused for this long instead of waiting for another attempt. */
const FAILURE_MS = 1000;
const UNAVAILABLE: UncheckedValue = {
  refused: 'unavailable',
  message: 'The value cannot be validated because the schema registry is unavailable; retry.',
};

/** `registry`, or the ID of a schema. */
type LoadKey = 'registry' | number;

/** Selects the subjects: a record's binding, or its topic if no binding matches. */
type Scope = SchemaBinding | TopicView;

export class ValueChecker {
  readonly #hub: Hub;
  /** Weak, so that the entry of a deleted topic or a removed binding is collected. */
  #validators = new WeakMap<Scope, SubjectValidator>();
  /** The registry's revision that all validators are of. An older one could retain schemas that were deleted. */
  #revision = -1;
  /** Loads in progress, and those that failed within {@link FAILURE_MS}. */
  readonly #loads = new Map<LoadKey, Promise<void> | UncheckedValue>();
  /** This node has every change that was acknowledged before this time. */
  #currentAtMs = Number.NEGATIVE_INFINITY;

  constructor(hub: Hub) {
    this.#hub = hub;
  }

  /** The fast path. Undefined means that {@link check} must decide. */
  accept(
    scope: Scope,
    bytes: Buffer,
    start: number,
    end: number,
    headers: readonly ValueHeader[] | undefined,
  ): ValidValue | undefined {
    const { schemas } = this.#hub;
    if (this.#revision !== schemas.revision || !schemas.isReady) return undefined;
    return this.#validators.get(scope)?.accept(bytes, start, end, headers);
  }

  check(
    scope: Scope,
    value: Buffer | null,
    headers: readonly ValueHeader[] | undefined,
    receivedAtMs: number,
  ): ValueVerdict | Promise<void> {
    if (value === null) return ACCEPTED;
    const { schemas } = this.#hub;
    if (!schemas.isReady) return this.#catchUp(receivedAtMs);
    if (this.#revision !== schemas.revision) this.#validators = new WeakMap();
    this.#revision = schemas.revision;
    let validator = this.#validators.get(scope);
    if (validator === undefined) {
      validator = new SubjectValidator(schemas, this.#subjectsOf(scope));
      this.#validators.set(scope, validator);
    }
    // The bindings may be all that the topic's owner wants checked.
    if (validator.isEmpty && 'config' in scope && scope.config.validation?.checksUnbound) return ACCEPTED;
    const result = validator.check(value, headers);
    if (result.refused === undefined) return result;
    if (result.refused === 'invalid')
      return this.#isCurrent(receivedAtMs) ? result : this.#catchUp(receivedAtMs);
    return this.#loadReader(result, receivedAtMs);
  }

  #subjectsOf(scope: Scope): Subjects {
    if ('subject' in scope) return { label: scope.subject, names: [scope.subject], message: scope.message };
    const { name, config } = scope;
    if (!config.validation?.hasRecordSubjects) return { label: `${name}-value`, names: [`${name}-value`] };
    const { schemas, topics } = this.#hub;
    const names = schemas.subjects(`${name}-`).filter((subject) => isValueSubject(subject, name, topics));
    return { label: `${name}-<record name>`, names };
  }

  /** A matching version may have just been registered through another node. */
  #isCurrent(receivedAtMs: number): boolean {
    const { cluster, clock } = this.#hub;
    if (cluster.multiNode === undefined) return true;
    // A time in the future is left over from before the clock was set back.
    return this.#currentAtMs >= receivedAtMs && this.#currentAtMs <= Math.max(clock.now(), receivedAtMs);
  }

  #catchUp(receivedAtMs: number): ValueVerdict | Promise<void> {
    return this.#load('registry', async () => {
      const startedAtMs = Math.max(this.#hub.clock.now(), receivedAtMs);
      const isCurrent = await this.#hub.schemas.catchUp();
      if (isCurrent) this.#currentAtMs = startedAtMs;
      return isCurrent && this.#hub.schemas.isReady;
    });
  }

  #loadReader(version: LiveVersion, receivedAtMs: number): ValueVerdict | Promise<void> {
    const { id } = version.schema;
    return this.#load(id, async () => {
      if (version.admitLoad(receivedAtMs) && (await this.#hub.schemas.loadReader(id))) return true;
      version.forgetLoads(receivedAtMs);
      return false;
    });
  }

  #load(key: LoadKey, attempt: () => Promise<boolean>): UncheckedValue | Promise<void> {
    const loads = this.#loads;
    const load =
      loads.get(key) ??
      attempt().then((isLoaded) => {
        if (isLoaded) return void loads.delete(key);
        loads.set(key, UNAVAILABLE);
        this.#hub.clock.setTimer(FAILURE_MS, () => loads.delete(key));
      });
    loads.set(key, load);
    return load;
  }
}
