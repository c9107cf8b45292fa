// Intersects a subscription's filter with the `mqtt` rules that allow reading.

import { covers, filterOf, intersection, intersects } from '../../../protocols/mapping/pattern.ts';
import { filterPattern } from '../../../protocols/mapping/reach.ts';
import type { ReadableParts } from '../../../protocols/port/index.ts';
import { hasDeviceLevel } from '../../config/definitions/access-rule.ts';
import type { Query, RuleSet } from './rule-set.ts';

/** With more parts, the filter stays whole. */
const PARTS_MAX = 32;

/** See `Access.readableParts`. @param isTopicAllowed whether a role or a `topic` rule makes `mqtt` allow rules needless */
export function findReadableParts(
  rules: RuleSet,
  query: Query,
  filter: string,
  isTopicAllowed: boolean,
): ReadableParts | undefined {
  const pattern = filterPattern(filter);
  const hasDenials = (part: string) =>
    rules.byFilter(query, 'deny', part, (name) => intersects(filterPattern(name), filterPattern(part))) !==
    undefined;
  if (
    isTopicAllowed ||
    rules.byFilter(
      query,
      'allow',
      filter,
      (name, rule) => !hasDeviceLevel(rule) && covers(filterPattern(name), pattern),
    )
  )
    return hasDenials(filter) ? { filters: [filter], isExact: false } : undefined;
  const parts = new Set<string>();
  let isExact = true;
  let isByDevice = false;
  rules.byFilter(query, 'allow', filter, (name, rule) => {
    const part = intersection(filterPattern(name), pattern);
    if (part === undefined) return false;
    // The search checks a rule's address only after this condition.
    isExact &&= rule.from === undefined;
    isByDevice ||= hasDeviceLevel(rule);
    return parts.add(filterOf(part)).size > PARTS_MAX;
  });
  if (parts.size > PARTS_MAX) return { filters: [filter], isExact: false };
  const filters = [...parts];
  isExact &&= !filters.some(hasDenials);
  return isExact && isByDevice ? { filters, isExact: false, isByDevice: true } : { filters, isExact };
}
