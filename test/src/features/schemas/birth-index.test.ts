import { expect, it } from 'vitest';
import { BirthIndex } from '../../../../src/features/schemas/decoding/birth-index.ts';

it("gives up a device's oldest birth at a limit, and never that of another device", () => {
  const index = new BirthIndex();
  const add = (mqttTopic, offset) => index.add({ mqttTopic, partition: 0, offset, timestampMs: -offset });
  add('quiet', 0);
  for (let offset = 1; offset <= 1000; offset++) add('busy', offset);
  expect([index.surplusOf('busy', false), index.surplusOf('busy', true).offset]).toEqual([undefined, 1]);
  add('busy', 1001);
  expect(index.surplusOf('busy', false).offset).toBe(1);
});
