// Probes of `[security.http]`.
import type { ServerResponse } from 'node:http';
import { onTestFinished, vi } from 'vitest';
import { ServiceClient } from '../../../../src/security/http-logins/service-client.ts';
import { passwordOf } from '../../../protocols/mqtt/server/security/credentials.ts';
import { startMockService } from '../../security/http-logins/mock-service.ts';
import { accepted, ORIGIN } from '../../security/users/fixture.ts';
import { each, type ProbedHub, type Probes, probe } from './probe.ts';

export const loginService = await startMockService();
const SERVICE = { 'security.http.url': loginService.url };
const file = 'src/security/http-logins/logins.slow.test.ts';

const logIn = async ({ hub }: ProbedHub, user: string) =>
  accepted(await hub.authenticator.password(ORIGIN, user, Buffer.from(passwordOf(user))));

/** Logs in under a new name, and returns the requests that the service received. */
async function requestsFor(hub: ProbedHub, logins: number) {
  const user = hub.newName();
  for (let count = 0; count < logins; count++) await logIn(hub, user);
  return loginService.requestsOf(user).map(({ request }) => request);
}

/** Returns the most requests in progress for two simultaneous logins of one user. */
function overlapping(hub: ProbedHub) {
  const spy = vi.spyOn(ServiceClient.prototype, 'post');
  onTestFinished(() => spy.mockRestore());
  let uses = 0;
  return async () => {
    // Under the new value, the service responds only when it has both requests.
    const [user, awaited] = [hub.newName(), ++uses];
    const held: ServerResponse[] = [];
    let [answered, most] = [0, 0];
    spy.mockClear();
    loginService.replies.set(user, (response: ServerResponse) => {
      most = Math.max(most, spy.mock.calls.length - answered);
      if (held.push(response) < awaited) return;
      answered += held.length;
      for (const waiting of held.splice(0)) waiting.end('{"result":"allow"}');
    });
    await Promise.all([logIn(hub, user), logIn(hub, user)]);
    return most;
  };
}

export const HTTP_LOGIN_PROBES: Probes = {
  'security.http.url': probe(
    ['/a', '/b'].map((path) => new URL(path, loginService.url).href) as [string, string],
    ['/a', '/b'],
    (hub) => async () => (await requestsFor(hub, 1))[0]?.url,
  ),
  'security.http.headers': probe(
    [['X-Key: a'], ['X-Key: b']],
    ['a', 'b'],
    (hub) => async () => (await requestsFor(hub, 1))[0]?.headers['x-key'],
    SERVICE,
  ),
  'security.http.allow_empty_password': probe(
    [false, true],
    ['credentials', 'accepted'],
    (hub) => async () => {
      const token = hub.newName();
      loginService.replies.set(token, (response: ServerResponse) => response.end('{"result":"allow"}'));
      return (await hub.hub.authenticator.password(ORIGIN, token, Buffer.alloc(0))).failed ?? 'accepted';
    },
    SERVICE,
  ),
  'security.http.cache_ttl': probe(
    ['1h', '0s'],
    [1, 2],
    (hub) => async () => (await requestsFor(hub, 2)).length,
    SERVICE,
  ),
  // One user may have an eighth of the requests.
  'security.http.concurrency': probe([8, 16], [1, 2], overlapping, {
    ...SERVICE,
    'security.http.cache_ttl': '0s',
  }),
  'security.http.timeout': {
    file,
    title: 'closes an MQTT connection without CONNACK when the response does not end in time',
  },
  ...each(
    ['ca', 'cert', 'key'].map((key) => `security.http.tls.${key}`),
    { file, title: 'verifies the certificate of the service, and presents a client certificate' },
  ),
};
