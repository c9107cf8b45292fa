// Adapts node:test, including `plan`, so that the abstract suites of the aedes packages run under vitest.
import assert from 'node:assert';
import { it } from 'vitest';

export interface NodeTestContext {
  readonly assert: typeof assert;
  plan(count: number): void;
  diagnostic(message: string): void;
  fail(message?: string): void;
}

/** Some tests perform a thousand sequential writes. */
const TIMEOUT_MS = 120_000;

export type NodeTest = (title: string, body: (context: NodeTestContext) => Promise<void>) => void;

export const nodeTest: NodeTest = (title, body) => {
  it(title, { timeout: TIMEOUT_MS }, async () => {
    let planned: number | undefined;
    let assertions = 0;
    const counting = new Proxy(assert, {
      get: (target, name) => {
        const value: unknown = Reflect.get(target, name);
        if (typeof value !== 'function') return value;
        return (...values: unknown[]) => {
          assertions++;
          return value.apply(target, values);
        };
      },
    });
    await body({
      assert: counting,
      plan: (count) => {
        planned = count;
      },
      diagnostic: () => undefined,
      fail: (message) => assert.fail(message),
    });
    if (planned !== undefined) assert.equal(assertions, planned, 'assertion count differs from the plan');
  });
};
