// Large payloads are written from the log's own buffers. The suite overwrites each released buffer, so an early release
// would reach the subscriber as wrong bytes.
import { connectAsync } from 'mqtt';
import { expect, onTestFinished, test } from 'vitest';
import { COPY_BYTES_MAX, RECIPIENT_BYTES } from '../../protocols/mqtt/copy-bytes.ts';
import { createCertificates } from '../helpers/certificates.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { Queue } from '../helpers/mqtt-clients.ts';
import { startSecureHub } from '../helpers/secure-hub.ts';
import { listener } from '../protocols/mqtt/server/security/fixture.ts';

const TLS = 'tls.cert = "hub.pem"\ntls.key = "hub.key"\n';
/** Together, they exceed the kernel's socket buffers and the tail cache. */
const PAYLOADS = Array.from({ length: 100 }, (_, index) =>
  Buffer.alloc(2 * (index % 2 === 0 ? COPY_BYTES_MAX : RECIPIENT_BYTES), `frame ${index};`),
);

test.each([
  ['mqtt', 0],
  ['mqtt', 1],
  ['mqtts', 0],
  ['ws', 0],
])('a stalled subscriber gets its own bytes (%s, %i I/O threads)', async (scheme, ioThreads) => {
  const { path, remove } = temporaryDirectory();
  const { ca } = await createCertificates(path);
  const config =
    `topics.state_partitions = 1\nserver.io_threads = ${ioThreads}\nstorage.tail_cache_size = "1MiB"\n` +
    listener('kafka', '', 'kafka') +
    listener('mqtt', '') +
    listener('mqtts', TLS) +
    listener('ws', '', 'mqtt-ws');
  const hub = await startSecureHub(config, { directory: path });
  onTestFinished(() => hub.stop().finally(remove));
  const subscribe = async (mayRead?: Promise<void>) => {
    const url = `${scheme}://127.0.0.1:${hub.port(scheme)}/mqtt`;
    const client = await connectAsync(url, { ca, protocolVersion: 5, reconnectPeriod: 0 });
    onTestFinished(() => client.endAsync(true));
    await client.subscribeAsync('cameras/#', { qos: 1 });
    const received = new Queue<Buffer>();
    client.handleMessage = async ({ payload }, done) => {
      await mayRead;
      received.push(payload as Buffer);
      done();
    };
    const expectAll = async () => {
      for (const payload of PAYLOADS) expect((await received.next()).equals(payload)).toBe(true);
    };
    return { client, expectAll };
  };
  let resume!: () => void;
  const stalled = await subscribe(new Promise((resolve) => (resume = resolve)));
  const live = await subscribe();
  for (const payload of PAYLOADS) await live.client.publishAsync('cameras/gate', payload, { qos: 1 });
  await live.expectAll();
  resume();
  await stalled.expectAll();
});
