// TLS session resumption on a generated fleet. OpenSSL reads the system clock, so test/habits covers its own timeout.
import { constants } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type ConnectionOptions, connect } from 'node:tls';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { TLS_POLL_MS } from '../../protocols/net/tls-reloader.ts';
import { type GeneratedFleet, startGeneratedFleet } from '../helpers/generated-fleet.ts';
import { connectPacket } from '../helpers/mqtt-operations.ts';
import { certify, type Entity, revocationList } from '../helpers/pki.ts';
import { RawMqtt } from '../helpers/raw-mqtt.ts';

const HOUR_MS = 3_600_000;
const YEAR_AHEAD_MS = Date.now() + 365 * 24 * HOUR_MS;
const KINDS: Record<string, ConnectionOptions> = {
  'session-id': { maxVersion: 'TLSv1.2', secureOptions: constants.SSL_OP_NO_TICKET },
  'ticket-1.2': { maxVersion: 'TLSv1.2' },
  'ticket-1.3': {},
};
const plant = await certify('plant', { expiresAtMs: YEAR_AHEAD_MS });
const certified = (name: string) => certify(name, { issuer: plant, expiresAtMs: YEAR_AHEAD_MS });

describe.each([0, 2])('with %i I/O threads', (threads) => {
  let fleet: GeneratedFleet;
  beforeAll(async () => {
    fleet = await startGeneratedFleet(async (text, directory) => {
      writeFileSync(join(directory, 'plant.pem'), plant.cert);
      writeFileSync(join(directory, 'crl.pem'), await revocationList(plant, [], YEAR_AHEAD_MS));
      return text
        .replace('[server]', `[server]\nio_threads = ${threads}`)
        .replace(
          /(name = "mqtt"\n.*?) }\nauth = \[/s,
          '$1, ca = "plant.pem", crl = "crl.pem" }\nauth = ["mtls", ',
        );
    });
  });
  afterAll(() => fleet.stop());

  async function wake(options: ConnectionOptions, login: object) {
    const socket = connect({
      host: '127.0.0.1',
      port: fleet.port('mqtt'),
      ca: fleet.read('ca.pem'),
      ...options,
    });
    await once(socket, 'secureConnect');
    const client = new RawMqtt(socket, 4);
    client.version = 4;
    client.send(connectPacket(4, login));
    const isResumed = socket.isSessionReused();
    const { returnCode } = await client.expect('connack');
    const session = socket.getSession();
    socket.destroy();
    return { isResumed, isAccepted: returnCode === 0, session };
  }

  /** Connects a device of each kind. Returns a function that tries to resume each one's first session. */
  async function wakeAll(loginOf: (kind: string) => Promise<{ login: object; certificate?: Entity }>) {
    const attempts: (() => ReturnType<typeof wake>)[] = [];
    for (const [kind, settings] of Object.entries(KINDS)) {
      const { login, certificate } = await loginOf(kind);
      const options = { ...settings, cert: certificate?.cert, key: certificate?.key };
      const { session, ...first } = await wake(options, login);
      expect(first).toEqual({ isResumed: false, isAccepted: true });
      attempts.push(() => wake({ ...options, session }, login));
    }
    return () => Promise.all(attempts.map((attempt) => attempt()));
  }

  const withPassword = (prefix: string) => async (kind: string) => ({
    login: await fleet.addDevice(`${prefix}-${kind}`),
  });
  const all = (outcome: object) => Object.keys(KINDS).map(() => expect.objectContaining(outcome));

  /** A reload makes the listeners look at their files and at the time, as they do every five seconds. */
  async function pass(durationMs: number): Promise<void> {
    fleet.clock.skip(durationMs);
    await fleet.reload(fleet.text);
  }

  async function replaceList(revoked: Entity[], nextUpdateMs = YEAR_AHEAD_MS): Promise<void> {
    writeFileSync(join(fleet.directory, 'crl.pem'), await revocationList(plant, revoked, nextUpdateMs));
    await pass(0);
  }

  test('a removed device stays out, although its session resumes', async () => {
    const withCertificate = async (kind: string) => {
      const { clientId } = await fleet.addDevice(`certified-${kind}`);
      return { login: { clientId }, certificate: await certified(clientId) };
    };
    for (const prefix of ['removed', 'certified']) {
      const resume = await wakeAll(prefix === 'removed' ? withPassword(prefix) : withCertificate);
      expect(await resume()).toEqual(all({ isResumed: true, isAccepted: true }));
      const names = Object.keys(KINDS).map((kind) => `${prefix}-${kind}`);
      expect(await fleet.polylog(`devices remove ${names.join(' ')} --force`)).toMatchObject({ exitCode: 0 });
      expect(await resume()).toEqual(all({ isResumed: true, isAccepted: false }));
    }
  });

  test('a session ends when its certificate is revoked, or the list expires', async () => {
    const { clientId } = await fleet.addDevice('valve');
    const certificate = await certified(clientId);
    const valve = async () => ({ login: { clientId }, certificate });
    const resume = await wakeAll(valve);
    await replaceList([certificate]);
    expect(await resume()).toEqual(all({ isResumed: false, isAccepted: false }));

    await replaceList([], Date.now() + HOUR_MS);
    const resumeLater = await wakeAll(valve);
    await pass(2 * HOUR_MS);
    expect(await resumeLater()).toEqual(all({ isResumed: false }));
    await replaceList([]);
  });

  test('sessions resume for a day across key rotations, and their secrets are then erased', async () => {
    // The sessions begin shortly before a rotation.
    await pass(9 * HOUR_MS);
    const resume = await wakeAll(withPassword('sleeper'));
    for (const durationMs of [...Array(7).fill(3 * HOUR_MS), 3 * HOUR_MS - 60 * TLS_POLL_MS]) {
      await pass(durationMs);
      expect(await resume()).toEqual(all({ isResumed: true, isAccepted: true }));
    }
    for (let count = 0; count < 4; count++) await pass(3 * HOUR_MS);
    expect(await resume()).toEqual(all({ isResumed: false, isAccepted: true }));
  });
});
