import { expect, it } from 'vitest';
import { packModel, unpackModel } from '../../../../../src/features/schemas/formats/model.ts';
import { countingClock } from '../../../../helpers/work-clock.ts';
import { useWorkClock } from '../../../../helpers/work-turns.ts';

const transfer = (model: object) => unpackModel(structuredClone(packModel(model)));

it('keeps every kind of member, and shared and cyclic ones', async () => {
  const shared = { names: new Set(['é', '']), none: undefined };
  const model = { list: [1.5, null, true, shared], map: new Map<unknown, unknown>([[1n, shared]]) };
  model.map.set('root', model);
  const copy = (await transfer(model)) as typeof model;
  expect(copy).toStrictEqual(model);
  expect([copy.map.get(1n) === copy.list[3], copy.map.get('root') === copy]).toEqual([true, true]);
});

it('moves a chain that is deeper than the stack, and lets other work run meanwhile', async () => {
  type Link = { next: Link } | undefined;
  let chain: Link;
  for (let count = 0; count < 50_000; count++) chain = { next: chain };
  useWorkClock(countingClock(1));
  let hasRun = false;
  setImmediate(() => {
    hasRun = true;
  });
  let length = 0;
  for (let link = (await transfer(chain!)) as Link; link !== undefined; link = link.next) length++;
  expect([length, hasRun]).toEqual([50_000, true]);
});
