import { readFileSync } from 'node:fs';

/** Reads the kernel's timer of the hub's socket; see proc_net_tcp.rst in its documentation. Returns 0 if there is none. */
export function minutesUntilProbe(hubPort: number, clientPort: number): number {
  const hex = (port: number) => port.toString(16).toUpperCase().padStart(4, '0');
  const pattern = new RegExp(`:${hex(hubPort)} \\w+:${hex(clientPort)} 01 \\S+ (\\d\\d):(\\w+)`);
  const [, timer, hundredths] = pattern.exec(readFileSync('/proc/self/net/tcp', 'latin1')) ?? [];
  // Any other timer hides this one.
  if (timer !== '00' && timer !== '02') throw new Error(`the socket has the timer ${timer}`);
  return timer === '02' ? Math.ceil(Number.parseInt(hundredths!, 16) / 6000) : 0;
}
