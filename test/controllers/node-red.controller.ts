// Node-RED with its default settings, as the backend of each layout.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { Child } from '../helpers/child.ts';
import { esphomePlug, shellyPlug, tasmotaPlug } from './harness/devices.ts';
import { type Fleet, LIFE_MS, openFleet, sectionOf } from './harness/fleet.ts';
import { installNodeRed } from './harness/programs.ts';

/** Without the editor and HTTP nodes, Node-RED opens no port. */
const SETTINGS = `module.exports = {
  flowFile: 'flows.json', credentialSecret: false, httpAdminRoot: false, httpNodeRoot: false,
  telemetry: { enabled: false, updateNotification: false },
};`;
const SHELLY_REQUEST = { id: 1, src: 'plug-1/reply', method: 'Switch.Set', params: { id: 0, on: true } };

const LAYOUTS = {
  Tasmota: {
    model: tasmotaPlug,
    status: 'tele/+/LWT',
    command: ['cmnd/plug-1/POWER', 'ON'],
    reply: 'stat/plug-1/POWER ON',
  },
  ESPHome: {
    model: esphomePlug,
    status: '+/status',
    command: ['plug-1/switch/relay/command', 'ON'],
    reply: 'plug-1/switch/relay/state ON',
  },
  Shelly: {
    model: shellyPlug,
    status: '+/online',
    command: ['plug-1/rpc', JSON.stringify(SHELLY_REQUEST)],
    reply: 'plug-1/reply/rpc {"id":1',
  },
};

let program: string;
beforeAll(async () => {
  program = await installNodeRed();
});

/** The flow logs every message, and sends the command when the plug's status arrives. */
function startNodeRed(fleet: Fleet, status: string, [topic, payload]: string[]): Child {
  const subscription = { type: 'mqtt in', z: 'tab', broker: 'hub', qos: '2', datatype: 'utf8' };
  const flows = [
    { id: 'tab', type: 'tab' },
    { id: 'tls', type: 'tls-config', cert: '', key: '', ca: '', verifyservercert: true },
    {
      ...{ id: 'hub', type: 'mqtt-broker', broker: 'localhost', port: fleet.ports.get(8883), clientid: '' },
      ...{ usetls: true, tls: 'tls', protocolVersion: '4', cleansession: true, autoConnect: true },
      ...{ birthTopic: 'node-red/state', birthPayload: 'up', birthRetain: 'true' },
    },
    { ...subscription, id: 'all', topic: '#', wires: [['log']] },
    { id: 'log', type: 'function', z: 'tab', func: 'node.log(msg.topic + " " + msg.payload)', wires: [] },
    { ...subscription, id: 'status', topic: status, wires: [['command']] },
    {
      id: 'command',
      type: 'function',
      z: 'tab',
      func: `return ${JSON.stringify({ topic, payload })}`,
      wires: [['send']],
    },
    { id: 'send', type: 'mqtt out', z: 'tab', broker: 'hub', topic: '', qos: '1', retain: '' },
  ];
  const credentials = {
    tls: { cadata: fleet.read('ca.pem') },
    hub: { user: 'backend', password: fleet.read('backend.password') },
  };
  const directory = join(fleet.directory, 'node-red');
  mkdirSync(directory);
  const files = {
    'settings.js': SETTINGS,
    'flows.json': JSON.stringify(flows),
    'flows_cred.json': JSON.stringify(credentials),
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
  const child = new Child(process.execPath, [program, '--userDir', directory], { timeoutMs: LIFE_MS });
  onTestFinished(() => child.kill('SIGKILL'));
  return child;
}

test.each(Object.entries(LAYOUTS))('Node-RED switches a plug of %s', async (heading, layout) => {
  const fleet = await openFleet(heading);
  await fleet.shell('polylog devices add plug-1');
  await fleet.shell(/`(polylog access [^`]+)`/.exec(sectionOf('Node-RED'))![1]!);
  const nodeRed = startNodeRed(fleet, layout.status, layout.command);
  await nodeRed.waitFor(/node-red\/state up/, 120_000);
  const plug = layout.model(fleet, 'plug-1');
  await expect.poll(() => nodeRed.output).toContain(layout.reply);
  expect([plug.isOn, await fleet.problems()]).toEqual([true, []]);

  // The flow's subscription to `#` also receives commands, which must not count as deliveries to devices.
  await plug.client.endAsync();
  const subtopic = layout.command[0]!.split('plug-1/')[1];
  const sending = fleet.terminal.start(`polylog devices send plug-1 later --subtopic ${subtopic} --wait 2s`);
  await expect.poll(() => nodeRed.output).toContain(`${layout.command[0]} later`);
  expect((await sending.finished).code, sending.output).toBe(5);
});
