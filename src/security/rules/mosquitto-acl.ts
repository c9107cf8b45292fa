// Converts a Mosquitto `acl_file` (see mosquitto.conf(5)) to access rules.

import { ANONYMOUS } from '../../../protocols/access/principals.ts';
import { intersects } from '../../../protocols/mapping/pattern.ts';
import { filterPattern } from '../../../protocols/mapping/reach.ts';
import type { AccessRule } from '../../../protocols/port/index.ts';
import { PLACEHOLDER, RULES_MAX, ruleProblem, ruleView } from '../../config/definitions/access-rule.ts';
import { FilterIndex, widestLevels } from './filter-index.ts';

export interface AclMessage {
  /** Counted from 1. */
  readonly line: number;
  readonly message: string;
}

export interface MosquittoAcl {
  /** Empty if there are errors, because a partial import could omit a deny rule. */
  readonly rules: readonly AccessRule[];
  readonly errors: readonly AclMessage[];
  /** Lines that are imported but behave differently from Mosquitto. */
  readonly warnings: readonly AclMessage[];
}

const ERRORS_MAX = 100;

const ACCESS_TYPES = new Map<string, Pick<AccessRule, 'effect' | 'operations'>>([
  ['read', { effect: 'allow', operations: ['read'] }],
  ['write', { effect: 'allow', operations: ['write'] }],
  ['readwrite', { effect: 'allow', operations: ['read', 'write'] }],
  ['deny', { effect: 'deny', operations: ['read', 'write'] }],
]);

const UNUSED_DENY_WARNING =
  'omitted, because "pattern deny" overrides only other "pattern" lines, and this one overlaps none';
const CLIENT_ID_WARNING =
  '%c matches nothing for a client ID that contains /, + or #; Mosquitto accepts /, and skips every pattern for + and #';

/**
 * `topic` lines before the first `user` line apply to anonymous clients, and `pattern` lines to all clients. Mosquitto
 * consults the patterns only if no `topic` line decides.
 */
export function parseMosquittoAcl(text: string): MosquittoAcl {
  const rules: AccessRule[] = [];
  const errors: AclMessage[] = [];
  const warnings: AclMessage[] = [];
  const patternDenyLines = new Map<AccessRule, number>();
  let user = ANONYMOUS;
  for (const [index, content] of text.split('\n').entries()) {
    if (errors.length === ERRORS_MAX) break;
    const line = index + 1;
    const [keyword, rest] = splitWord(content.trim());
    if (keyword === '' || keyword.startsWith('#')) continue;
    if (keyword === 'user') {
      user = rest;
      if (user === '') errors.push({ line, message: 'the user name is missing' });
      if (user === '*' || user === ANONYMOUS)
        errors.push({ line, message: `the user name ${user} is reserved` });
      continue;
    }
    const rule = rules.length < RULES_MAX ? parseRule(keyword, rest, user) : `more than ${RULES_MAX} rules`;
    if (typeof rule === 'string') {
      errors.push({ line, message: rule });
      continue;
    }
    rules.push(rule);
    if (rule.overridable) patternDenyLines.set(rule, line);
    if (rule.name.includes('{client_id}')) warnings.push({ line, message: CLIENT_ID_WARNING });
  }
  if (errors.length > 0) return { rules: [], errors, warnings };
  // A deny rule also closes Kafka topics, so one without effect is harmful.
  const patternAllows = new FilterIndex(
    rules
      .filter((rule) => rule.user === '*' && rule.effect === 'allow')
      .map((rule) => ruleView(rule, 'runtime')),
  );
  const isUsed = (rule: AccessRule): boolean => {
    const line = patternDenyLines.get(rule);
    if (line === undefined) return true;
    const overlaps = (allow: AccessRule) => intersects(widestPattern(allow), widestPattern(rule));
    if (patternAllows.find(widestLevels(rule.name), overlaps) !== undefined) return true;
    warnings.push({ line, message: UNUSED_DENY_WARNING });
    return false;
  };
  return { rules: rules.filter(isUsed), errors, warnings };
}

const widestPattern = ({ name }: AccessRule) => filterPattern(widestLevels(name).join('/'));

/** Returns the rule, or an error message. Messages omit the line's text, in case this is a password file. */
function parseRule(keyword: string, text: string, user: string): AccessRule | string {
  if (keyword !== 'topic' && keyword !== 'pattern') return 'a line must start with user, topic or pattern';
  const [first, rest] = splitWord(text);
  const [accessType, filter] = rest === '' ? ['readwrite', first] : [first, rest];
  const access = ACCESS_TYPES.get(accessType);
  if (access === undefined) return 'the access type must be read, write, readwrite or deny';
  if (PLACEHOLDER.test(filter)) return 'a literal {user}, {client_id} or {device} would become a placeholder';
  const isPattern = keyword === 'pattern';
  const name = isPattern ? filter.replaceAll('%u', '{user}').replaceAll('%c', '{client_id}') : filter;
  const rule: AccessRule = {
    user: isPattern ? '*' : user,
    ...access,
    kind: 'mqtt',
    name,
    prefixed: false,
    ...(isPattern && access.effect === 'deny' && { overridable: true }),
  };
  const problem = ruleProblem(rule);
  return problem ? `the ${problem.field === 'name' ? 'topic' : problem.field} ${problem.message}` : rule;
}

function splitWord(text: string): [word: string, rest: string] {
  const end = text.indexOf(' ');
  return end < 0 ? [text, ''] : [text.slice(0, end), text.slice(end).trim()];
}
