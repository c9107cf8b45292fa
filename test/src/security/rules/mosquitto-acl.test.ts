// The conversion of Mosquitto ACL files.
import { fc, test } from '@fast-check/vitest';
import { expect, it } from 'vitest';
import { parseMosquittoAcl } from '../../../../src/security/rules/mosquitto-acl.ts';
import { describeRule, ruleProblem } from '../../../../src/security/rules/rule.ts';

it('converts anonymous, user and pattern lines', () => {
  const lines = [
    '# comment',
    'topic read $SYS/#',
    '',
    'user pump 7',
    ' topic  write  a b/%u ',
    'topic read',
    'topic deny a/+',
    'pattern d/%u/x-%c',
    'pattern deny s/#',
  ];
  const { rules, warnings } = parseMosquittoAcl(lines.join('\r\n'));
  expect(rules.map(describeRule)).toEqual([
    'allow read on mqtt "$SYS/#" for user "ANONYMOUS"',
    'allow write on mqtt "a b/%u" for user "pump 7"',
    'allow read, write on mqtt "read" for user "pump 7"',
    'deny read, write on mqtt "a/+" for user "pump 7"',
    'allow read, write on mqtt "d/{user}/x-{client_id}" for user "*"',
    'deny read, write on mqtt "s/#" for user "*"',
  ]);
  expect(warnings).toMatchObject([{ line: 9 }]);
});

it.each([
  'topic',
  'user',
  'user *',
  'user ANONYMOUS',
  'topic a b',
  'topic a/#/b',
  'topic {user}',
  'ann:$7$101',
])('imports nothing from a file with the line "%s"', (line) => {
  expect(parseMosquittoAcl(`topic #\n${line}`)).toMatchObject({ rules: [], errors: [{ line: 2 }] });
});

const fragment = fc.oneof(
  fc.constantFrom('deny ', 'read ', ' ', '/', '#', '+', '%u', '%c', '{', '}', '*', '\0', '\r', '__proto__ '),
  fc.string({ unit: 'binary', maxLength: 2 }),
);
const line = fc
  .tuple(fc.constantFrom('topic ', 'pattern ', 'user ', ''), fc.array(fragment, { maxLength: 4 }))
  .map(([keyword, fragments]) => keyword + fragments.join(''));

test.prop([fc.array(line, { maxLength: 4 })], { seed: 19, numRuns: 1000 })(
  'any text yields errors or one valid rule per rule line',
  (lines) => {
    const { rules, errors } = parseMosquittoAcl(lines.join('\n'));
    const ruleLines = errors.length > 0 ? [] : lines.filter((text) => /^(topic|pattern) /.test(text));
    expect(rules.map(({ user }) => user === '*')).toEqual(
      ruleLines.map((text) => text.startsWith('pattern')),
    );
    expect(rules.filter(ruleProblem)).toEqual([]);
  },
);
