// Statistics and number formatting.

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((left, right) => left - right);
  const middle = sorted.length >> 1;
  const upper = sorted[middle] ?? 0;
  return sorted.length % 2 === 1 ? upper : (upper + (sorted[middle - 1] ?? 0)) / 2;
}

/** @param sorted ascending */
export function percentile(sorted: ArrayLike<number>, quantile: number): number {
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * quantile))] ?? Number.NaN;
}

export interface Interval {
  readonly estimate: number;
  readonly low: number;
  readonly high: number;
}

/** The 97.5th percentile of Student's t distribution for 1 to 4 degrees of freedom. */
const SMALL_SAMPLE_T = [12.71, 4.3, 3.18, 2.78];

/** The geometric mean of at least two independent ratios, with its 95% confidence interval. */
export function ratioInterval(ratios: readonly number[]): Interval {
  const logs = ratios.map(Math.log);
  const degrees = logs.length - 1;
  const mean = logs.reduce((sum, log) => sum + log, 0) / logs.length;
  const variance = logs.reduce((sum, log) => sum + (log - mean) ** 2, 0) / degrees;
  // The series is within 0.01 of the exact value from 5 degrees of freedom.
  const t = SMALL_SAMPLE_T[degrees - 1] ?? 1.96 + 2.37 / degrees + 3.3 / degrees ** 2;
  const margin = t * Math.sqrt(variance / logs.length);
  return { estimate: Math.exp(mean), low: Math.exp(mean - margin), high: Math.exp(mean + margin) };
}

export function formatInterval({ estimate, low, high }: Interval, digits: number): string {
  return `${estimate.toFixed(digits)} (${low.toFixed(digits)} – ${high.toFixed(digits)})`;
}

export function rounded(value: number): number {
  return Math.round(value * 100) / 100;
}

/** Formats with thousands separators and up to two decimals. */
export function formatNumber(value: number): string {
  return value.toLocaleString('en', { maximumFractionDigits: value < 10 ? 2 : value < 100 ? 1 : 0 });
}
