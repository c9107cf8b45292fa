import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import type { Browser } from 'playwright-core';

const NAMES = ['chromium', 'chromium-browser', 'google-chrome'];

/** The browser talks only to the hub under test. */
const FLAGS = [
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
];

/**
 * Starts the headless Chromium that POLYLOG_CHROMIUM names, or the one on PATH.
 * @param hosts the loopback address that serves each `host` or `host:port`; no other name resolves
 */
export async function launchChromium(hosts: Record<string, string> = {}): Promise<Browser> {
  const directories = process.env['PATH']?.split(delimiter) ?? [];
  const executablePath =
    process.env['POLYLOG_CHROMIUM'] ??
    NAMES.flatMap((name) => directories.map((directory) => join(directory, name))).find(existsSync);
  if (executablePath === undefined)
    throw new Error('chromium is not on PATH. Install it, or set POLYLOG_CHROMIUM.');
  const { chromium } = await import('playwright-core');
  const rules = Object.entries(hosts).map(([host, address]) => `MAP ${host} ${address}, `);
  const resolver = `--host-resolver-rules=${rules.join('')}MAP * ~NOTFOUND, EXCLUDE 127.0.0.1`;
  return chromium.launch({ executablePath, args: [...FLAGS, resolver] });
}
