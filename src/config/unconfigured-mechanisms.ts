// Disables login mechanisms that a listener lists without the settings they need.
import { type ConfigIssue, dottedKey, type RawConfig, sourceOf, valueAt } from './sources.ts';

const PASSWORD_MECHANISMS = ['plain', 'scram-sha-256', 'scram-sha-512'];

/**
 * Removes `jwt` without keys and `mtls` without a CA from each `auth` in place, and returns warnings. A listener that
 * would have no mechanism left, or could admit those clients as ANONYMOUS, is left for the cross-field rules to reject.
 */
export function disableUnconfiguredMechanisms(tree: RawConfig): ConfigIssue[] {
  const listeners = tree.values['listener'];
  if (!Array.isArray(listeners)) return [];
  const warnings: ConfigIssue[] = [];
  for (const [index, listener] of listeners.entries()) {
    const { auth, anonymous, tls } = listener ?? {};
    if (!Array.isArray(auth) || anonymous) continue;
    if (!auth.some((mechanism) => PASSWORD_MECHANISMS.includes(mechanism))) continue;
    const missing = new Map<string, string>();
    if (valueAt(tree.values, ['security', 'jwt']) === undefined) missing.set('jwt', '[security.jwt]');
    if (tls && (tls.ca ?? tls.crl ?? tls.client_auth ?? tls.client_name) === undefined)
      missing.set('mtls', 'tls.ca');
    const path = ['listener', index, 'auth'];
    for (const [mechanism, setting] of missing) {
      if (!auth.includes(mechanism)) continue;
      warnings.push({
        source: sourceOf(tree, path),
        key: dottedKey(tree.values, path),
        message: `"${mechanism}" is disabled, because ${setting} is missing`,
        hint: `add it, or remove "${mechanism}"`,
      });
    }
    listener.auth = auth.filter((mechanism) => !missing.has(mechanism));
  }
  return warnings;
}
