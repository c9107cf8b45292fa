// ESPHome's own command, with the YAML of docs/guides/device-topics.md.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import type { Child } from '../helpers/child.ts';
import { esphomePlug, esphomeYaml, type Plug } from './harness/devices.ts';
import { blockOf, type Fleet, openFleet, stepsOf } from './harness/fleet.ts';
import { installEsphome, type PythonCommand } from './harness/programs.ts';

const ESP32 = (framework: string) => `esp32:\n  variant: esp32\n  framework:\n    type: ${framework}\n`;
const ESP8266 = 'esp8266:\n  board: d1_mini\n';
const WIFI = 'wifi:\n  ssid: home\n  password: change-me\n';
const LOGS = blockOf('ESPHome', 'text').trim();

let program: PythonCommand;
beforeAll(async () => {
  program = await installEsphome();
});

function esphome(fleet: Fleet, command: string, yaml: string): Child {
  writeFileSync(join(fleet.directory, 'plug-1.yaml'), yaml + WIFI);
  const child = fleet.terminal.start(command.replace('esphome', `exec "${program.join('" "')}"`));
  onTestFinished(() => child.kill('SIGKILL'));
  return child;
}

async function validate(fleet: Fleet, yaml: string): Promise<string> {
  const child = esphome(fleet, 'esphome config plug-1.yaml', yaml);
  await child.finished;
  return child.output;
}

async function expectLogs(fleet: Fleet, plug: Plug, yaml: string): Promise<void> {
  const logs = esphome(fleet, LOGS, yaml);
  await logs.waitFor(/Connected to MQTT broker/, 120_000);
  // The command prints nothing when its subscription begins, so the plug keeps logging.
  const logAndRead = () => plug.client.publish('plug-1/debug', '[I][app]: running') && logs.output;
  await expect.poll(logAndRead).toContain('[I][app]: running');
}

test('an ESP32 accepts the YAML with either framework, and its logs need the backend', async () => {
  const fleet = await openFleet('ESPHome');
  const yaml = esphomeYaml(fleet, 'plug-1');
  for (const framework of ['esp-idf', 'arduino'])
    expect(await validate(fleet, yaml + ESP32(framework))).toContain('Configuration is valid');
  const plug = esphomePlug(fleet, 'plug-1');
  await expectLogs(fleet, plug, yaml + ESP32('esp-idf'));
  expect(await fleet.problems()).toEqual([]);

  let closings = 0;
  plug.client.on('close', () => closings++);
  const asDevice = esphome(fleet, LOGS.replace(/ --username.*/, ''), yaml + ESP32('esp-idf'));
  await asDevice.waitFor(/Connected to MQTT broker/, 120_000);
  // The command subscribes to the log and then to the status. The problem names only the newest denial.
  await expect.poll(fleet.problems).toEqual([expect.stringContaining('read on mqtt "plug-1/status"')]);
  const [, clientId] = /client "(.+?)"/.exec((await fleet.problems())[0]!)!;
  expect(await fleet.shell(`polylog devices show ${clientId}`)).toContain('read on mqtt "plug-1/debug"');
  expect(closings).toBe(0);
});

test('an ESP8266 joins only through the listener without TLS', async () => {
  const fleet = await openFleet('ESPHome');
  const secured = esphomeYaml(fleet, 'plug-1');
  expect(await validate(fleet, secured + ESP8266)).toMatch(/only available on .*esp32/i);

  await fleet.follow(stepsOf('Devices without TLS'));
  const yaml = secured
    .replace(/ {2}certificate_authority:[\s\S]*/, '')
    .replace(/port: \d+/, `port: ${fleet.ports.get(1883)}`);
  await expectLogs(fleet, esphomePlug(fleet, 'plug-1', yaml), yaml + ESP8266);
  expect(
    await fleet.shell('polylog devices send plug-1 ON --subtopic switch/relay/command --wait 30s'),
  ).toContain('plug-1: sent');

  // An address beyond loopback needs `insecure_auth`. `polylog check` opens no port.
  const exposed = fleet.read('polylog.toml').replace(`127.0.0.1:${fleet.ports.get(1883)}`, '192.0.2.7:1883');
  writeFileSync(join(fleet.directory, 'exposed.toml'), exposed);
  await fleet.shell('polylog check --config exposed.toml');
});
