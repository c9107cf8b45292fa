// A scale curve measures the cost of a unit of work as one dimension, such as the partition count, grows.

export interface Sample {
  /** CPU time of all hub threads, excluding the client. */
  readonly cpuMicroseconds: number;
  readonly wallMicroseconds: number;
  /** Number of records, commits or starts in the sample. */
  readonly units: number;
}

/** A running hub populated for one point of a curve. */
export interface Fixture {
  close(): Promise<void>;
}

export interface Figure<W extends Fixture = Fixture> {
  readonly name: string;
  /** The unit of work, such as "record". */
  readonly unit: string;
  /** `flat`, or the reason why the cost is expected to grow. */
  readonly expectation: string;
  /** Skips warm-up. Used for start-up measurements. */
  readonly isCold?: boolean;
  // Method syntax is bivariant, which lets figures with different fixture types share a list.
  measure(fixture: W): Promise<Sample>;
}

export interface Curve<W extends Fixture = Fixture> {
  /** Also the file name of the plot. */
  readonly name: string;
  readonly title: string;
  /** The dimension that grows. */
  readonly axis: { readonly label: string; readonly format: (value: number) => string };
  /** The first point is the baseline. */
  readonly points: readonly number[];
  /** Measured in order. */
  readonly figures: readonly Figure<W>[];
  /** Adds a second plot with the cost in another unit. */
  readonly alsoPer?: { readonly unit: string; readonly perUnit: (point: number) => number };
  open(point: number, directory: string): Promise<W>;
}

export function count(value: number): string {
  return value.toLocaleString('en');
}

/** Formats a size in decimal units. */
export function byteSize(value: number): string {
  const units = ['B', 'kB', 'MB', 'GB'];
  const index = Math.min(units.length - 1, Math.floor(Math.log10(value) / 3 + 1e-9));
  return `${Number((value / 1000 ** index).toPrecision(3))} ${units[index]}`;
}
