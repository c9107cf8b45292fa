// Matches the patterns that RE2 cannot: those with lookaround, backreferences or very large counts.
//
// V8's own engine is not used, because only a timer could stop it, and a verdict must not depend on a node's load.

import { partitionPoint } from '../../../../../storage/base/binary-search.ts';
import { type Budget, BudgetExceeded } from '../limits.ts';

const INSTRUCTION_STEPS = 4;
/** Numbers on the stack. A repeat of one character takes six for each iteration. */
const STACK_MAX = 1_000_000;
const UNSET = -1;

/** Sorted, disjoint ranges of code points, each as its first member and the one after its last. */
export type Ranges = readonly number[];

/** A group has two registers for its ends. A repeat has one for its count, and one for the start of the iteration. */
export type Instruction =
  | { readonly op: 'character'; readonly ranges: Ranges; readonly isBackward: boolean }
  | { readonly op: 'backreference'; readonly register: number; readonly isBackward: boolean }
  | { readonly op: 'start' | 'end' | 'boundary' | 'no-boundary' | 'match' }
  /** `split` continues with the next instruction, and with `target` if that fails. */
  | { readonly op: 'split' | 'jump'; target: number }
  /** The following instructions, up to their `match`, are the condition. */
  | { readonly op: 'look' | 'look-not'; target: number }
  | { readonly op: 'save' | 'reset-count'; readonly register: number }
  | { readonly op: 'clear'; readonly register: number; readonly count: number }
  /** Enters the next iteration, or leaves to `target`. */
  | {
      readonly op: 'repeat';
      readonly register: number;
      readonly min: number;
      readonly max: number;
      readonly isGreedy: boolean;
      target: number;
    }
  /** Ends an iteration, and returns to the `repeat` at `target`. */
  | { readonly op: 'iterated'; readonly register: number; readonly min: number; readonly target: number };

export interface Program {
  readonly instructions: readonly Instruction[];
  readonly registers: number;
}

/** Whether the program matches anywhere in the text. @throws BudgetExceeded */
export function search({ instructions, registers }: Program, text: string, budget: Budget): boolean {
  budget.spend(registers);
  const unset = new Array<number>(registers).fill(UNSET);
  const lastStart = instructions[0]?.op === 'start' ? 0 : text.length;
  // A failed run restores the registers.
  for (let at = 0; at <= lastStart; at += widthOf(text.codePointAt(at) ?? 0))
    if (run(instructions, text, budget, unset, 0, at)) return true;
  return false;
}

function run(
  instructions: Program['instructions'],
  text: string,
  budget: Budget,
  registers: number[],
  entry: number,
  startAt: number,
): boolean {
  /** Pairs: an instruction and a position to resume at, or the complement of a register and its earlier value. */
  const stack: number[] = [];
  const set = (register: number, value: number): true => {
    stack.push(~register, registers[register]!);
    registers[register] = value;
    return true;
  };
  let next = entry;
  let at = startAt;

  const step = (instruction: Instruction): boolean => {
    switch (instruction.op) {
      case 'character': {
        const code = instruction.isBackward ? codePointBefore(text, at) : text.codePointAt(at);
        if (code === undefined) return false;
        at += instruction.isBackward ? -widthOf(code) : widthOf(code);
        return contains(instruction.ranges, code);
      }
      case 'backreference': {
        const [start, end] = [registers[instruction.register]!, registers[instruction.register + 1]!];
        const captured = start === UNSET || end === UNSET ? '' : text.slice(start, end);
        budget.spend(captured.length >> 2);
        at += instruction.isBackward ? -captured.length : captured.length;
        return at >= 0 && text.startsWith(captured, instruction.isBackward ? at : at - captured.length);
      }
      case 'start':
        return at === 0;
      case 'end':
        return at === text.length;
      case 'boundary':
      case 'no-boundary':
        return (isWordAt(text, at - 1) !== isWordAt(text, at)) === (instruction.op === 'boundary');
      case 'split':
        stack.push(instruction.target, at);
        return true;
      case 'jump':
        next = instruction.target;
        return true;
      case 'look':
      case 'look-not': {
        budget.spend(4 * INSTRUCTION_STEPS + registers.length);
        const inner = registers.slice();
        if (run(instructions, text, budget, inner, next, at) !== (instruction.op === 'look')) return false;
        for (const [register, value] of inner.entries())
          if (value !== registers[register]) set(register, value);
        next = instruction.target;
        return true;
      }
      case 'save':
        return set(instruction.register, at);
      case 'clear':
        budget.spend(instruction.count);
        for (let index = 0; index < instruction.count; index++) set(instruction.register + index, UNSET);
        return true;
      case 'reset-count':
        return set(instruction.register, 0);
      case 'repeat': {
        const { register, min, max, isGreedy, target } = instruction;
        const count = registers[register]!;
        if (count < min) return true;
        if (count < max) stack.push(isGreedy ? target : next, at);
        if (count >= max || !isGreedy) next = target;
        return true;
      }
      case 'iterated': {
        const { register, min, target } = instruction;
        const count = registers[register]!;
        next = target;
        // An optional iteration must consume something (ECMA-262, RepeatMatcher).
        return (count < min || at !== registers[register + 1]) && set(register, count + 1);
      }
      case 'match':
        return true;
    }
  };

  for (;;) {
    budget.spend(INSTRUCTION_STEPS);
    if (stack.length > STACK_MAX) throw new BudgetExceeded();
    const instruction = instructions[next++]!;
    if (instruction.op === 'match') return true;
    if (step(instruction)) continue;
    for (next = UNSET; next < 0;) {
      if (stack.length === 0) return false;
      at = stack.pop()!;
      next = stack.pop()!;
      if (next < 0) registers[~next] = at;
    }
  }
}

const widthOf = (code: number): number => (code > 0xffff ? 2 : 1);

const isWordAt = (text: string, at: number): boolean => /\w/.test(text.charAt(at));

function codePointBefore(text: string, at: number): number | undefined {
  const pair = text.codePointAt(at - 2) ?? 0;
  return pair > 0xffff ? pair : text.codePointAt(at - 1);
}

function contains(ranges: Ranges, code: number): boolean {
  return partitionPoint(ranges.length, (index) => ranges[index]! <= code) % 2 === 1;
}
