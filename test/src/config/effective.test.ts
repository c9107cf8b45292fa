// The values that `polylog check` and the admin API list.
import { expect, it } from 'vitest';
import { effectiveValues } from '../../../src/config/effective.ts';
import { LISTENER, validConfig } from './fixtures.ts';

it.each([
  ['', 1],
  ['max_packet_size = "64KiB"', 1],
  ['max_packet_size = "16MiB"', 16],
  ['max_packet_size = "16MiB"\nretained_size_max = "2MiB"', 2],
])('lists the retained size limit that applies with %j', (settings, mebibytes) => {
  const { raw, broker } = validConfig(`${LISTENER}[mqtt]\n${settings}\n`);
  const listed = effectiveValues(raw).find(({ key }) => key === 'mqtt.retained_size_max');
  expect(listed?.value).toBe(`${mebibytes}MiB`);
  expect(broker.mqtt.retainedSizeMax).toBe(mebibytes * 1024 * 1024);
});
