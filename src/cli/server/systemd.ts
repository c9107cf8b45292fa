// Sends sd_notify readiness and watchdog messages. Node has no Unix datagram sockets, so this runs systemd-notify,
// which requires `NotifyAccess=all` in the unit.
import { spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import type { Logger } from '../../../protocols/port/index.ts';
import type { Environment } from '../../config/interpolation.ts';

/** Ends with its input. systemd sends SIGTERM to every process of the unit, before the hub's last message. */
const RELAY_SCRIPT = 'trap "" TERM HUP INT; while read -r states; do systemd-notify $states; done';

interface SystemdNotifier {
  ready(): void;
  stopping(): void;
}

/**
 * Returns a no-op unless NOTIFY_SOCKET is set. Call before opening the data directory. Starting a process blocks the event
 * loop until the child has closed its copies of the open files, and on NFS, each close can wait for the server.
 */
export function createSystemdNotifier(environment: Environment, log: Pick<Logger, 'warn'>): SystemdNotifier {
  if (environment['NOTIFY_SOCKET'] === undefined)
    return { ready: () => undefined, stopping: () => undefined };
  let relay: Socket | undefined;
  const startRelay = (): void => {
    const warn = (reason: unknown): void => log.warn('notify-failed', { reason: String(reason).trim() });
    const child = spawn('/bin/sh', ['-c', RELAY_SCRIPT], { cwd: '/', stdio: ['pipe', 'ignore', 'pipe'] });
    child.on('error', warn).unref();
    // A child that could not be started may have no pipes.
    (child.stderr as Socket | undefined)?.on('data', warn).unref();
    relay = (child.stdin as Socket | undefined)?.on('error', warn).unref();
  };
  const notify = (...states: string[]): void => {
    if (!relay?.writable) startRelay();
    relay?.write(`${states.join(' ')}\n`);
  };
  startRelay();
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
      relay?.end();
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
