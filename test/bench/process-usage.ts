// Reads the CPU time and memory of a process from /proc. Returns zero if /proc is unavailable.
import { existsSync, readdirSync, readFileSync } from 'node:fs';

/** User plus system time, with 10 ms resolution. */
export const processCpuSeconds = (pid: number): number => cpuSeconds(read(pid, 'stat'));

export const mainThreadCpuSeconds = (pid: number): number => cpuSeconds(read(pid, `task/${pid}/stat`));

/** The time of the running worker threads, such as I/O threads. V8's and libuv's threads have other names. */
export function workerCpuSeconds(pid: number): number {
  const threads = existsSync(`/proc/${pid}`) ? readdirSync(`/proc/${pid}/task`) : [];
  const stats = threads.map((thread) => read(pid, `task/${thread}/stat`));
  return stats.reduce((sum, stat) => sum + (stat.includes('(WorkerThread)') ? cpuSeconds(stat) : 0), 0);
}

/** The time of the children that have exited. */
export const childrenCpuSeconds = (pid: number): number => cpuSeconds(read(pid, 'stat'), 13);

function cpuSeconds(stat: string, userField = 11): number {
  // The command name in parentheses may contain any character, so count fields from its end.
  const fields = stat.split(') ').at(-1)?.split(' ') ?? [];
  return (Number(fields[userField] ?? 0) + Number(fields[userField + 1] ?? 0)) / 100;
}

export const residentMiB = (pid: number): number => statusMiB(pid, 'VmRSS');

export const peakResidentMiB = (pid: number): number => statusMiB(pid, 'VmHWM');

/** The bytes of all read and write calls, on files and sockets. */
export function transferredBytes(pid: number): { readonly read: number; readonly written: number } {
  const [, rchar = 0, wchar = 0] = /^rchar: (\d+)\nwchar: (\d+)/.exec(read(pid, 'io')) ?? [];
  return { read: Number(rchar), written: Number(wchar) };
}

function statusMiB(pid: number, name: string): number {
  const kib = new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(read(pid, 'status'))?.[1];
  return Number(kib ?? 0) / 1_024;
}

function read(pid: number, name: string): string {
  const path = `/proc/${pid}/${name}`;
  return existsSync(path) ? readFileSync(path, 'utf8') : '';
}
