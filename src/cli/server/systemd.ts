// Sends sd_notify readiness and watchdog messages. Node has no Unix datagram sockets, so this runs systemd-notify,
// which requires `NotifyAccess=all` in the unit.
import { execFile } from 'node:child_process';
import type { Logger } from '../../../protocols/port/index.ts';
import type { Environment } from '../../config/interpolation.ts';

const PROGRAM = 'systemd-notify';
const TIMEOUT_MS = 10_000;

interface SystemdNotifier {
  ready(): void;
  stopping(): void;
}

/** Returns a no-op unless NOTIFY_SOCKET is set. */
export function createSystemdNotifier(environment: Environment, log: Pick<Logger, 'warn'>): SystemdNotifier {
  if (environment['NOTIFY_SOCKET'] === undefined)
    return { ready: () => undefined, stopping: () => undefined };
  const notify = (...states: string[]): void => {
    execFile(PROGRAM, states, { timeout: TIMEOUT_MS }, (error) => {
      if (error !== null) log.warn('notify-failed', { states, reason: error.message });
    });
  };
  let timer: NodeJS.Timeout | undefined;
  return {
    ready: () => {
      notify('READY=1', 'STATUS=serving');
      const intervalMs = watchdogIntervalMs(environment);
      if (intervalMs !== undefined) timer = setInterval(notify, intervalMs, 'WATCHDOG=1').unref();
    },
    stopping: () => {
      clearInterval(timer);
      notify('STOPPING=1', 'STATUS=stopping');
    },
  };
}

/**
 * Returns a quarter of the watchdog timeout, or undefined if the watchdog is not enabled for this process. At half, one
 * lost or slow systemd-notify would get the hub killed.
 */
export function watchdogIntervalMs(environment: Environment): number | undefined {
  const microseconds = Number(environment['WATCHDOG_USEC']);
  const pid = environment['WATCHDOG_PID'];
  const isThisProcess = pid === undefined || Number(pid) === process.pid;
  return isThisProcess && microseconds > 0 ? Math.max(1, Math.floor(microseconds / 4_000)) : undefined;
}
