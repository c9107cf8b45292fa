// Finds the place of the decisions for a principal and an MQTT topic. Only a burst uses the decision cache: a device's
// lone message would miss it, or else keep an entry for minutes to save a microsecond.
import type { Principal } from '../../../protocols/port/index.ts';
import { RecentMisses } from '../../../storage/base/recent-misses.ts';
import type { DecisionCache } from './decision-cache.ts';

/** A principal with this many consecutive topics sends in bulk, as a gateway or a Kafka producer does. */
const BULK_STREAK = 64;

export interface MqttDecision {
  readonly kafkaTopic: string | undefined;
  read: boolean | undefined;
  write: boolean | undefined;
  /** Bit sets with one bit for each pair of QoS and retain flag. */
  decidedFlags: number;
  allowedFlags: number;
}

/** Follows the checks of one operation, because a command's write and its read would otherwise look like a burst. */
export class MqttDecisions {
  readonly #cache: DecisionCache<MqttDecision>;
  readonly #misses = new RecentMisses();
  /** The latest check. */
  #principal: Principal | undefined;
  #mqttTopic = '';
  #decision: MqttDecision | undefined;
  #streak = 0;

  constructor(cache: DecisionCache<MqttDecision>) {
    this.#cache = cache;
  }

  /** The caller fills in what is still undecided. */
  of(principal: Principal, mqttTopic: string, kafkaTopic: string | undefined): MqttDecision {
    const isSamePrincipal = principal === this.#principal;
    const isSameTopic = mqttTopic === this.#mqttTopic;
    const latest = this.#decision;
    if (isSamePrincipal && isSameTopic && latest !== undefined && latest.kafkaTopic === kafkaTopic)
      return latest;
    this.#principal = principal;
    this.#mqttTopic = mqttTopic;
    this.#streak = isSamePrincipal ? this.#streak + 1 : 1;
    this.#decision =
      isSamePrincipal || isSameTopic ? this.#cached(principal, mqttTopic, kafkaTopic) : undecided(kafkaTopic);
    return this.#decision;
  }

  clear(): void {
    this.#cache.clear();
    this.#decision = undefined;
  }

  #cached(principal: Principal, mqttTopic: string, kafkaTopic: string | undefined): MqttDecision {
    const cached = this.#cache.get(principal, mqttTopic);
    if (cached !== undefined && cached.kafkaTopic === kafkaTopic) return cached;
    const isWorthKeeping =
      this.#streak >= BULK_STREAK || this.#misses.isRepeated(hashOf(mqttTopic, hashOf(principal.name, 0)));
    const decision = undecided(kafkaTopic);
    return isWorthKeeping ? this.#cache.set(principal, mqttTopic, decision) : decision;
  }
}

function undecided(kafkaTopic: string | undefined): MqttDecision {
  return { kafkaTopic, read: undefined, write: undefined, decidedFlags: 0, allowedFlags: 0 };
}

function hashOf(text: string, seed: number): number {
  let hash = seed;
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193);
  return hash;
}
