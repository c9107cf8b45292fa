// Principals that are not the result of a login.
import type { Principal } from './port/index.ts';

/** The user name of unauthenticated clients; `User:ANONYMOUS` in Kafka's notation. */
export const ANONYMOUS = 'ANONYMOUS';

export function anonymousPrincipal(listener: string, remoteAddress: string): Principal {
  return { name: ANONYMOUS, listener, remoteAddress };
}

/** The principal of calls from the embedding process, which no rule restricts. */
export function inProcessPrincipal(listener: string): Principal {
  return { name: ANONYMOUS, listener, remoteAddress: '', inProcess: true };
}
