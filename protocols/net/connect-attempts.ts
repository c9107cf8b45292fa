// Node tries a name's addresses in turn, and by default abandons each but the last after 250 ms. On a slow link where the
// last address is unreachable, it would never connect. The process's default is left alone, because it may be the host's.

const ATTEMPT_MS_MAX = 5000;
/** Leaves time for the second address if the first is dead. */
const DEADLINE_SHARE = 0.6;
const ATTEMPT_MS_MIN = 250;

/** The socket options of every outgoing TCP connection. `deadlineMs` is the caller's limit for all attempts. */
export function connectAttempts(deadlineMs = Number.POSITIVE_INFINITY): {
  autoSelectFamilyAttemptTimeout: number;
} {
  const attemptMs = Math.min(ATTEMPT_MS_MAX, Math.round(deadlineMs * DEADLINE_SHARE));
  return { autoSelectFamilyAttemptTimeout: Math.max(ATTEMPT_MS_MIN, attemptMs) };
}
