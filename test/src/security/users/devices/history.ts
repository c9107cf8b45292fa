// A hub process with a device in every state.
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { OWN_PROGRAM, startConfiguredHub } from '../../../../helpers/hub-process.ts';
import { eventually } from '../../../../helpers/wait.ts';
import { createSite, DEVICE_KEYS, fleetToml } from './fixture.ts';

export async function createHistory() {
  const site = await createSite();
  const { directory, succeed, accepts } = site;
  onTestFinished(directory.remove);

  async function start(program = OWN_PROGRAM) {
    site.write('polylog.toml', fleetToml(program === OWN_PROGRAM ? DEVICE_KEYS : ''));
    const hub = await startConfiguredHub(directory.path, join(directory.path, 'polylog.toml'), [], program);
    onTestFinished(() => hub.kill());
    Object.assign(site.ports, { adminPort: hub.adminPort, mqttPort: hub.mqttPort });
    return hub;
  }

  const hub = await start();
  await succeed('devices add added renewed waiting stolen');
  await succeed('devices add certified revoked --certificate');
  site.write('first.csv', site.read('devices.csv'));
  const [renewed, waiting, stolen] = ['renewed', 'waiting', 'stolen'].map(site.passwordOf);
  await succeed('devices passwd renewed waiting --old-until 30d');
  await site.logIn('renewed');
  await eventually(async () => expect((await site.stateOf('renewed')).state).toBe('active'));
  await succeed('devices remove stolen revoked');

  async function expectLogins(): Promise<void> {
    for (const name of ['added', 'renewed', 'certified']) expect(await accepts(name), name).toBe(true);
    expect(await accepts('waiting', waiting)).toBe(true);
    for (const [name, password] of Object.entries({ renewed, stolen, revoked: '' }))
      expect(await accepts(name, password), name).toBe(false);
  }

  return { site, hub, start, expectLogins, listing: await succeed('devices logins') };
}
