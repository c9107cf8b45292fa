// The server side of the SASL mechanisms. The hub's authenticator verifies the credentials.

import type {
  Authenticator,
  AuthMechanism,
  Login,
  LoginFailure,
  Origin,
  ScramExchange,
} from '../../port/index.ts';
import { parseOAuthBearer, parsePlain } from './sasl-messages.ts';

export type SaslMechanism = Exclude<AuthMechanism, 'mtls'>;
export type SaslExchange = ScramExchange;
type SaslStep = Awaited<ReturnType<SaslExchange['step']>>;

export const SASL_NAMES: Readonly<Record<SaslMechanism, string>> = {
  plain: 'PLAIN',
  'scram-sha-256': 'SCRAM-SHA-256',
  'scram-sha-512': 'SCRAM-SHA-512',
  jwt: 'OAUTHBEARER',
};

const INVALID: LoginFailure = { failed: 'credentials' };

export function startExchange(
  mechanism: SaslMechanism,
  authenticator: Authenticator,
  origin: Origin,
  signal: AbortSignal,
): SaslExchange {
  switch (mechanism) {
    case 'plain':
      return singleStep(parsePlain, ({ user, password }) =>
        authenticator.password(origin, user, password, signal),
      );
    case 'jwt':
      // A bad token fails immediately. Some clients mistake the error challenge of RFC 7628 §3.2.2 for success.
      return singleStep(parseOAuthBearer, ({ token }) => authenticator.jwt(origin, token, signal));
    default:
      return authenticator.scram(origin, mechanism, signal);
  }
}

function singleStep<Credentials extends { readonly authorizationId: string }>(
  parse: (message: Buffer) => Credentials | undefined,
  verify: (credentials: Credentials) => Promise<Login | LoginFailure>,
): SaslExchange {
  return {
    async step(message): Promise<SaslStep> {
      const credentials = parse(message);
      if (credentials === undefined) return INVALID;
      const login = await verify(credentials);
      if (login.failed !== undefined) return login;
      const { authorizationId } = credentials;
      if (authorizationId !== '' && authorizationId !== login.principal.name) return INVALID;
      return { reply: Buffer.alloc(0), login };
    },
  };
}
