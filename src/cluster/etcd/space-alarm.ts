// Tracks etcd's NOSPACE alarm, during which reads and lease renewals succeed but every put is refused.
//
// Some etcd releases list alarms only to the root user. Instead, the check sends a put whose condition never holds: it
// changes nothing, but etcd refuses it during the alarm.
import { EtcdError, NO_REVISION } from './etcd.ts';
import type { EtcdSession } from './session.ts';

const CHECK_INTERVAL_MS = 5000;

export class SpaceAlarm {
  /** The last definite answer. */
  isRaised = false;
  readonly #session: EtcdSession;
  readonly #key: string;

  /** @param key any key that the client may write */
  constructor(session: EtcdSession, key: string) {
    this.#session = session;
    this.#key = key;
  }

  /** Checks periodically until the session closes. */
  async monitor(): Promise<void> {
    const [session, key] = [this.#session, this.#key];
    const probe = {
      compare: [{ key, revision: NO_REVISION }],
      put: [{ key, value: '0' }],
      delete: [],
      leaseId: undefined,
    };
    while (await session.sleep(CHECK_INTERVAL_MS)) {
      const result = await session.call((etcd) => etcd.transact(probe));
      const isRaised = result instanceof EtcdError;
      if ((isRaised && result.code !== 'no-space') || isRaised === this.isRaised) continue;
      this.isRaised = isRaised;
      if (isRaised) session.log.error('etcd-out-of-space', { reason: result.message });
      else session.log.info('etcd-space-available');
    }
  }
}
