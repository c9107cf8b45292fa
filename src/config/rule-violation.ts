// Types shared by the cross-field validation rules.
import type { Path } from './schema-tree.ts';

export interface RuleViolation {
  readonly path: Path;
  readonly message: string;
  readonly hint?: string;
}

/** An array element with its original index, which is preserved when invalid elements are filtered out. */
export interface Indexed<T> {
  readonly index: number;
  readonly value: T;
}
