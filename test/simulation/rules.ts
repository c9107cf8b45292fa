// The safety rules, each with the source substitution that removes it and a history that then fails.
import type { HistoryOptions } from './history.ts';

export interface SafetyRule extends HistoryOptions {
  /** Each `text` must occur exactly once in its file, ignoring differences in white space. */
  readonly edits: readonly (readonly [file: string, text: string, replacement: string])[];
  /** The search for a failing history starts here. Any change to the code can move it to a later seed. */
  readonly seed?: number;
}

export const RULES: Readonly<Record<string, SafetyRule>> = {};
