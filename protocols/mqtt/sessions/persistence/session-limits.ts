// Admits new persistent sessions within the hub's limits, the user's share of them and the user's cap.
import { FairShare, shareRefusal } from '../../../../storage/base/fair-share.ts';
import { type Owner, ownerOf } from '../../../access/owners.ts';
import { isLocalBridge } from '../../../mapping/bridge-names.ts';
import type { Hub, Principal, SessionShortage } from '../../../port/index.ts';
import { MqttError } from '../../errors.ts';
import type { MqttOptions } from '../../options.ts';
import { REASON } from '../../reason-codes.ts';
import { loginRuleBytes } from '../../wire/limits/login-rule-limits.ts';
import { MEMORY_PER_SESSION_BYTE } from '../../wire/limits/memory-limits.ts';
import { type SessionIndex, sessionBytes } from './session-index.ts';

type SessionLimitOptions = Pick<MqttOptions, 'sessionsMax' | 'sessionBytesTotalMax'>;

/** Sessions are prepared only below this part of each limit. */
const PREPARED_FRACTION = 0.75;

export class SessionLimits {
  /** Every stored session. In a cluster, it follows the other coordinators with the delay of replication. */
  readonly stored: SessionIndex;
  readonly #hub: Hub;
  readonly #options: SessionLimitOptions;
  readonly #countCoordinated: () => number;
  /** Sessions that have been admitted and are being written. */
  readonly #pending = new FairShare(Number.POSITIVE_INFINITY);

  /** @param countCoordinated the sessions that count towards this node's `sessionsMax` */
  constructor(hub: Hub, options: SessionLimitOptions, stored: SessionIndex, countCoordinated: () => number) {
    this.stored = stored;
    this.#hub = hub;
    this.#options = options;
    this.#countCoordinated = countCoordinated;
  }

  /** Runs `create`, which stores a new session. @throws MqttError if the session is not admitted */
  async admit<Result>(
    principal: Principal,
    clientId: string,
    create: () => Result | Promise<Result>,
  ): Promise<Result> {
    const owner = ownerOf(this.#hub.access, principal);
    const limit = isLocalBridge(principal) ? undefined : this.#exceededLimit(principal, owner, clientId);
    if (limit !== undefined) throw limitError(limit);
    this.#pending.take(owner);
    try {
      return await create();
    } finally {
      this.#pending.release(owner);
    }
  }

  /**
   * Like {@link admit}, for a device that has yet to connect. Such sessions leave room for the clients that do.
   */
  async admitPrepared(owner: Principal, create: () => Promise<void>): Promise<void> {
    const { sessionsMax, sessionBytesTotalMax } = this.#options;
    if (
      sessionsMax > 0 &&
      this.#countCoordinated() + this.#pending.total + 1 > sessionsMax * PREPARED_FRACTION
    )
      throw limitError('mqtt.sessions_max');
    if (this.stored.bytes.total > sessionBytesTotalMax * PREPARED_FRACTION)
      throw limitError('memory for sessions');
    return this.admit(owner, owner.name, create);
  }

  /**
   * Predicts {@link admitPrepared} for one more session of `bytes`, once the `expected` ones are stored. In a cluster,
   * it assumes that the nodes coordinate equal numbers of sessions.
   */
  shortageAfter(
    expected: { readonly count: number; readonly bytes: number },
    bytes: number,
  ): SessionShortage | undefined {
    const { sessionsMax, sessionBytesTotalMax } = this.#options;
    const usedBytes = this.stored.bytes.total + expected.bytes;
    if (usedBytes + bytes > sessionBytesTotalMax * PREPARED_FRACTION) {
      const factor = MEMORY_PER_SESSION_BYTE / PREPARED_FRACTION;
      return { setting: 'server.memory_limit', used: usedBytes * factor, needed: bytes * factor };
    }
    const share = PREPARED_FRACTION * Math.max(1, this.#hub.cluster.nodes().length);
    const count = this.stored.sessions.total + expected.count;
    if (sessionsMax === 0 || count + 1 <= sessionsMax * share) return undefined;
    return { setting: 'mqtt.sessions_max', used: count / share, needed: 1 / share };
  }

  /** A login replaces the rules that a stored session keeps. @throws MqttError if the new ones do not fit */
  checkRuleGrowth(principal: Principal, clientId: string): void {
    if (!this.stored.has(clientId)) return;
    const growth = loginRuleBytes(principal) - loginRuleBytes(this.stored.get(clientId)?.owner);
    if (!this.hasMemoryFor(ownerOf(this.#hub.access, principal), growth))
      throw limitError('memory for sessions');
  }

  hasMemoryFor(owner: Owner, bytes: number): boolean {
    const held = owner === undefined ? undefined : this.stored.bytes.heldBy(owner);
    return (
      shareRefusal(this.#options.sessionBytesTotalMax, this.stored.bytes.total, held, bytes) === undefined
    );
  }

  #exceededLimit(principal: Principal, owner: Owner, clientId: string): string | undefined {
    const held = this.stored.sessions.heldBy(owner) + this.#pending.heldBy(owner);
    if (held >= this.#hub.quotas.cap(principal, 'sessions_max')) return "the user's sessions_max";
    const { sessionsMax } = this.#options;
    const total = this.#countCoordinated() + this.#pending.total;
    if (sessionsMax > 0 && shareRefusal(sessionsMax, total, owner === undefined ? undefined : held, 1))
      return 'mqtt.sessions_max';
    const bytes = (this.#pending.heldBy(owner) + 1) * (sessionBytes(clientId, 0) + loginRuleBytes(principal));
    return this.hasMemoryFor(owner, bytes) ? undefined : 'memory for sessions';
  }
}

function limitError(limit: string): MqttError {
  return new MqttError('sessions', REASON.QUOTA_EXCEEDED, `Persistent session limit reached: ${limit}`);
}
