// Draws buckets as text. Each column spans the minimum to the maximum of its buckets, so a single spike stays visible.

export interface ChartPoint {
  readonly timeMs: number;
  readonly min: number;
  readonly max: number;
}

export interface ChartArea {
  readonly fromMs: number;
  readonly toMs: number;
  readonly stepMs: number;
  readonly columns: number;
  formatTime(timeMs: number): string;
}

const ROWS = 10;
const WIDTH_MIN = 10;
/** By whether the lower (1) and the upper (2) half of a character are filled. */
const HALVES = [' ', '▄', '▀', '█'];

export function formatReading(value: number): string {
  return String(Number.isInteger(value) ? value : Number(value.toPrecision(6)));
}

/** @param points at least one */
export function chart(
  points: readonly ChartPoint[],
  { fromMs, toMs, stepMs, columns, formatTime }: ChartArea,
): string {
  const low = points.reduce((value, { min }) => Math.min(value, min), Number.POSITIVE_INFINITY);
  const high = points.reduce((value, { max }) => Math.max(value, max), Number.NEGATIVE_INFINITY);
  const labels = new Map([[0, formatReading(low)]]);
  if (high > low) labels.set(ROWS - 1, formatReading(high));
  const margin = Math.max(...[...labels.values()].map(({ length }) => length));
  const width = Math.max(WIDTH_MIN, columns - margin - 2);
  // Halving first keeps the difference of extreme values finite.
  const levelOf = (value: number): number =>
    Math.round(((value / 2 - low / 2) / (high / 2 - low / 2) || 0) * (2 * ROWS - 1));
  const columnOf = (timeMs: number): number =>
    Math.min(width, Math.max(0, ((timeMs - fromMs) / (toMs - fromMs)) * width));
  const cells = Array.from({ length: ROWS }, () => new Uint8Array(width));
  for (const { timeMs, min, max } of points) {
    const first = Math.min(width - 1, Math.floor(columnOf(timeMs)));
    const end = Math.max(first + 1, Math.floor(columnOf(timeMs + stepMs)));
    for (let level = levelOf(min); level <= levelOf(max); level++)
      for (let column = first; column < end; column++) cells[level >> 1]![column]! |= 1 << (level & 1);
  }
  const rows = cells.map((row, index) => {
    const line = Array.from(row, (halves) => HALVES[halves]).join('');
    return `${(labels.get(index) ?? '').padStart(margin)} ${labels.has(index) ? '┤' : '│'}${line}`.trimEnd();
  });
  const indent = ' '.repeat(margin + 1);
  const [start, end] = [formatTime(fromMs), formatTime(toMs)];
  const times = `${indent} ${start} ${end.padStart(width - start.length - 1)}`;
  return `${[...rows.reverse(), `${indent}└${'─'.repeat(width)}`, times].join('\n')}\n`;
}
