// How a count relates to the true number. The API states it, and the dashboard and the CLI print it.

export type Bound = 'exact' | 'at-most' | 'at-least';

export const BOUND_WORDS: Readonly<Record<Bound, string>> = {
  exact: '',
  'at-most': 'up to ',
  'at-least': 'at least ',
};

/** The bound of a count that may be too high. Zero cannot be. */
export function upperBound(count: number, isEstimate = true): Extract<Bound, 'exact' | 'at-most'> {
  return isEstimate && count > 0 ? 'at-most' : 'exact';
}
