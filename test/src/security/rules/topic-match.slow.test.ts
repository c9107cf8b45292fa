// Compares the check of a publish or delivery with a plain reading of the rules, while those rules change.
import { fc, test } from '@fast-check/vitest';
import { expect } from 'vitest';
import { ALL_DEVICES, ANONYMOUS } from '../../../../protocols/access/principals.ts';
import { Mappings } from '../../../../protocols/mapping/mappings.ts';
import { ruleView } from '../../../../src/config/definitions/access-rule.ts';
import { encodeLoginRules } from '../../../../src/security/rules/login-rules.ts';
import { Policy } from '../../../../src/security/rules/policy.ts';
import { RuleAccess } from '../../../../src/security/rules/rule-access.ts';
import { matchesTopic } from '../../../../src/security/rules/topic-match.ts';
import { naiveMatches } from '../../../protocols/mqtt/sessions/subscriptions/naive-matcher.ts';

const LEVELS = ['a', 'b', 'ab', 'aa', ''];
const extend = (topics) => topics.flatMap((topic) => LEVELS.map((level) => `${topic}/${level}`));
const FIRST_LEVELS = [...LEVELS, '$a'];
const TOPICS = [
  ...[...FIRST_LEVELS, ...extend(FIRST_LEVELS), ...extend(extend(FIRST_LEVELS))].filter(Boolean),
  ...['{user}', 'a/{user}', '{a}', 'a/$a', 'ü/a', 'a/b/a/b'],
];
const DEVICES = ['a', 'ab'];

const level = fc.constantFrom(
  ...['a', 'b', '', '+', '+', '$a', 'ü'],
  ...['{user}', '{user}', '{client_id}', 'a{user}', '{user}b', '{user}{client_id}', '{{user}}'],
);
const filters = fc
  .tuple(fc.array(level, { maxLength: 3 }), fc.boolean())
  .map(([levels, isOpen]) => [...levels, ...(isOpen ? ['#'] : [])].join('/') || '#');
const common = {
  effect: fc.constantFrom('allow', 'allow', 'deny'),
  operations: fc.constantFrom(['read'], ['write'], ['all']),
  kind: fc.constant('mqtt'),
  name: filters,
  prefixed: fc.constant(false),
};
const ruleLists = fc.array(
  fc
    .record({
      ...common,
      user: fc.constantFrom('*', '*', ALL_DEVICES, 'a', 'b'),
      from: fc.constantFrom(undefined, undefined, '10.0.0.0/8'),
      overridable: fc.boolean(),
    })
    .map((rule) => ({
      ...rule,
      overridable: rule.overridable && rule.user === '*' && rule.effect === 'deny',
    })),
  { maxLength: 12, size: 'max' },
);
const principals = fc.record({
  name: fc.constantFrom('a', 'a', 'b', 'ab', 'a/b', '+', '$a', 'ü', '{client_id}', ANONYMOUS),
  clientId: fc.constantFrom('a', 'b', '#', '$a', '', undefined),
  listener: fc.constant('lan'),
  remoteAddress: fc.constantFrom('10.1.2.3', '192.0.2.1'),
});

function plainlyMatches(filter, { name, clientId }, topic) {
  const values = { '{user}': name === ANONYMOUS ? '' : name, '{client_id}': clientId ?? '' };
  const parts = filter.split(/(\{user\}|\{client_id\})/).filter(Boolean);
  const isUnusable = (part, index) =>
    part in values && (/^$|[+#/]/.test(values[part]) || (index === 0 && values[part].startsWith('$')));
  return !parts.some(isUnusable) && naiveMatches(parts.map((part) => values[part] ?? part).join(''), topic);
}

function plainlyAllows(rules, loginRules, principal, operation, topic) {
  const users = ['*', principal.name, ...(DEVICES.includes(principal.name) ? [ALL_DEVICES] : [])];
  const applies = (rule) =>
    [operation, 'all'].includes(rule.operations[0]) &&
    (rule.from === undefined || principal.remoteAddress.startsWith('10.')) &&
    plainlyMatches(rule.name, principal, topic);
  const stored = rules.filter((rule) => users.includes(rule.user) && applies(rule));
  const ofLogin = loginRules.filter(applies);
  const allows = [...stored, ...ofLogin].filter(({ effect }) => effect === 'allow');
  const isNamed = allows.some(({ user }) => user !== '*');
  if (stored.some(({ effect, overridable }) => effect === 'deny' && !(overridable && isNamed))) return false;
  return ofLogin[0]?.effect !== 'deny' && allows.length > 0;
}

test.prop([filters, principals], { numRuns: 1000 })(
  'a rule matches as its filled-in filter does',
  (filter, principal) => {
    expect(TOPICS.filter((topic) => matchesTopic(filter, principal, topic))).toEqual(
      TOPICS.filter((topic) => plainlyMatches(filter, principal, topic)),
    );
  },
);

test.prop(
  [
    fc.array(ruleLists, { minLength: 2, maxLength: 3 }),
    fc.array(fc.record(common), { maxLength: 3 }),
    principals,
  ],
  { numRuns: 300 },
)(
  'each verdict is that of the current rules, also just after they have changed',
  (versions, loginRules, user) => {
    const principal = loginRules.length === 0 ? user : { ...user, loginRules: encodeLoginRules(loginRules) };
    let views = [];
    const access = new RuleAccess({
      loadPolicy: () =>
        new Policy(
          views,
          new Mappings(),
          () => undefined,
          false,
          (name) => DEVICES.includes(name),
        ),
      denied: () => {},
    });
    for (const rules of versions) {
      views = rules.map((rule) => ruleView(rule, 'file'));
      access.invalidate();
      for (const operation of ['write', 'read']) {
        const expected = TOPICS.filter((topic) =>
          plainlyAllows(rules, loginRules, principal, operation, topic),
        );
        const allowed = () =>
          TOPICS.filter((topic) => access.allowsMqtt(principal, operation, topic, 'stored'));
        // The second verdict comes from the cache.
        expect([allowed(), allowed()]).toEqual([expected, expected]);
      }
    }
  },
);
