// Runs the manual's nginx example in front of a WebSocket listener.
import { equal } from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connectAsync } from 'mqtt';
import { Child } from '../helpers/child.ts';
import { freePort } from '../helpers/ports.ts';
import type { InteropCase } from './case.ts';
import { withDedicatedHub } from './dedicated-hub.ts';

const ORIGIN = 'https://app.example';
const TEMPORARY_PATHS = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
  (name) => `${name}_temp_path ${name};`,
);

export const nginxWebSocket: InteropCase = {
  name: "nginx with the manual's configuration carries MQTT over WebSocket with 10 KB of cookies",
  needs: ['nginx'],
  async run() {
    const [hubPort, proxyPort] = [await freePort(), await freePort()];
    const manual = readFileSync(join(import.meta.dirname, '../../docs/guides/mqtt.md'), 'utf8');
    const example = /```nginx\n([^`]+)```/.exec(manual)![1]!.replace(':8083', `:${hubPort}`);
    const listener = `[[listener]]\nname = "web"\nprotocol = "mqtt-ws"\nbind = "127.0.0.1:${hubPort}"\norigins = ["${ORIGIN}"]\n`;
    await withDedicatedHub(listener, async ({ directory }) => {
      const file = join(directory, 'nginx.conf');
      writeFileSync(
        file,
        `daemon off; pid nginx.pid; error_log stderr notice; events {}
http { access_log off; ${TEMPORARY_PATHS.join(' ')} server { listen 127.0.0.1:${proxyPort};\n${example}} }`,
      );
      const nginx = new Child('nginx', ['-p', directory, '-c', file, '-e', 'stderr']);
      try {
        await nginx.waitFor(/start worker process/);
        const headers = {
          Cookie: `session=${'x'.repeat(10_000)}`,
          Origin: ORIGIN,
          'User-Agent': 'Mozilla/5.0',
        };
        const client = await connectAsync(
          `ws://127.0.0.1:${proxyPort}/mqtt`,
          { reconnectPeriod: 0, wsOptions: { headers } },
          false,
        );
        const received = new Promise((resolve) =>
          client.once('message', (_topic, payload) => resolve(String(payload))),
        );
        await client.subscribeAsync('plant/a', { qos: 1 });
        await client.publishAsync('plant/a', 'proxied', { qos: 1 });
        equal(await received, 'proxied');
        await client.endAsync();
      } finally {
        nginx.kill('SIGTERM');
        await nginx.finished;
      }
    });
  },
};
