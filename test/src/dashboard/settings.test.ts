import { expect, it } from 'vitest';
import { formatSetting } from '../../../src/dashboard/topics/settings.ts';

it.each([
  ['retention.ms', '604800000', '7 days'],
  ['retention.ms', '5400000', '90 minutes'],
  ['retention.ms', '-1', 'unlimited'],
  ['max.compaction.lag.ms', '9223372036854775807', 'unlimited'],
  ['flush.ms', '0', '0 ms'],
  ['local.retention.ms', '-2', '-2'],
  ['segment.bytes', '1073741824', '1 GiB'],
  ['max.message.bytes', '1048588', 'about 1 MiB'],
  ['flush.messages', '1000', '1000'],
])('shows %s=%s as %s', (name, value, text) => {
  expect(formatSetting(name, value)).toBe(text);
});
