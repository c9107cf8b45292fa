// Starts `polylog start --demo` on ephemeral ports. Requires an up-to-date dist/.
import type { Child } from './child.ts';
import { OWN_PROGRAM } from './hub-process.ts';

/** Node's arguments. */
export const DEMO_ARGUMENTS = [
  OWN_PROGRAM,
  'start',
  '--demo',
  ...['kafka', 'mqtt', 'mqtt-ws', 'admin'].flatMap((name) => ['--set', `listener.${name}.bind=127.0.0.1:0`]),
];

/** Waits for the banner, and returns the dashboard's URL, which ends in a slash. */
export async function demoUrl(child: Child): Promise<string> {
  const [, url] = await child.waitFor(/^Dashboard: (\S+)$[\s\S]*Ctrl-C/m, 60_000);
  return url;
}
