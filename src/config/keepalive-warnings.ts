// Warns of `tcp_keepalive` on a runtime whose probes would disconnect a sleeping modem.
import { HAS_PROBE_INTERVAL } from '../../protocols/net/tcp-keepalive.ts';
import type { RuleViolation } from './rule-violation.ts';

export function* keepaliveWarnings(
  listeners: readonly { readonly tcp_keepalive?: number | undefined }[],
  hasProbeInterval = HAS_PROBE_INTERVAL,
): Generator<RuleViolation> {
  if (hasProbeInterval) return;
  for (const [index, listener] of listeners.entries()) {
    if (listener.tcp_keepalive === undefined) continue;
    yield {
      path: ['listener', index, 'tcp_keepalive'],
      message: `Node ${process.versions.node} closes a connection 10 s after an unanswered probe, which disconnects a sleeping modem`,
      hint: 'use Node 24 from 24.19, or Node 26.4 or later',
    };
  }
}
