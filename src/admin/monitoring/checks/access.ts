// Checks of logins, access rules and quotas.
import { formatWait } from '../../format-wait.ts';
import { denialProblem } from '../../security/denials.ts';
import { endingPasswordsProblem } from '../password-problem.ts';
import { type CheckContext, error, type Problem, pageLink, warning } from './problem.ts';

/** Fewer failures per minute are probably typing errors. */
const FAILED_LOGINS_MIN = 3;

export function* throttledWriters({ target: { hub } }: CheckContext): Generator<Problem> {
  for (const { user, clientId, key, rate, durationMs } of hub.quotas.throttledWriters()) {
    const client = clientId === '' || clientId === user ? '' : `client ${JSON.stringify(clientId)} of `;
    const message =
      `${client}user ${JSON.stringify(user)} has been held to its ${key} of ${rate} per second for ${formatWait(durationMs)}. ` +
      'Unless it is sending a backlog, repair it or raise its quota';
    const link = hub.users.devices.added.has(user)
      ? pageLink('devices', { id: clientId || user })
      : pageLink('security');
    yield warning('writer-throttled', message, link);
  }
}

/** Omits the user and the reason, which would tell a viewer which users exist. */
export function* failedLogins({ target, lastMinute }: CheckContext): Generator<Problem> {
  const failed = lastMinute.reduce((sum, sample) => sum + sample.failedLogins, 0);
  const last = target.hub.authenticator.lastRejected?.();
  if (failed < FAILED_LOGINS_MIN || last === undefined) return;
  const { listener, remoteAddress, clientId } = last;
  const source = `${clientId ? `client "${clientId}" at ` : ''}${remoteAddress} on listener "${listener}"`;
  const isMqtt = target
    .listeners()
    .some(({ name, protocol }) => name === listener && protocol.startsWith('mqtt'));
  const link = isMqtt ? pageLink('devices', { state: 'refused' }) : pageLink('security');
  yield warning(
    'logins-failing',
    `failed logins in the last minute: ${failed}, the last from ${source}`,
    link,
  );
}

export function* endingPasswords({ target: { hub } }: CheckContext): Generator<Problem> {
  const message = endingPasswordsProblem(hub);
  if (message !== undefined)
    yield warning('old-passwords-ending', message, pageLink('devices', { logins: 'changing' }));
}

export async function* deniedRequests({ target: { hub }, principal }: CheckContext): AsyncGenerator<Problem> {
  const mqtt = await denialProblem(hub, principal, 'mqtt');
  if (mqtt !== undefined)
    yield warning('mqtt-access-denied', mqtt.message, pageLink('devices', { id: mqtt.clientId! }));
  const creation = await denialProblem(hub, principal, 'other');
  if (creation !== undefined) yield warning('topic-creation-denied', creation.message, pageLink('topics'));
}

export function* loginService({ target }: CheckContext): Generator<Problem> {
  const reason = target.hub.authenticator.serviceFailure?.();
  if (reason === undefined) return;
  yield error(
    'login-service-failing',
    `the login service failed in the last minute: ${reason}`,
    pageLink('security'),
  );
}
