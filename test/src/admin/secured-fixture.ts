// The admin fixture with security enabled. It has one user per role, named after it, and `user`, who has none.
import { type AdminFixture, openAdmin } from './admin-fixture.ts';

export const PASSWORD = 'correct:horse ü';

const USERS = ['user', 'viewer', 'operator', 'admin']
  .map(
    (name) =>
      `[[user]]\nname = "${name}"\npassword = "${PASSWORD}"\n${name === 'user' ? '' : `role = "${name}"\n`}`,
  )
  .join('');

export function basic(user: string, password = PASSWORD): { authorization: string } {
  return { authorization: `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}` };
}

export function listenerToml(name: string, protocol: string, settings: string): string {
  return `[[listener]]\nname = "${name}"\nprotocol = "${protocol}"\nbind = "127.0.0.1:0"\n${settings}\n`;
}

export function addressOf({ broker }: AdminFixture, listener: string): string {
  return `127.0.0.1:${broker.listeners().find(({ name }) => name === listener)!.port}`;
}

export function openSecuredAdmin(toml = ''): Promise<AdminFixture> {
  return openAdmin({ listenerToml: 'auth = ["plain"]\n', toml: USERS + toml });
}
