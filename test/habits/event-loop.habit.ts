// A controller that runs Paho in an event loop does not notice packets that OpenSSL has already taken from its socket.
import { join } from 'node:path';
import { expect } from 'vitest';
import { preparePythonWithMqtt, startPythonWithMqtt } from '../interop/python.ts';
import { type HabitOptions, habit } from './harness/habit.ts';

const CLIENT = join(import.meta.dirname, 'clients/paho-event-loop.py');
/** The second count gives the connection full records. */
const RETAINED = { few: 34, many: 5000, later: 7 };
const RULES = `access = [
  { user = "backend", allow = ["read", "write"], topic = "*" },
  { user = "backend", allow = ["write"], client_id = "*" },
]`;
const FEED_BURSTS = 2000;
const BURST_MESSAGES = 5;

function readsOnePacketAtATime(
  transport: 'tcp' | 'websockets',
  threads: number,
  options: HabitOptions = {},
): void {
  const title = `Paho in an event loop gets every message (${transport}, ${threads} I/O threads)`;
  habit(title, { ...options, toml: RULES, ioThreads: threads }, async (site) => {
    expect(await preparePythonWithMqtt()).toBeUndefined();
    const payload = 'x'.repeat(80);
    for (const [name, count] of Object.entries(RETAINED))
      for (let index = 0; index < count; index++)
        site.backend.publish(`commands/${name}/${index}`, payload, { retain: true });
    await site.command('commands/feed/start', payload, { retain: true });
    const steps = [
      ...Object.entries(RETAINED).map(([name, count]) => `commands/${name}/#=${count}`),
      'commands/feed/#=1',
      // The messages of this step arrive through the previous subscription.
      `commands/feed/other=${FEED_BURSTS * BURST_MESSAGES}`,
    ];
    const port = transport === 'tcp' ? site.port : site.hub!.webSocketPort;
    const login = [site.caFile, 'backend', site.passwordOf('backend')];
    const client = startPythonWithMqtt(
      CLIENT,
      [transport, 'localhost', `${port}`, ...login, ...steps],
      150_000,
    );
    site.defer(() => client.kill('SIGKILL'));
    await client.waitFor(/feed\/#/);

    for (let burst = 0; burst < FEED_BURSTS; burst++) {
      for (let index = 0; index < BURST_MESSAGES; index++)
        site.backend.publish('commands/feed/value', payload);
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
    await client.waitFor(/feed\/other/);
  });
}

readsOnePacketAtATime('tcp', 0);
readsOnePacketAtATime('tcp', 2, { hubOnly: 'Mosquitto has no I/O threads' });
for (const threads of [0, 2])
  readsOnePacketAtATime('websockets', threads, {
    hubOnly: "The habits' Mosquitto has no WebSocket listener",
  });
