import { expect, onTestFinished, test } from 'vitest';
import { startSecureHub } from '../../../../helpers/secure-hub.ts';
import { createSite, fleetToml } from './fixture.ts';

test('devices add warns of the devices beyond the session limit, and of no others', async () => {
  const { directory, ports, succeed } = await createSite();
  const { port, stop } = await startSecureHub(`mqtt.sessions_max = 3\n${fleetToml()}`, {
    directory: directory.path,
  });
  onTestFinished(async () => {
    await stop();
    directory.remove();
  });
  ports.adminPort = port('http');
  expect(await succeed('devices add a')).not.toContain('do not wait');
  expect(await succeed('devices add b c d')).toContain(
    'warning: commands do not wait for c, d. Persistent session limit reached: mqtt.sessions_max.',
  );
  expect(await succeed('devices remove c')).not.toContain('warning');
});
