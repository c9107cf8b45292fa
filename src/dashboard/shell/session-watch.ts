// Polls the session, which detects an outage, a hub that does not answer, a restart, an expiry and a changed role.
import { useEffect, useState } from 'preact/hooks';
import { loadSession, noteSilence } from '../api/client.ts';

const POLL_MS = 2000;
const SILENCE_MS = 5000;
/** A connection that a network has dropped would otherwise be waited for indefinitely. */
const TIMEOUT_MS = 20_000;

/** Returns the error of the last poll. */
export function useSessionWatch(): Error | undefined {
  const [error, setError] = useState<Error>();
  useEffect(() => {
    let isPending = false;
    async function poll() {
      if (isPending) return;
      isPending = true;
      const silence = setInterval(() => noteSilence(SILENCE_MS), SILENCE_MS);
      await loadSession(AbortSignal.timeout(TIMEOUT_MS)).catch(setError);
      clearInterval(silence);
      isPending = false;
    }
    void poll();
    const timer = setInterval(() => document.hidden || poll(), POLL_MS);
    return () => clearInterval(timer);
  }, []);
  return error;
}
