// A series of a query's result, whose values are computed on demand.
import type { Values } from './windows.ts';

/** In alphabetical order, so that equal labels have equal JSON. */
export type Labels = Readonly<Record<string, string>>;
/** Yields wherever the response may pause. */
export type Computation = Generator<'', Values>;

export interface OutputSeries {
  readonly labels: Labels;
  compute(): Computation;
}

export function withoutName({ __name__, ...labels }: Labels): Labels {
  return labels;
}
