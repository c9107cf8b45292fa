// Applies the access rules of topics to subjects.

import type { Hub, Operation, Principal } from '../../../../protocols/port/index.ts';
import { isFileSubject, possibleTopics } from '../subject-names.ts';
import { RegistryError } from './errors.ts';
import { GLOBAL } from './records.ts';
import type { StoredSchema, StoredVersion } from './state.ts';
import type { RegistryStore } from './store.ts';

type Resource = readonly [kind: 'topic' | 'cluster', name: string];
type AccessHub = Pick<Hub, 'access' | 'rules' | 'topics' | 'settings'>;

const CLUSTER: Resource = ['cluster', 'kafka-cluster'];

/** One principal's rights, for the duration of a request. */
export class SubjectAccess {
  readonly #hub: AccessHub;
  readonly #principal: Principal;
  readonly #store: Pick<RegistryStore, 'state'>;

  constructor(hub: AccessHub, principal: Principal, store: Pick<RegistryStore, 'state'>) {
    this.#store = store;
    this.#hub = hub;
    this.#principal = principal;
  }

  allows(operation: Operation, subject: string): boolean {
    return !this.#hub.access.enforced || this.#obstacle(operation, subject) === undefined;
  }

  /** An imported file is readable only by its authors and by the readers of its referrers. */
  mayRead(subject: string): boolean {
    if (!this.mayAsk(subject)) return false;
    if (!this.#hub.access.enforced || !this.#isFile(subject)) return true;
    const versions = this.#store.state.versions(subject);
    return versions.length === 0 || this.#mayReadFile(versions);
  }

  /** Whether the principal may read the subject's settings, and ask whether it has a given schema. */
  mayAsk(subject: string): boolean {
    if (this.allows('describe', subject) || this.#mayShare('describe', subject, ['read', 'write']))
      return true;
    // The consumers of any bound topic need the schema. A binding without one topic may concern any user.
    const isConsumer = this.#boundResources(subject).some((resource) =>
      resource === CLUSTER ? this.#hasAnyTopic(['read', 'write']) : this.#allowsOn('describe', resource),
    );
    return isConsumer && this.#deniedTopic('describe', subject) === undefined;
  }

  /** Whether the principal may register a schema that the subject already has. A new one needs {@link requireNewVersion}. */
  mayRegister(subject: string): boolean {
    const guards = this.#validatedResources(subject);
    return (
      this.allows('write', subject) ||
      this.#mayShare('write', subject, ['write']) ||
      guards.some((guard) => this.#allowsOn('write', guard) || this.#allowsOn('alter-configs', guard))
    );
  }

  /**
   * A producer may create a shared subject and add to its own. A schema that validates a topic is part of the topic's
   * configuration: otherwise a writer could register one that matches everything.
   * @throws RegistryError `forbidden`
   */
  requireNewVersion(subject: string, isOwn: boolean): void {
    const guards = this.#validatedResources(subject);
    for (const guard of guards) {
      const isOpen =
        guard !== CLUSTER && this.#hub.topics.get(guard[1])?.config.validation?.writersMayRegister;
      if (this.#allowsOn('alter-configs', guard) || (isOpen && this.#allowsOn('write', guard))) continue;
      throw this.#denialOn(
        'alter-configs',
        guard,
        ` That is needed to change subject ${JSON.stringify(subject)}, which validates records.`,
      );
    }
    const isGuarded = this.#resources(subject).every(([, name]) => guards.some((guard) => guard[1] === name));
    if (!isGuarded && !(isOwn && this.#isShared(subject))) this.require('write', subject);
  }

  /**
   * A reference prevents the deletion of its target and shows it to the referrer's readers, so reading a topic does not
   * suffice to refer to its subjects.
   * @throws RegistryError `forbidden`
   */
  requireReference(subject: string): void {
    if (this.#isShared(subject) || this.allows('write', subject) || this.allows('alter-configs', subject))
      return;
    throw this.denial(
      'write',
      subject,
      ` That is needed to refer to its subject ${JSON.stringify(subject)}.`,
    );
  }

  /** A reader of a schema also needs the versions that it refers to. */
  mayReadVersion(version: StoredVersion): boolean {
    return this.#mayReadAny([version]);
  }

  mayReadSchema(schema: StoredSchema): boolean {
    return !this.#hub.access.enforced || this.#mayReadAny(this.#store.state.usesOf(schema.id));
  }

  /** @throws RegistryError `forbidden` */
  require(operation: Operation, subject: string): void {
    if (!this.allows(operation, subject)) throw this.denial(operation, subject);
  }

  /** @throws RegistryError `forbidden` */
  requireRead(subject: string): void {
    if (!this.mayRead(subject)) throw this.denial('describe', subject);
  }

  /** @throws RegistryError `forbidden` */
  requireAsk(subject: string): void {
    if (!this.mayAsk(subject)) throw this.denial('describe', subject);
  }

  /** Audits a denied request and returns its error. */
  denial(operation: Operation, subject: string, explanation = ''): RegistryError {
    return this.#denialOn(
      operation,
      this.#obstacle(operation, subject) ?? this.#resources(subject)[0]!,
      explanation,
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

  #denialOn(operation: Operation, [kind, name]: Resource, explanation: string): RegistryError {
    this.#hub.access.denied(this.#principal, operation, kind, name);
    const resource = kind === 'topic' ? `topic ${JSON.stringify(name)}` : 'the cluster';
    const message = `${this.#principal.name} is not authorized to ${operation} ${resource}.${explanation}`;
    return new RegistryError('forbidden', message);
  }

  /** Almost anyone may read a shared subject, so it discloses no topic's. */
  #mayReadAny(versions: readonly StoredVersion[]): boolean {
    return (
      versions.some(({ subject }) => this.mayRead(subject)) ||
      this.#searchReferrers(versions, ({ subject }) => !this.#isShared(subject) && this.mayRead(subject))
    );
  }

  /** The searches end at a topic's subject, so that a shared subject which refers to it discloses none of its imports. */
  #mayReadFile(versions: readonly StoredVersion[]): boolean {
    const { name } = this.#principal;
    const finds = (test: (version: StoredVersion) => boolean) => this.#searchReferrers(versions, test, true);
    const isOwnOrReferrer = ({ subject, owner, coauthors }: StoredVersion) =>
      (!this.#isFile(subject) || owner === name || coauthors?.includes(name) === true) &&
      this.mayAsk(subject);
    if (finds(isOwnOrReferrer)) return true;
    // A role or a wildcard covers the file's name, but must not bypass a deny on the topic that imports it.
    return (
      finds(({ subject }) => this.allows('describe', subject)) &&
      !finds(({ subject }) => this.#isHidden(subject))
    );
  }

  #isHidden(subject: string): boolean {
    return (
      this.#resources(subject).some((resource) => this.#isDenied('describe', resource)) ||
      this.#deniedTopic('describe', subject) !== undefined
    );
  }

  /** Tests the versions and all that refer to them, also indirectly. A deny on a subject ends the search there. */
  #searchReferrers(
    versions: readonly StoredVersion[],
    test: (version: StoredVersion) => boolean,
    endsAtTopics = false,
  ): boolean {
    const { state } = this.#store;
    const reached = new Set(versions);
    const referrers = new Set<StoredSchema>();
    for (const version of reached) {
      const { subject } = version;
      if (test(version)) return true;
      if ((endsAtTopics && !this.#isShared(subject)) || this.#isHidden(subject)) continue;
      for (const referrer of state.referrersOf(version)) {
        if (referrers.has(referrer)) continue;
        referrers.add(referrer);
        for (const use of state.usesOf(referrer.id)) reached.add(use);
      }
    }
    return false;
  }

  /** Returns a resource on which the principal lacks the right. */
  #obstacle(operation: Operation, subject: string): Resource | undefined {
    const refused = this.#resources(subject).find((resource) => !this.#allowsOn(operation, resource));
    const { topics } = this.#hub;
    const names = this.#boundResources(subject).length > 0 ? [] : possibleTopics(subject);
    // Schemas are often registered before their topic is created.
    const isForNewTopic =
      !names.some((name) => topics.get(name)) &&
      names.some((name) => this.#allowsOn(operation, ['topic', name]));
    return (isForNewTopic ? undefined : refused) ?? this.#deniedTopic(operation, subject);
  }

  /** A deny on any topic that the name fits wins, so that creating `T-order` does not take `T-order-created` from `T`. */
  #deniedTopic(operation: Operation, subject: string): Resource | undefined {
    return possibleTopics(subject)
      .map((name): Resource => ['topic', name])
      .find((resource) => this.#isDenied(operation, resource));
  }

  /** The resources whose rules a subject follows. A shared subject follows those for a topic of the same name. */
  #resources(subject: string): readonly Resource[] {
    if (subject === GLOBAL) return [CLUSTER];
    const names = possibleTopics(subject);
    const existing = names.find((name) => this.#hub.topics.get(name));
    const bound = this.#boundResources(subject);
    if (bound.length === 0) return [['topic', existing ?? names[0] ?? subject]];
    return existing === undefined ? bound : [...bound, ['topic', existing]];
  }

  #boundResources(subject: string): Resource[] {
    return (this.#hub.settings.schemaBindings ?? [])
      .filter((binding) => binding.subject === subject)
      .map(({ topic }) => (topic === undefined ? CLUSTER : ['topic', topic]));
  }

  /** The topics whose validation accepts the subject's schemas, or would once a topic with a longer name is deleted. */
  #validatedResources(subject: string): Resource[] {
    const { topics } = this.#hub;
    const validated = possibleTopics(subject).filter((name) => {
      const validation = topics.get(name)?.config.validation;
      if (subject !== `${name}-value`) return validation?.hasRecordSubjects && !subject.endsWith('-key');
      return topics.get(name) === undefined ? topics.validatesNewTopic(name) : validation !== undefined;
    });
    return [...this.#boundResources(subject), ...validated.map((name): Resource => ['topic', name])];
  }

  #isShared(subject: string): boolean {
    return possibleTopics(subject).length === 0 && this.#boundResources(subject).length === 0;
  }

  #isFile(subject: string): boolean {
    return isFileSubject(subject) && this.#isShared(subject);
  }

  #mayShare(operation: Operation, subject: string, sufficient: readonly Operation[]): boolean {
    return (
      this.#isShared(subject) &&
      this.#hasAnyTopic(sufficient) &&
      !this.#isDenied(operation, ['topic', subject])
    );
  }

  #hasAnyTopic(operations: readonly Operation[]): boolean {
    return operations.some((operation) => this.#hub.access.allowsAny(this.#principal, operation, 'topic'));
  }

  #allowsOn(operation: Operation, resource: Resource): boolean {
    const { access } = this.#hub;
    return !access.enforced || access.allows(this.#principal, operation, ...resource);
  }

  /** Whether a rule denies the operation, which is more than no rule allowing it. */
  #isDenied(operation: Operation, resource: Resource): boolean {
    if (this.#allowsOn(operation, resource)) return false;
    return this.#hub.rules.explain(this.#principal, operation, ...resource).rule?.effect === 'deny';
  }
}
