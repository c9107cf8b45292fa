// Makes a failing script shorter and more ordinary.
import { isPlayable, type Script, type Step } from './script.ts';

const ATTEMPTS_MAX = 150;

/** Keeps each simplification after which the script still fails. */
export async function shrink(failing: Script, fails: (script: Script) => Promise<boolean>): Promise<Script> {
  const tried = new Set([JSON.stringify(failing)]);
  let script = failing;
  for (let before: Script | undefined; before !== script;) {
    before = script;
    // After a success, the same position has the next candidate.
    for (let position = 0; tried.size <= ATTEMPTS_MAX; position++) {
      const candidate = simplifications(script)[position];
      if (candidate === undefined) break;
      const key = JSON.stringify(candidate);
      if (tried.has(key)) continue;
      tried.add(key);
      if (!(await fails(candidate))) continue;
      script = candidate;
      position--;
    }
  }
  return script;
}

/** The largest come first. */
function simplifications(script: Script): Script[] {
  const { steps } = script;
  const spliced = (index: number, count: number, ...added: Step[]) => ({
    ...script,
    steps: steps.toSpliced(index, count, ...added),
  });
  const ends = steps.flatMap(({ action }, index) => (action === 'sleep' ? [index + 1] : []));
  const wakeUpLength = (index: number) => ends.find((end) => end > index) - index;
  return [
    ...ends.map((end, index) => spliced(ends[index - 1] ?? 0, end - (ends[index - 1] ?? 0))),
    ...steps.map(({ action }, index) => spliced(index, action === 'wake' ? wakeUpLength(index) : 1)),
    ...steps.flatMap((step, index) => simplerSteps(step).map((simpler) => spliced(index, 1, simpler))),
    ...[{ version: 4 as const }, { isHasty: false }, { asksForReceipts: false }].map((trait) => ({
      ...script,
      ...trait,
    })),
  ].filter(isPlayable);
}

function simplerSteps(step: Step): Step[] {
  if (step.action === 'sleep') return [];
  if (step.action === 'wake') return [{ ...step, start: 'clean' }];
  if (step.action === 'publish') {
    const counts = [1, 2, Math.ceil(step.count / 2)].filter((count) => count < step.count);
    return [...counts.map((count) => ({ ...step, count })), { ...step, kind: 'plain' }, { ...step, qos: 1 }];
  }
  const all = step.subscriptions;
  const lists = all.flatMap((each, index) => [all.toSpliced(index, 1), all.with(index, { ...each, qos: 1 })]);
  return lists.filter(({ length }) => length > 0).map((subscriptions) => ({ ...step, subscriptions }));
}
