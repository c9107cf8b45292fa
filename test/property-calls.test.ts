// fast-check runs every property asynchronously, so one that is not awaited cannot fail its test.
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';

const NOT_AWAITED = /(?<!\bawait )\bfc\s*\.(assert|sample|statistics)\(|^import \{.*\} from 'fast-check'/m;

it('awaits every run of a property', () => {
  const files = globSync('**/*.ts', { cwd: import.meta.dirname }).map((file) =>
    join(import.meta.dirname, file),
  );
  expect(files.length).toBeGreaterThan(1000);
  expect(files.filter((file) => NOT_AWAITED.test(readFileSync(file, 'utf8')))).toEqual([]);
});
