// Authorization by MQTT topic. The hub decides; this module caches its decisions for the publish and delivery paths.
import type { Access, Hub, Principal } from '../../port/index.ts';
import type { Route } from '../publish/routes.ts';

/** A full cache is cleared. Longer topic names are not cached. */
const CACHED_TOPICS_MAX = 1024;
const CACHED_TOPIC_LENGTH_MAX = 256;

interface Decision {
  readonly kafkaTopic: string | undefined;
  readonly version: number;
  readonly allowed: boolean;
}

/** One principal's decisions for one operation. A decision is valid for one `access.version`. */
export class TopicAccess {
  readonly #access: Access;
  readonly #principal: Principal;
  readonly #operation: 'read' | 'write';
  #decisions: Map<string, Decision> | undefined;

  constructor(access: Access, principal: Principal, operation: 'read' | 'write') {
    this.#access = access;
    this.#principal = principal;
    this.#operation = operation;
  }

  /** @param kafkaTopic the topic that stores the message; undefined for `$SYS` */
  allows(mqttTopic: string, kafkaTopic: string | undefined): boolean {
    if (!this.#access.enforced) return true;
    const cached = this.#decisions?.get(mqttTopic);
    if (cached !== undefined && cached.version === this.#access.version && cached.kafkaTopic === kafkaTopic) {
      return cached.allowed;
    }
    return this.#decide(mqttTopic, kafkaTopic);
  }

  #decide(mqttTopic: string, kafkaTopic: string | undefined): boolean {
    const allowed = this.#access.allowsMqtt(this.#principal, this.#operation, mqttTopic, kafkaTopic);
    if (mqttTopic.length > CACHED_TOPIC_LENGTH_MAX) return allowed;
    this.#decisions ??= new Map();
    if (this.#decisions.size >= CACHED_TOPICS_MAX) this.#decisions.clear();
    this.#decisions.set(mqttTopic, { kafkaTopic, version: this.#access.version, allowed });
    return allowed;
  }
}

/** Decides a single publish without caching, and audits a denial. */
export function authorizePublish({ access }: Hub, principal: Principal, route: Route): boolean {
  if (access.allowsMqtt(principal, 'write', route.mqttTopic, route.kafkaTopic)) return true;
  access.denied(principal, 'write', 'mqtt', route.mqttTopic);
  return false;
}

/** An authorized publish may create its Kafka topic unless a rule explicitly denies `create`. Audits a denial. */
export function authorizeAutoCreate(
  { access, rules }: Hub,
  principal: Principal,
  { kafkaTopic }: Route,
): boolean {
  if (access.allows(principal, 'create', 'topic', kafkaTopic)) return true;
  if (rules.explain(principal, 'create', 'topic', kafkaTopic).rule?.effect !== 'deny') return true;
  access.denied(principal, 'create', 'topic', kafkaTopic);
  return false;
}
