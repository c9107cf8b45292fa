// Sets V8's options in the running process. V8 prints an error for an option that it lacks.
import { spawnSync } from 'node:child_process';
import { setFlagsFromString } from 'node:v8';

/** This version has every option that the hub sets. Asking another one for its list takes about 40 ms. */
const TESTED_VERSION = '14.6.';
const LIST_TIMEOUT_MS = 10_000;

let listedOptions: string | undefined;

/** Does nothing if this version of V8 lacks the option. */
export function setV8Option(option: `--${string}`): void {
  if (process.versions.v8.startsWith(TESTED_VERSION) || isListed(option)) setFlagsFromString(option);
}

function isListed(option: string): boolean {
  listedOptions ??=
    spawnSync(process.execPath, ['--v8-options'], { encoding: 'utf8', timeout: LIST_TIMEOUT_MS }).stdout ??
    '';
  return listedOptions.includes(`\n  ${option.replace(/^--no-/, '--').replace(/=.*/, '')} `);
}
