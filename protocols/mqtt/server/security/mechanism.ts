// Selects the one mechanism that verifies a CONNECT. Credentials that fail are never retried with another mechanism.
import type { AuthMechanism, ListenerSecurity, ScramMechanism } from '../../../port/index.ts';
import { MqttError, notAuthorized } from '../../errors.ts';
import { REASON } from '../../reason-codes.ts';
import type { ConnectPacket } from '../../wire/packets/connect.ts';

const SCRAM_BY_METHOD: ReadonlyMap<string, ScramMechanism> = new Map([
  ['SCRAM-SHA-256', 'scram-sha-256'],
  ['SCRAM-SHA-512', 'scram-sha-512'],
]);

/** A compact JWS (RFC 7515, section 7.1). `eyJ` is the base64url encoding of the start of its JSON header. */
const JWT = /^eyJ[\w-]+\.[\w-]+\.[\w-]*$/;

/**
 * Returns undefined for an anonymous client.
 * @throws MqttError if the listener accepts nothing that the client presented.
 */
export function selectMechanism(
  { auth = [], anonymous }: ListenerSecurity,
  { authenticationMethod, userName, password }: ConnectPacket,
  hasCertificate: boolean,
  acceptsNameless: boolean,
): AuthMechanism | undefined {
  if (authenticationMethod !== undefined) {
    const scram = SCRAM_BY_METHOD.get(authenticationMethod);
    if (scram !== undefined && auth.includes(scram)) return scram;
    throw new MqttError(
      'authentication',
      REASON.BAD_AUTHENTICATION_METHOD,
      'The authentication method is not enabled on this listener',
    );
  }
  if (auth.length === 0) return undefined;
  const acceptsPlain = auth.includes('plain');
  const hasPassword = password !== undefined && password.length > 0;
  if (hasPassword && auth.includes('jwt') && (!acceptsPlain || JWT.test(password.toString('latin1'))))
    return 'jwt';
  if (hasPassword && acceptsPlain) return 'plain';
  if (hasCertificate && auth.includes('mtls')) return 'mtls';
  if (userName && acceptsPlain) return 'plain';
  if (!userName && !hasPassword && anonymous) return undefined;
  // The login service may decide by the client ID or the address.
  if (acceptsPlain && acceptsNameless) return 'plain';
  throw notAuthorized(`This listener requires authentication by ${auth.join(' or ')}`);
}

export function isScram(mechanism: AuthMechanism | undefined): mechanism is ScramMechanism {
  return mechanism === 'scram-sha-256' || mechanism === 'scram-sha-512';
}
