// The history checker of the fault rounds detects each kind of violation.
import { expect, test } from 'vitest';
import { SequenceHistory } from './rounds/sequence-history.ts';

test.each([
  ['redelivery before a commit', 'read g 1 0 1; read g 1 0 1; committed g 1 1; read g 1 1 4', undefined],
  ['a lost record', 'acked producer 0 0 0; acked producer 0 0 3', 'expected number 0'],
  ['a duplicate', 'read g 0 0 0; read g 0 1 0', 'expected number 3'],
  ['a gap', 'read g 0 0 0; read g 0 2 6', 'skipped offset 1'],
  ['a lost commit', 'committed g 0 5; fetched g 0 4', 'lost the commit of offset 5'],
  ['a failed send', 'failed timeout', 'the client gave up'],
])('judges %s', (_, lines, problem) => {
  const history = new SequenceHistory();
  for (const line of lines.split('; ')) history.record(line);
  expect(history.violations[0]?.split(': ')[1]).toBe(problem);
});
