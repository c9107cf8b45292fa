import { expect, test } from 'vitest';
import { readConfig } from '../../../src/config/load.ts';
import { printConfig } from '../../../src/config/print.ts';
import { formatIssue } from '../../../src/config/sources.ts';

const read = (mqtt: string, ...settings: string[]) =>
  readConfig(`[mqtt]\n${mqtt}`, { file: 'a.toml', environment: {}, settings, workingDirectory: '/' });
const LIMITS = [{ pattern: 'Truck.9' }, { pattern: 'truck-*', limitMs: 900_000 }];

test.each([
  ['silent_after = { "truck-*" = "15m", "Truck.9" = "never" }'],
  ['[mqtt.silent_after]\n"Truck.9" = "Never"\n"truck-*" = "15m"'],
  ['', 'mqtt.silent_after=truck-*=15m,Truck.9=never'],
  ['', 'mqtt.silent_after={ "truck-*" = "15m", "Truck.9" = "never" }'],
])('reads and prints %j %s', (mqtt, ...settings) => {
  const { config } = read(mqtt, ...settings);
  expect(config!.broker.topics.silenceLimits).toEqual(LIMITS);
  expect(printConfig(config!.raw)).toContain('silent_after."truck-*" = "15m"');
});

test.each([
  ['silent_after = "15m"', 'mqtt.silent_after: must be a table of durations, not "15m"'],
  ['silent_after = { a = 15 }', 'mqtt.silent_after.a: must be a duration or "never", not 15'],
  ['silent_after = { a = "0s" }', 'mqtt.silent_after.a: must be "never" or a duration from 1s'],
  ['silent_after = { "*-7" = "1m" }', "mqtt.silent_after.*-7: must be a device's name, or a prefix"],
  ['silent_after = { a = "1m" }\nlast_values = false', 'mqtt.silent_after: needs mqtt.last_values = true'],
])('refuses %j', (mqtt, message) => {
  expect(read(mqtt).issues!.map(formatIssue)).toEqual([expect.stringContaining(`a.toml:2: ${message}`)]);
});
