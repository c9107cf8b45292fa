import { expect, test } from 'vitest';
import { readConfig } from '../../../src/config/load.ts';
import { formatIssue } from '../../../src/config/sources.ts';

function warningsFor(resource: string) {
  const toml = `[[access]]\nuser = "*"\ndeny = ["read"]\n${resource}
[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\nauth = ["plain"]`;
  const options = { file: 'polylog.toml', environment: {}, settings: [], workingDirectory: '/' };
  return readConfig(toml, options).config?.warnings.map(formatIssue);
}

test.each(['*', 'plant/*', 'plant/*/state'])('warns about the literal * level in %s', (filter) => {
  expect(warningsFor(`mqtt = "${filter}"`)).toEqual([
    expect.stringContaining(`polylog.toml:4: access[0].mqtt: the "*" in "${filter}" is a literal`),
  ]);
});

test.each(['mqtt = "plant/+/#"', 'mqtt = "a*b"', 'topic = "*"'])('does not warn about %s', (resource) => {
  expect(warningsFor(resource)).toEqual([]);
});
