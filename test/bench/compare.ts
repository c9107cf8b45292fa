// Compares two runs row by row. Results are noisy, so a change is flagged only if the min–max ranges do not overlap.
import { hasMetric, type Measured, printLine, type Row, type Run } from './report.ts';
import { METRICS } from './scenario.ts';
import { formatNumber } from './statistics.ts';
import { NO_LATENCY } from './stolen-time.ts';

export function printComparison(current: Run, previous: Run): void {
  printLine(
    `\nCompared with a run on ${Object.values(previous.machine).join(', ')} (! = ranges do not overlap)`,
  );
  for (const row of current.rows) {
    const earlier = previous.rows.find(
      ({ suite, scenario }) => suite === row.suite && scenario === row.scenario,
    );
    if (earlier === undefined) {
      printLine(`${row.suite}: ${row.scenario}: not in the earlier run`);
      continue;
    }
    printLine(`${row.suite}: ${row.scenario}`);
    for (const line of comparedLines(row, earlier)) printLine(`  ${line}`);
  }
}

export function comparedLines(current: Row, previous: Row): string[] {
  const { hub, metric } = current;
  if (!hasMetric(hub, metric) || !hasMetric(previous.hub, metric)) return [marked(NO_LATENCY, false)];
  const hubLine = `${formatNumber(previous.hub.value)} → ${formatNumber(hub.value)} ${METRICS[metric]}, ${formatNumber(hub.value / previous.hub.value)} ×`;
  const lines = [marked(hubLine, areDisjoint(hub, previous.hub))];
  for (const [name, peer] of Object.entries(current.peers)) {
    const earlier = previous.peers[name];
    if (earlier === undefined || !hasMetric(peer, metric) || !hasMetric(earlier, metric)) continue;
    const [ratio, previousRatio] = [hub.value / peer.value, previous.hub.value / earlier.value];
    const text = `hub / ${name}: ${formatNumber(previousRatio)} → ${formatNumber(ratio)}, ${formatNumber(ratio / previousRatio)} ×`;
    lines.push(marked(text, areDisjoint(ratioSpread(peer), ratioSpread(earlier))));
  }
  return lines;
}

interface Spread {
  readonly lowest: number;
  readonly highest: number;
}

/** A missing range is unbounded, so it overlaps every other range. */
const ratioSpread = ({ ratioLowest, ratioHighest }: Measured): Spread => ({
  lowest: ratioLowest ?? Number.NEGATIVE_INFINITY,
  highest: ratioHighest ?? Number.POSITIVE_INFINITY,
});

const areDisjoint = (left: Spread, right: Spread): boolean =>
  left.lowest > right.highest || left.highest < right.lowest;

const marked = (text: string, isSignificant: boolean): string => (isSignificant ? `! ${text}` : `  ${text}`);
