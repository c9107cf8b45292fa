// Classifies a change to a listener's security settings.
import type { ListenerSecurity } from '../port/index.ts';

/** Whether a connection admitted under `before` might be rejected, or get another identity, under `after`. */
export function invalidatesConnections(before: ListenerSecurity, after: ListenerSecurity): boolean {
  return (
    (admitsAnonymous(before) && !admitsAnonymous(after)) ||
    (before.auth ?? []).some((mechanism) => !after.auth?.includes(mechanism)) ||
    (before.tls === undefined && after.tls !== undefined) ||
    (before.tls?.clientAuth !== 'require' && after.tls?.clientAuth === 'require') ||
    (before.tls?.minVersion !== 'TLSv1.3' && after.tls?.minVersion === 'TLSv1.3') ||
    (after.tls?.ciphers !== undefined && before.tls?.ciphers !== after.tls.ciphers) ||
    before.tls?.clientName !== after.tls?.clientName
  );
}

function admitsAnonymous({ auth, anonymous }: ListenerSecurity): boolean {
  return auth === undefined || anonymous === true;
}
