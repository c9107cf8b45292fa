// On a small gateway, devices time out and try again while their earlier attempts still wait for the hub.
import { once } from 'node:events';
import net from 'node:net';
import { Duplex } from 'node:stream';
import tls from 'node:tls';
import { expect, onTestFinished, test, vi } from 'vitest';
import { TlsHandshaker } from '../../../../../protocols/net/tls-handshaker.ts';
import * as hashing from '../../../../../src/security/users/hashing.ts';
import { startSecureHub } from '../../../../helpers/secure-hub.ts';
import { until } from '../../../../helpers/wait.ts';
import { createSite, fleetToml } from './fixture.ts';

const NAMES = Array.from({ length: 40 }, (_, index) => `device-${index}`);

test.each([0, 5])(
  'a device that has timed out %i times costs one handshake and one hash',
  async (timeouts) => {
    const { directory, ports, succeed, accepts } = await createSite();
    const { port, stop } = await startSecureHub(`server.io_threads = 0\n${fleetToml()}`, {
      directory: directory.path,
    });
    onTestFinished(async () => {
      vi.restoreAllMocks();
      await stop();
      directory.remove();
    });
    Object.assign(ports, { adminPort: port('http'), mqttPort: port('mqtt') });
    await succeed(`devices add ${NAMES.join(' ')}`);
    const hello = await new Promise<Buffer>((write) =>
      tls.connect({ socket: new Duplex({ read() {}, write }) }),
    );
    const serverEvents = vi.spyOn(tls.Server.prototype, 'emit');
    const hashes = vi.spyOn(hashing, 'verifyPassword');

    // The hub reaches no attempt until the last one has been made.
    const { accept } = TlsHandshaker.prototype;
    const backlog = vi.spyOn(TlsHandshaker.prototype, 'accept').mockReturnValue().mock;
    const closed: Promise<unknown>[] = [];
    while (closed.length < timeouts * NAMES.length) {
      const attempt = net.connect(ports.mqttPort, '127.0.0.1').resume();
      closed.push(once(attempt, 'close'));
      await once(attempt.end(hello), 'finish');
    }
    const logins = NAMES.map((name) => accepts(name));
    await until('every attempt waits', () => backlog.calls.length === (timeouts + 1) * NAMES.length);
    for (const [index, args] of backlog.calls.entries()) accept.apply(backlog.contexts[index], args);

    expect(await Promise.all(logins)).toEqual(NAMES.map(() => true));
    await Promise.all(closed);
    expect({
      handshakes: serverEvents.mock.calls.filter(([event]) => event === 'connection').length,
      hashes: hashes.mock.calls.length,
      pbkdf2Rounds: hashes.mock.calls.reduce((sum, [, { iterations = 0 }]) => sum + iterations, 0),
    }).toEqual({ handshakes: NAMES.length, hashes: NAMES.length, pbkdf2Rounds: 0 });
  },
);
