// Installing on the oldest supported Node version must not print engine warnings.
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { expect, it } from 'vitest';

interface LockedPackage {
  readonly version?: string;
  readonly engines?: { readonly node?: string };
}

const read = (name: string): unknown =>
  JSON.parse(readFileSync(path.join(import.meta.dirname, '..', name), 'utf8'));
const { packages } = read('package-lock.json') as {
  readonly packages: Readonly<Record<string, LockedPackage>>;
};

/** Lowest major version in a range such as `>= 22.19.0` or `^20.9.0 || >=22`. */
function oldestMajor(range: string): number {
  return Math.min(...range.split('||').map((part) => Number(/\d+/.exec(part)?.[0] ?? 0)));
}

it('every locked package supports the minimum Node version', () => {
  const { engines } = read('package.json') as LockedPackage;
  const minimumMajor = oldestMajor(engines?.node ?? '');
  const newer = Object.entries(packages).filter(
    ([, { engines: required }]) => oldestMajor(required?.node ?? '0') > minimumMajor,
  );
  expect([minimumMajor, newer]).toEqual([20, []]);
});

/**
 * These dependencies of @platformatic/kafka declare Node 22.19 but pass the client tests on Node 20, so their `engines`
 * fields are removed from the lock file. Recheck them when upgrading.
 */
it.each([
  ['@platformatic/dynamic-buffer', '0.3.1'],
  ['@platformatic/wasm-utils', '0.2.1'],
])('%s is locked to the version tested on Node 20', (name, version) => {
  expect(packages[`node_modules/${name}`]).toMatchObject({ version });
});
