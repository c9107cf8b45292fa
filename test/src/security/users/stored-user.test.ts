import { expect, test } from 'vitest';
import { parseStoredUser } from '../../../../src/security/users/stored-user.ts';

test("no user can change another's tokens through the empty list that they share", () => {
  const [pump, valve] = [0, 1].map(() => parseStoredUser({ source: 'runtime', tokens: [] }));
  expect(pump.tokens).toBe(valve.tokens);
  expect(() => pump.tokens.push({ id: 'a', label: '', hash: 'h', createdAtMs: 0 })).toThrow(TypeError);
  expect(valve.tokens).toEqual([]);
});
