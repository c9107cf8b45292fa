// Starts a hub with further settings for its listeners.
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { hubConfigText, startConfiguredHub } from '../helpers/hub-process.ts';
import type { Broker } from './peers.ts';

/** Enforces the access rules on the load generators, which do not log in. */
export const ANONYMOUS_LISTENER = 'auth = ["plain"]\nanonymous = true';

export const accessRule = (user: string, effect: 'allow' | 'deny', resource: string): string =>
  `[[access]]\nuser = "${user}"\n${effect} = ["all"]\n${resource}\n`;

/**
 * @param listener TOML keys for both the Kafka and the MQTT listener
 * @param sections further TOML sections
 * @param server further TOML keys of `[server]`
 */
export async function startSecuredHub(
  directory: string,
  listener = '',
  sections = '',
  server = '',
): Promise<Broker> {
  const listeners = ['kafka', 'mqtt'].map(
    (name) => `[[listener]]\nname = "${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:0"\n${listener}\n`,
  );
  const text = hubConfigText(join(directory, 'data'), listeners.join('') + sections, []);
  const config = join(directory, 'polylog.toml');
  await mkdir(directory, { recursive: true });
  await writeFile(config, text.replace('[server]\n', `[server]\n${server}\n`));
  const hub = await startConfiguredHub(directory, config);
  const stop = async () => {
    await hub.stop();
    await rm(directory, { recursive: true });
  };
  return { name: 'hub', kafkaPort: hub.kafkaPort, mqttPort: hub.mqttPort, pid: hub.pid, stop };
}
