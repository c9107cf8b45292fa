// From `polylog init` to a working Home Assistant, by the steps of docs/guides/device-topics.md.
import { beforeAll, describe, expect, test } from 'vitest';
import { esphomePlug, macOf, type Plug, tasmotaPlug, unplug, WATTS } from './harness/devices.ts';
import { type Fleet, openFleet, stepsOf } from './harness/fleet.ts';
import { type HomeAssistant, startHomeAssistant } from './harness/home-assistant.ts';
import { installHomeAssistant, type PythonCommand } from './harness/programs.ts';

const PLUG_COUNT = 34;
const START_COUNT = 6;

const LAYOUTS = {
  Tasmota: {
    model: tasmotaPlug,
    domain: 'tasmota',
    relay: '',
    meter: '_energy_power',
    discovery: (name) => `tasmota/discovery/${macOf(name)}/#`,
  },
  ESPHome: {
    model: esphomePlug,
    domain: 'mqtt',
    relay: '_relay',
    meter: '_power',
    discovery: (name) => `homeassistant/+/${name}/#`,
  },
};

let program: PythonCommand;
beforeAll(async () => {
  program = await installHomeAssistant();
});

/** Repeats the page's commands for `plug-1` for the other plugs. */
async function addPlugs(fleet: Fleet, heading: string, count: number): Promise<string[]> {
  const names = Array.from({ length: count }, (_, index) => `plug-${index + 1}`);
  const [add, ...others] = stepsOf(heading).flatMap(({ command }) =>
    command?.includes('plug-1') ? command : [],
  );
  await fleet.shell(add.replace('plug-1', names.join(' ')));
  for (const name of names.slice(1))
    for (const command of others)
      await fleet.shell(command.replace('plug-1', name).replace(macOf('plug-1'), macOf(name)));
  return names;
}

async function addIntegrations(home: HomeAssistant, domain: string): Promise<void> {
  expect(await home.addMqtt()).toBe('create_entry');
  if (domain === 'mqtt') return;
  await expect.poll(() => home.ask('discovered')).toEqual([domain]);
  expect(await home.ask('confirm', domain)).toBe('create_entry');
}

describe.each(Object.entries(LAYOUTS))('%s', (heading, { model, domain, relay, meter, discovery }) => {
  const relayOf = ({ name }: Plug) => `switch.${name.replace('-', '_')}${relay}`;
  const meterOf = ({ name }: Plug) => `sensor.${name.replace('-', '_')}${meter}`;

  /** Waits until Home Assistant shows the true state of each plug. */
  function expectStates(home: HomeAssistant, plugs: readonly Plug[]) {
    const states = plugs.flatMap((plug) => [
      [relayOf(plug), plug.isOn ? 'on' : 'off'],
      [meterOf(plug), `${plug.isOn ? WATTS : 0}`],
    ]);
    return expect.poll(() => home.ask('states')).toMatchObject(Object.fromEntries(states));
  }

  async function toggle(home: HomeAssistant, plugs: readonly Plug[]) {
    const wanted = plugs.map(({ isOn }) => !isOn);
    await home.ask('call', 'switch.toggle', plugs.map(relayOf));
    await expect.poll(() => plugs.map(({ isOn }) => isOn)).toEqual(wanted);
    await expectStates(home, plugs);
  }

  async function expectDeletion(fleet: Fleet, home: HomeAssistant, plug: Plug) {
    unplug(plug);
    await expect.poll(async () => (await home.ask('states'))[relayOf(plug)]).toBe('unavailable');
    expect(await fleet.retainedTopics(discovery(plug.name))).toHaveLength(2);
    await home.ask('delete_device', plug.name, domain);
    await expect.poll(() => fleet.retainedTopics(discovery(plug.name))).toEqual([]);
  }

  test(`Home Assistant shows and switches ${PLUG_COUNT} plugs in each of ${START_COUNT} starts`, async () => {
    const fleet = await openFleet(heading);
    const plugs = (await addPlugs(fleet, heading, PLUG_COUNT)).map((name) => model(fleet, name));
    let home = startHomeAssistant(program, fleet);
    await addIntegrations(home, domain);
    for (let start = 1; start <= START_COUNT; start++) {
      if (start > 1) {
        await home.stop(start % 2 === 0 ? undefined : 'SIGKILL');
        home = startHomeAssistant(program, fleet);
      }
      await home.ask('states');
      await expectStates(home, plugs);
      await toggle(home, plugs.slice(start - 1));
      expect(home.errors()).toEqual([]);
    }
    // Home Assistant announces itself a few seconds after its last subscription.
    await expect
      .poll(() => fleet.get('mqtt/last-values?filter=homeassistant/status'))
      .toMatchObject({ items: [{ value: 'online' }] });
    await expectDeletion(fleet, home, plugs.pop()!);
    expect(await fleet.problems()).toEqual([]);

    // The plugs report these changes only after they reconnect.
    for (const plug of plugs) plug.isOn = !plug.isOn;
    await fleet.restartHub();
    await expectStates(home, plugs);
    await toggle(home, plugs);
    expect(await fleet.problems()).toEqual([]);
  });
});

test('a Tasmota device appears only under its own rule for discovery', async () => {
  const fleet = await openFleet('Tasmota');
  await fleet.shell('polylog devices add plug-2');
  const plug = tasmotaPlug(fleet, 'plug-2');
  const topic = `tasmota/discovery/${macOf('plug-2')}`;
  await expect.poll(() => fleet.shell('polylog devices show plug-2')).toContain(topic);

  await fleet.shell(`polylog access allow plug-2 write --mqtt '${topic}/#'`);
  unplug(plug);
  const { client } = tasmotaPlug(fleet, 'plug-2');
  await client.publishAsync(`tasmota/discovery/${macOf('plug-1')}/config`, '{}', { qos: 1, retain: true });
  await expect.poll(() => fleet.retainedTopics('tasmota/#')).toEqual([`${topic}/config`, `${topic}/sensors`]);
});
