// The rules for a session's owner, clean start, limit, will delay and expiry, on a single node and in a cluster alike.
// The functions are pure: stored records, request and time in, decision out.

import { ANONYMOUS } from '../../../access/principals.ts';
import type { Principal } from '../../../port/index.ts';
import type { MqttOptions } from '../../options.ts';
import type { ConnectPacket } from '../../wire/packets/connect.ts';
import {
  isQueue,
  isUnused,
  NEVER_EXPIRES,
  type StoredSession,
  type StoredWill,
} from '../state-records/session-records.ts';

const NEVER = Number.POSITIVE_INFINITY;

export interface ConnectFields {
  readonly clientId: string;
  readonly principal: Principal;
  readonly clean: boolean;
  readonly expirySeconds: number;
  readonly will: StoredWill | undefined;
  /** The MQTT version. */
  readonly protocol?: string | undefined;
  /** Whether `mqtt.keep_commands` applies.  */
  readonly keepsCommands?: boolean | undefined;
  /** The connection has an empty client ID, and asks for its device's queue; see server/handlers/stand-in.ts. */
  readonly isStandIn?: boolean | undefined;
  /** Set by {@link resumingQueue}. */
  readonly isQueueOnly?: boolean | undefined;
}

/** The request with which a device takes up its queue, which no clean start or Session Expiry Interval ends. */
export function resumingQueue<Request extends ConnectFields>(request: Request): Request {
  if (request.expirySeconds > 0) return { ...request, clean: false };
  // The client's own session ends with its connection, and so does the will's delay.
  const will = request.will && { ...request.will, delaySeconds: 0 };
  return { ...request, clean: false, expirySeconds: NEVER_EXPIRES, will, isQueueOnly: true };
}

/** MQTT 3 has no expiry interval: a clean session gets 0, any other the maximum (3.1.1 section 3.1.2.4). */
export function requestedExpirySeconds({ version, clean, sessionExpirySeconds }: ConnectPacket): number {
  return version === 5 ? sessionExpirySeconds : clean ? 0 : NEVER_EXPIRES;
}

export function grantedExpirySeconds(requestedSeconds: number, options: MqttOptions): number {
  return Math.min(requestedSeconds, options.sessionExpiryMaxSeconds);
}

/** While access rules are enforced, only a session's user may resume, take over or discard it. */
export function isOwnedBy(
  owner: Pick<Principal, 'name' | 'inProcess' | 'loginRules'>,
  principal: Principal,
): boolean {
  if (isUnverified(principal) && !isUnverified(owner)) return false;
  return owner.name === principal.name && owner.inProcess !== true;
}

/** A client without a user name is ANONYMOUS even if the login service has verified it. */
function isUnverified({ name, loginRules }: Pick<Principal, 'name' | 'loginRules'>): boolean {
  return name === ANONYMOUS && loginRules === undefined;
}

/** @param hasSession whether the client ID has a stored session that has not expired */
export function planConnect({ clean, expirySeconds }: ConnectFields, hasSession: boolean) {
  return {
    /** [MQTT-3.1.2-4] */
    discards: hasSession && clean,
    /** Otherwise the session ends with its connection, and only the will is stored. */
    storesSession: expirySeconds > 0 || (hasSession && !clean),
    /** Only an additional session is subject to the limits in session-limits.ts. */
    needsAdmission: expirySeconds > 0 && !hasSession,
  };
}

/**
 * The session record to store at CONNECT. An anonymous client does not adopt an unowned session, so that a device can
 * still resume it once it has been given credentials.
 */
export function connectedSession(
  { principal, expirySeconds, will, isQueueOnly, isStandIn }: ConnectFields,
  resumed: StoredSession | undefined,
  sessionNumber: number,
  isAccessEnforced: boolean,
): StoredSession {
  const staysUnowned = resumed !== undefined && resumed.owner === undefined && isUnverified(principal);
  const owner = isAccessEnforced && !staysUnowned ? principal : resumed?.owner;
  const { interruptedStamp } = resumed ?? {};
  const session = { sessionNumber, expirySeconds, disconnectedAtMs: -1, will, owner, interruptedStamp };
  if (resumed !== undefined && isQueue(resumed))
    return {
      ...session,
      isPrepared: true,
      wasPrepared: true,
      ...(isQueueOnly && { isQueueOnly }),
      ...(isStandIn && { hasOnlyStandIns: true }),
      ...(!isUnused(resumed) && { hasConnected: true }),
    };
  return resumed?.wasPrepared ? { ...session, wasPrepared: true } : session;
}

/** Whether a will waits after its connection has ended: for its delay or the session's end (section 3.1.3.2.2). */
export function isWillDelayed({ delaySeconds }: StoredWill, expirySeconds: number): boolean {
  return Math.min(delaySeconds, expirySeconds) > 0;
}

/** How long a will that cannot be stored may delay a request to its coordinator, and how long it is kept otherwise. */
const WILL_RETRY_MS = { request: 60_000, timer: 3_600_000 } as const;

export type WillTrigger = keyof typeof WILL_RETRY_MS;

/** An overdue will is dropped, because publishing it later would report a connected client as lost. */
export function isWillOverdue(waitedMs: number, trigger: WillTrigger): boolean {
  return waitedMs >= WILL_RETRY_MS[trigger];
}

export interface SessionTimes {
  expirySeconds: number;
  /** −1 if the client is connected, or was connected when the hub crashed. */
  disconnectedAtMs: number;
  /** −1 if no will is pending. */
  willDelaySeconds: number;
}

/** An offline session's deadlines in epoch milliseconds; Infinity if there is none. */
export interface Deadlines {
  readonly expiresAtMs: number;
  /** When to end the session, which also publishes its will [MQTT-3.1.3-9]. */
  readonly endAtMs: number;
  readonly willAtMs: number;
  /** The earlier of `endAtMs` and `willAtMs`. */
  readonly nextAtMs: number;
}

export const NO_DEADLINES: Deadlines = {
  expiresAtMs: NEVER,
  endAtMs: NEVER,
  willAtMs: NEVER,
  nextAtMs: NEVER,
};

/**
 * The session of a deleted user has expired.
 * @param willSinceMs the start of the will delay, which a doubted clock does not postpone
 */
export function deadlinesOf(
  times: SessionTimes,
  offlineSinceMs: number,
  isOwnerDeleted: boolean,
  willSinceMs = offlineSinceMs,
): Deadlines {
  const { expirySeconds, willDelaySeconds } = times;
  const expiresAtMs = isOwnerDeleted
    ? 0
    : expirySeconds >= NEVER_EXPIRES
      ? NEVER
      : offlineSinceMs + expirySeconds * 1000;
  // An interval of 0 is due even if the clock that recorded the disconnect was ahead of this one.
  const endAtMs = expirySeconds === 0 ? 0 : expiresAtMs;
  const willAtMs =
    willDelaySeconds < 0 ? NEVER : willDelaySeconds === 0 ? 0 : willSinceMs + willDelaySeconds * 1000;
  return { expiresAtMs, endAtMs, willAtMs, nextAtMs: Math.min(endAtMs, willAtMs) };
}
