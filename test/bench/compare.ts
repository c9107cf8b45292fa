// Compares two runs row by row. Results are noisy, so a change is flagged only if the min–max ranges do not overlap.
import { hasFigure, type Measured, type Row, type Run, say } from './report.ts';
import { METRICS } from './scenario.ts';
import { shown } from './statistics.ts';

export function printComparison(current: Run, previous: Run): void {
  say(`\nCompared with a run on ${Object.values(previous.machine).join(', ')} (! = ranges do not overlap)`);
  for (const row of current.rows) {
    const earlier = previous.rows.find(
      ({ suite, scenario }) => suite === row.suite && scenario === row.scenario,
    );
    if (earlier === undefined) {
      say(`${row.suite}: ${row.scenario}: not in the earlier run`);
      continue;
    }
    say(`${row.suite}: ${row.scenario}`);
    for (const line of comparedLines(row, earlier)) say(`  ${line}`);
  }
}

export function comparedLines(current: Row, previous: Row): string[] {
  const { hub, metric } = current;
  const hubLine = `${shown(previous.hub.value)} → ${shown(hub.value)} ${METRICS[metric]}, ${shown(hub.value / previous.hub.value)} ×`;
  const lines = [marked(hubLine, areDisjoint(hub, previous.hub))];
  for (const [name, peer] of Object.entries(current.peers)) {
    const earlier = previous.peers[name];
    if (earlier === undefined || !hasFigure(peer, metric) || !hasFigure(earlier, metric)) continue;
    const [ratio, previousRatio] = [hub.value / peer.value, previous.hub.value / earlier.value];
    const text = `hub / ${name}: ${shown(previousRatio)} → ${shown(ratio)}, ${shown(ratio / previousRatio)} ×`;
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

const areDisjoint = (one: Spread, other: Spread): boolean =>
  one.lowest > other.highest || one.highest < other.lowest;

const marked = (text: string, isSignificant: boolean): string => (isSignificant ? `! ${text}` : `  ${text}`);
