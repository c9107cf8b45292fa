import type { SaslLogin } from '../../../protocols/kafka/client/connection.ts';
import type { Credentials } from './options.ts';

export function kafkaLoginOf(credentials: Credentials, usesTls: boolean): SaslLogin | undefined {
  // By default, the password is never sent unencrypted.
  const { user = '', password, token, mechanism = usesTls ? 'plain' : 'scram-sha-256' } = credentials;
  if (token !== undefined) return { mechanism: 'oauthbearer', token };
  return password === undefined ? undefined : { mechanism, user, password };
}
