// Renews an etcd lease until it is revoked or lost, or the store closes.
import type { Lease } from './cluster-store.ts';
import { EtcdError } from './etcd.ts';
import type { EtcdSession } from './session.ts';

const KEEPALIVES_PER_TTL = 6;
/** Leaves a margin for clocks that run at different rates. */
const HELD_FRACTION = 0.9;

export async function grantLease(
  session: EtcdSession,
  ttlMs: number,
  onLost: () => void,
): Promise<Lease | EtcdError> {
  const heldFromNow = () => session.clock.monotonic() + HELD_FRACTION * ttlMs;
  const heldUntilMs = heldFromNow();
  const id = await session.call((etcd) => etcd.grantLease(Math.ceil(ttlMs / 1000)));
  if (id instanceof EtcdError) return id;

  let hasEnded = false;
  const end = () => {
    hasEnded = true;
    lease.heldUntilMs = Number.NEGATIVE_INFINITY;
  };
  const lease = {
    id,
    heldUntilMs,
    async revoke() {
      end();
      await session.call((etcd) => etcd.revokeLease(id));
    },
  };
  const renew = async () => {
    // Measured before sending, because the response can be delayed beyond the lease's end.
    const renewedUntilMs = heldFromNow();
    const result = await session.call((etcd) => etcd.keepAlive(id));
    if (hasEnded) return;
    if (!(result instanceof EtcdError)) lease.heldUntilMs = Math.max(lease.heldUntilMs, renewedUntilMs);
    else if (result.code === 'lease-not-found') {
      end();
      onLost();
    }
  };
  const keepAlive = async () => {
    // Not awaited, so that a lost request does not delay the next one.
    while ((await session.sleep(ttlMs / KEEPALIVES_PER_TTL)) && !hasEnded) void renew();
  };
  void keepAlive();
  return lease;
}
