import { expect, test } from 'vitest';
import { HAS_PROBE_INTERVAL } from '../../../protocols/net/tcp-keepalive.ts';
import { keepaliveWarnings } from '../../../src/config/keepalive-warnings.ts';
import { readConfig } from '../../../src/config/load.ts';

test('detects the probe interval of this version of Node', () => {
  const [major, minor] = process.versions.node.split('.').map(Number);
  expect(HAS_PROBE_INTERVAL).toBe(
    major > 26 || (major === 26 && minor >= 4) || (major === 24 && minor >= 19),
  );
});

test('warns only of a listener that sets tcp_keepalive, and only without a probe interval', () => {
  const listeners = [{}, { tcp_keepalive: 180_000 }];
  expect([...keepaliveWarnings(listeners, false)]).toMatchObject([
    { path: ['listener', 1, 'tcp_keepalive'] },
  ]);
  expect([...keepaliveWarnings(listeners, true)]).toEqual([]);
});

test('a loaded file has the warning', () => {
  const text = '[[listener]]\nname = "a"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\ntcp_keepalive = "3m"';
  const options = { file: 'polylog.toml', environment: {}, settings: [], workingDirectory: '/' };
  expect(readConfig(text, options).config.warnings.map(({ key }) => key)).toEqual(
    HAS_PROBE_INTERVAL ? [] : ['listener.a.tcp_keepalive'],
  );
});
