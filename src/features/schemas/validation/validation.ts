// Implements `Hub.validation`: keeps the counters, and loads the checks when a validated topic is first written to.

import { mappingOf } from '../../../../protocols/mapping/hub-mapping.ts';
import type {
  Hub,
  InvalidMessage,
  InvalidValue,
  MetricSink,
  Published,
  SchemaBinding,
  TopicView,
  Validation,
  ValidationStatus,
  ValidValue,
  ValueHeader,
  ValueOrigin,
  ValueVerdict,
} from '../../../../protocols/port/index.ts';
import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import { Rejects } from './rejects.ts';
import type { ValueChecker } from './value-checker.ts';

const CLIENT_ID_LENGTH_MAX = 256;

const WARNING_INTERVAL_MS = 60_000;

/** The cost of the fast path is linear in the bytes, so it reads the clock only after this many, not for each value. */
const UNTIMED_BYTES_MAX = 64 * 1024;
/** The cost of a check apart from the value's length, in bytes of value. */
const VALUE_COST_BYTES = 32;

const NO_ORIGIN: ValueOrigin = { key: null, headers: [] };
/** The verdict on a record that no subject applies to. */
const UNBOUND: ValidValue = { schemaId: undefined };

type Counters = { -readonly [Name in keyof ValidationStatus]: ValidationStatus[Name] };

const UNUSED: ValidationStatus = {
  valid: 0,
  invalid: 0,
  unavailable: 0,
  kept: 0,
  notKept: 0,
  lastFailure: null,
  lastNotKept: null,
};

export class SchemaValidation implements Validation {
  readonly #hub: Hub;
  readonly #bindingOf: (mqttTopic: string) => SchemaBinding | undefined;
  readonly #rejects: Rejects;
  /** By topic ID. */
  readonly #counters = new Map<string, Counters>();
  #checker: ValueChecker | undefined;
  #loading: Promise<void> | undefined;
  #untimedBytes = 0;
  #warnedAtMs = Number.NEGATIVE_INFINITY;

  constructor(hub: Hub, bindingOf: (mqttTopic: string) => SchemaBinding | undefined) {
    this.#bindingOf = bindingOf;
    this.#hub = hub;
    this.#rejects = new Rejects(hub);
    hub.topics.onChange(({ kind, topic }) => {
      if (kind === 'deleted') this.#counters.delete(topic.topicId);
    });
  }

  check(
    topic: TopicView,
    value: Buffer | null,
    headers: readonly ValueHeader[] | undefined,
    receivedAtMs: number,
    start = 0,
    end = value?.length ?? 0,
    origin: ValueOrigin = NO_ORIGIN,
  ): ValueVerdict | Promise<void> {
    const own = ownScope(topic, origin);
    const delivered = this.#deliveredBinding(topic, origin);
    if (delivered !== undefined && delivered !== own) {
      const verdict = this.#checkAgainst(delivered, topic, value, headers, receivedAtMs, start, end);
      if (own === undefined || verdict instanceof Promise || verdict.refused !== undefined) return verdict;
      // Waiting for a turn here would repeat the first check, which could use up every turn.
      return this.#checker!.check(own, value?.subarray(start, end) ?? null, headers, receivedAtMs);
    }
    return own === undefined
      ? UNBOUND
      : this.#checkAgainst(own, topic, value, headers, receivedAtMs, start, end);
  }

  /** The binding of the MQTT topic on which a Kafka record is delivered, whichever Kafka topic stores it. */
  #deliveredBinding(topic: TopicView, origin: ValueOrigin): SchemaBinding | undefined {
    if (origin.mqttTopic !== undefined || !this.#hub.settings.schemaBindings?.length) return undefined;
    return this.#bindingOf(mappingOf(this.#hub).topicOfUnstored(topic.name, origin));
  }

  #checkAgainst(
    schemas: SchemaBinding | TopicView,
    topic: TopicView,
    value: Buffer | null,
    headers: readonly ValueHeader[] | undefined,
    receivedAtMs: number,
    start: number,
    end: number,
  ): ValueVerdict | Promise<void> {
    const checker = this.#checker;
    if (checker === undefined) return this.#load();
    this.#untimedBytes += VALUE_COST_BYTES + end - start;
    const isTimed = this.#untimedBytes > UNTIMED_BYTES_MAX;
    if (isTimed) {
      const turn = yieldIfDue('schemas', topic.topicId);
      if (turn !== undefined) return turn;
      this.#untimedBytes = 0;
    }
    return (
      (value && checker.accept(schemas, value, start, end, headers)) ??
      (isTimed ? undefined : yieldIfDue('schemas', topic.topicId)) ??
      checker.check(schemas, value?.subarray(start, end) ?? null, headers, receivedAtMs)
    );
  }

  #load(): Promise<void> {
    this.#loading ??= import('./value-checker.ts').then(({ ValueChecker }) => {
      this.#checker = new ValueChecker(this.#hub);
    });
    return this.#loading;
  }

  count(topic: TopicView, result: 'valid' | 'unavailable', values: number): void {
    if (result === 'valid' && topic.config.validation === undefined) return;
    this.#countersOf(topic)[result] += values;
  }

  reject(topic: TopicView, message: InvalidMessage, verdict: InvalidValue): Promise<Published> | undefined {
    const counters = this.#countersOf(topic);
    counters.invalid++;
    counters.lastFailure = {
      atMs: Math.floor(this.#hub.clock.now()),
      protocol: message.protocol,
      user: message.principal.name,
      clientId: message.clientId?.slice(0, CLIENT_ID_LENGTH_MAX) ?? null,
      field: verdict.field,
      message: verdict.message,
    };
    const rejectsTopic = topic.config.validation?.rejectsTopic;
    if (rejectsTopic === undefined) return undefined;
    return this.#rejects.keep(topic, rejectsTopic, message, verdict, (failure) => {
      if (failure === undefined) counters.kept++;
      else this.#onNotKept(topic, counters, failure);
    });
  }

  #onNotKept(topic: TopicView, counters: Counters, reason: string): void {
    const { clock, log } = this.#hub;
    counters.notKept++;
    counters.lastNotKept = { atMs: Math.floor(clock.now()), reason };
    if (clock.monotonic() - this.#warnedAtMs < WARNING_INTERVAL_MS) return;
    this.#warnedAtMs = clock.monotonic();
    log.warn('schema-reject-not-kept', { topic: topic.name, reason });
  }

  status({ topicId }: TopicView): ValidationStatus {
    return this.#counters.get(topicId) ?? UNUSED;
  }

  collectMetrics(sink: MetricSink): void {
    for (const [topicId, counters] of this.#counters) {
      const topic = this.#hub.topics.getById(topicId)?.name;
      if (topic === undefined) continue;
      for (const result of ['valid', 'invalid', 'unavailable'] as const)
        sink.add('schema_validations_total', counters[result], { topic, result });
      sink.add('schema_rejects_total', counters.kept, { topic, result: 'kept' });
      sink.add('schema_rejects_total', counters.notKept, { topic, result: 'not_kept' });
    }
  }

  #countersOf({ topicId }: TopicView): Counters {
    let counters = this.#counters.get(topicId);
    if (counters === undefined) {
      counters = { ...UNUSED };
      this.#counters.set(topicId, counters);
    }
    return counters;
  }
}

/** The binding or topic whose subjects apply to a record of the topic. */
function ownScope(topic: TopicView, origin: ValueOrigin): SchemaBinding | TopicView | undefined {
  const { validation } = topic.config;
  if (validation?.bindings === undefined) return validation && topic;
  return validation.bindings.select(origin) ?? (validation.checksUnbound ? topic : undefined);
}
