// librdkafka reuses the sequence number of a batch that was stored but unanswered when it aborted.
import { equal } from 'node:assert/strict';
import { once } from 'node:events';
import net from 'node:net';
import { join } from 'node:path';
import { Child } from '../helpers/child.ts';
import { freePort, LOOPBACK } from '../helpers/ports.ts';
import { RawKafka } from '../helpers/raw-kafka.ts';
import type { InteropCase } from './case.ts';
import { checkSteps } from './client-program.ts';
import { subscribeToCommitted } from './committed-view.ts';
import { withDedicatedHub } from './dedicated-hub.ts';
import { kafkaPythonInterpreter } from './python.ts';

const TOPIC = 'reused';
const SCRIPT = join(import.meta.dirname, 'clients', 'python-reused-sequence.py');

/** Forwards connections, but stops listening and drops them instead of delivering the reply to the record "aborted". */
function createProxy(targetPort: number): net.Server {
  const sockets: net.Socket[] = [];
  const server = net.createServer((client) => {
    const target = net.connect(targetPort, LOOPBACK);
    let dropsReply = false;
    client.on('data', (chunk) => {
      dropsReply ||= chunk.includes('aborted');
      target.write(chunk);
    });
    target.on('data', (chunk) => {
      if (!dropsReply) return void client.write(chunk);
      server.close();
      for (const socket of sockets) socket.destroy();
    });
    client.on('error', () => {}).on('close', () => target.destroy());
    target.on('error', () => {}).on('close', () => client.destroy());
    sockets.push(client);
  });
  return server;
}

export const reusedSequenceCase: InteropCase = {
  name: 'confluent-kafka commits no transaction without its record after aborting with a batch unanswered',
  needs: ['python-kafka'],
  async run() {
    const [proxyPort, targetPort] = [await freePort(), await freePort()];
    const listener = `[[listener]]\nname = "proxied"\nprotocol = "kafka"\nbind = "${LOOPBACK}:${targetPort}"\nadvertised = "${LOOPBACK}:${proxyPort}"\n`;
    await withDedicatedHub(listener, async (hub) => {
      const raw = await RawKafka.connect(hub.kafkaPort);
      await raw.ensureTopic(TOPIC);
      raw.close();
      const proxy = createProxy(targetPort);
      try {
        await once(proxy.listen(proxyPort, LOOPBACK), 'listening');
        const client = new Child(kafkaPythonInterpreter(), [SCRIPT, `${proxyPort}`, TOPIC]);
        await client.waitFor(/did: lost the connection/);
        await hub.killAndStart();
        const view = await subscribeToCommitted(hub, TOPIC);
        await once(proxy.listen(proxyPort, LOOPBACK), 'listening');
        equal((await client.finished).code, 0, client.output);
        checkSteps(client.output, ['repeated the transaction', 'all']);
        await view.check(['committed']);
      } finally {
        proxy.close();
      }
    });
  },
};
