// Applies the access rules of topics to subjects.

import type { Hub, Operation, Principal } from '../../port/index.ts';
import { RegistryError } from './errors.ts';
import { GLOBAL } from './records.ts';
import type { RegistryState, StoredSchema, StoredVersion } from './state.ts';

const TOPIC_SUBJECT = /^([A-Za-z0-9._-]+)-[^-/]+$/;
const FILE_NAME = /\.(proto|json|avsc)$/;

/**
 * The topic of `<topic>-key`, `<topic>-value` or `<topic>-<record name>`. Any other subject is shared: a record name, or
 * a file that serializers register because a schema imports it.
 */
export function topicOf(subject: string): string | undefined {
  return FILE_NAME.test(subject) ? undefined : TOPIC_SUBJECT.exec(subject)?.[1];
}

/** One principal's rights, for the duration of a request. */
export class SubjectAccess {
  readonly #hub: Pick<Hub, 'access' | 'rules'>;
  readonly #principal: Principal;

  constructor(hub: Pick<Hub, 'access' | 'rules'>, principal: Principal) {
    this.#hub = hub;
    this.#principal = principal;
  }

  /** Shared subjects follow the rules for a topic of the same name. */
  allows(operation: Operation, subject: string): boolean {
    const { access } = this.#hub;
    return !access.enforced || access.allows(this.#principal, operation, ...resourceOf(subject));
  }

  mayRead(subject: string): boolean {
    return this.allows('describe', subject) || this.#mayShare('describe', subject, ['read', 'write']);
  }

  /** A producer may create a shared subject. Adding to another user's needs {@link allows}. */
  mayRegister(subject: string): boolean {
    return this.allows('write', subject) || this.#mayShare('write', subject, ['write']);
  }

  /** A reader of a schema also needs the versions that it refers to. */
  mayReadVersion(state: RegistryState, version: StoredVersion): boolean {
    return this.#mayReadAny(state, [version]);
  }

  mayReadSchema(state: RegistryState, schema: StoredSchema): boolean {
    return !this.#hub.access.enforced || this.#mayReadAny(state, state.usesOf(schema.id));
  }

  /** @throws RegistryError `forbidden` */
  require(operation: Operation, subject: string): void {
    if (!this.allows(operation, subject)) throw this.denial(operation, subject);
  }

  /** @throws RegistryError `forbidden` */
  requireRead(subject: string): void {
    if (!this.mayRead(subject)) throw this.denial('describe', subject);
  }

  /** Audits a denied request and returns its error. */
  denial(operation: Operation, subject: string): RegistryError {
    const [kind, name] = resourceOf(subject);
    this.#hub.access.denied(this.#principal, operation, kind, name);
    const resource = kind === 'topic' ? `topic ${JSON.stringify(name)}` : 'the cluster';
    return new RegistryError(
      'forbidden',
      `${this.#principal.name} is not authorized to ${operation} ${resource}.`,
    );
  }

  /** Does not name the schema's subjects, which the caller may not see. */
  schemaDenial({ id }: StoredSchema): RegistryError {
    this.#hub.access.denied(this.#principal, 'describe', 'topic', `(schema ${id})`);
    return new RegistryError(
      'forbidden',
      `${this.#principal.name} is not authorized to describe a topic that has schema ${id}.`,
    );
  }

  #mayReadAny(state: RegistryState, versions: readonly StoredVersion[]): boolean {
    const reached = new Set(versions);
    const referrers = new Set<StoredSchema>();
    for (const version of reached) {
      if (this.mayRead(version.subject)) return true;
      for (const referrer of state.referrersOf(version)) {
        if (referrers.has(referrer)) continue;
        referrers.add(referrer);
        for (const use of state.usesOf(referrer.id)) reached.add(use);
      }
    }
    return false;
  }

  #mayShare(operation: Operation, subject: string, sufficient: readonly Operation[]): boolean {
    const { access, rules } = this.#hub;
    return (
      topicOf(subject) === undefined &&
      sufficient.some((other) => access.allowsAny(this.#principal, other, 'topic')) &&
      rules.explain(this.#principal, operation, 'topic', subject).rule?.effect !== 'deny'
    );
  }
}

function resourceOf(subject: string): ['topic' | 'cluster', string] {
  return subject === GLOBAL ? ['cluster', 'kafka-cluster'] : ['topic', topicOf(subject) ?? subject];
}
