import { expect, it } from 'vitest';
import { readConfig } from '../../../src/config/load.ts';
import { checkLastConfig, storeLastConfig } from '../../../src/lifecycle/last-config.ts';
import { packageFile } from '../../../src/package-files.ts';

const EXISTING = { kind: 'file', file: import.meta.filename };
const LOCAL = { kind: 'file', file: '/site/polylog.toml', isFallback: true };
const PACKAGED = { kind: 'packaged', file: '/package/polylog.toml', isFallback: true };

/** Returns the warnings of the second start. */
async function startTwice(first, second, firstToml = '', secondToml = '') {
  const options = { file: 'polylog.toml', environment: {}, settings: [], workingDirectory: '/site' };
  const configOf = (toml) => readConfig(`[server]\n${toml}`, options).config.broker;
  let stored = '';
  const metaStore = {
    get: async () => (stored ? JSON.parse(stored) : undefined),
    transact: async ({ put }) => {
      stored = JSON.stringify(put[0]);
    },
  };
  const warnings = [];
  await storeLastConfig(metaStore, configOf(firstToml), first);
  await checkLastConfig(metaStore, configOf(secondToml), second, {
    warn: (_event, { key }) => warnings.push(key),
  });
  return warnings;
}

it.each([
  [EXISTING, PACKAGED],
  [EXISTING, LOCAL],
  [LOCAL, PACKAGED],
  [{ kind: 'embedded' }, LOCAL],
])('after %j, refuses the fallback %j', async (first, second) => {
  await expect(startTwice(first, second)).rejects.toThrow('was last used');
  expect(await startTwice(first, { ...second, isFallback: false })).toEqual([]);
});

it.each([
  [PACKAGED, LOCAL],
  [PACKAGED, { ...PACKAGED, file: '/upgraded/polylog.toml' }],
  [EXISTING, { ...EXISTING, isFallback: true }],
  [{ kind: 'file', file: '/site/renamed.toml' }, LOCAL],
])('after %j, accepts the fallback %j', async (first, second) => {
  expect(await startTwice(first, second)).toEqual([]);
});

const YEAR = '[topics.config]\n"retention.ms" = "365d"';
const LOGINS = `[[listener]]\nname = "m"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\nauth = ["plain"]
[[user]]\nname = "ann"\npassword = "ann-password"\nrole = "admin"`;

it.each([
  ['a deployment in another directory', { kind: 'file', file: packageFile('config', 'polylog.toml') }, LOCAL],
  ['a restore on another machine', { kind: 'file', file: '/lost/prod.toml' }, LOCAL],
  ['an edited packaged file', PACKAGED, { ...PACKAGED, file: '/other/polylog.toml' }],
])('after %s, accepts a copy of the file but not the defaults', async (_name, first, second) => {
  for (const toml of [YEAR, LOGINS]) {
    expect(await startTwice(first, second, toml, toml)).toEqual([]);
    await expect(startTwice(first, second, toml, '')).rejects.toThrow('was last used');
  }
});

const topic = (config) => `[[topic]]\nname = "t"\nconfig = { ${config} }`;

it.each([
  ['[topics.config]\n"retention.ms" = -1', '', ['topics.config.retention.ms']],
  ['', '[topics.config]\n"retention.ms" = "365d"', []],
  ['', '[storage]\nretention_size = "1GiB"', ['storage.retention_size']],
  ['', topic('"retention.bytes" = "1GiB"'), ['topic.t.config.retention.bytes']],
  [
    topic('"cleanup.policy" = "compact"'),
    topic('"cleanup.policy" = "delete"'),
    ['topic.t.config.retention.ms'],
  ],
  [topic('"retention.ms" = "365d"'), '', []],
])('from %j to %j, logs %j as shortened', async (before, after, keys) => {
  expect(await startTwice(LOCAL, LOCAL, before, after)).toEqual(keys);
});
