// Prometheus's one-to-one vector matching, for arithmetic and comparisons between two sets of series.
import { ExecutionError } from './errors.ts';
import { type Computation, type Labels, type OutputSeries, withoutName } from './output-series.ts';
import type { Expression } from './promql.ts';
import type { Values } from './windows.ts';

type Binary = Extract<Expression, { kind: 'binary' }>;

/** The series of both sides whose matching labels are equal. Together they give one series. */
export interface MatchGroup {
  readonly left: OutputSeries[];
  readonly right: OutputSeries[];
}

export function matchKey({ matching }: Binary, { labels }: OutputSeries): string {
  return JSON.stringify(matchingLabels(matching, matching.isOn ? labels : withoutName(labels)));
}

/** Its computation throws ExecutionError if a step has several matches. */
export function combine(node: Binary, group: MatchGroup): OutputSeries {
  const labels = matchingLabels(node.matching, group.left[0]!.labels);
  return { labels: node.keepsName ? labels : withoutName(labels), compute: () => computeGroup(node, group) };
}

function matchingLabels({ isOn, labels: names }: Binary['matching'], labels: Labels): Labels {
  return Object.fromEntries(Object.entries(labels).filter(([name]) => names.includes(name) === isOn));
}

/** Series are matched per step, so the members of a side may follow each other in time. */
function* computeGroup({ apply }: Binary, { left, right }: MatchGroup): Computation {
  const operands = yield* merge(right, 'right', (value) => value);
  return yield* merge(left, 'left', (value, step) => {
    const operand = operands[step];
    return operand === undefined ? undefined : apply(value, operand);
  });
}

function* merge(
  members: readonly OutputSeries[],
  side: keyof MatchGroup,
  convert: (value: number, step: number) => number | undefined,
): Computation {
  let merged: Values | undefined;
  for (const member of members) {
    const values = yield* member.compute();
    merged = values.map((value, step) => {
      const result = value === undefined ? undefined : convert(value, step);
      if (result === undefined || merged?.[step] === undefined) return result ?? merged?.[step];
      throw new ExecutionError(
        'execution',
        `several series on the ${side} side have the same matching labels, such as ${JSON.stringify(member.labels)}; select one field on each side, match on more labels, or aggregate that side`,
      );
    });
  }
  return merged!;
}
