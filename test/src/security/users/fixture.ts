// Shared inputs of the authentication tests.
import { createHash, createHmac, pbkdf2Sync } from 'node:crypto';
import type { Login, LoginFailure, ScramExchange } from '../../../../protocols/port/index.ts';

export const ORIGIN = { listener: 'mqtt', remoteAddress: '127.0.0.1' };
export const REJECTED = { failed: 'credentials' };
export const OPEN_LISTENER = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n';
export const BASE = `topics.state_partitions = 1\n${OPEN_LISTENER}auth = ["plain"]\n[security]\nlogin_backoff_max = "0s"\n`;

/** Written by mosquitto_passwd 2.0.11 with `-H sha512` and `-H sha512-pbkdf2`. */
export const MOSQUITTO_HASHES = [
  '$6$a/ypYdeqZXPFusmp$jX3uxUKdn5o8YjoL7YMxXYKfvH40ouFq17AiF6OqPOJAGcko9x6Me9zWN5EMJ9b7wlw7WvuCICRVVN0xRT45jg==',
  '$7$101$DXWP+NwwzBnA4yZB$Dq6sFeVGuGtN4kXzTfg/Tx4kDIH41dX4mCKGY8E/SkKOuRVmOGuHYzTlcL4escsiiFVxW+TGGNNhrld3AoeAiQ==',
] as const;
export const MOSQUITTO_PASSWORD = 'pässword 7';

export const userToml = (name: string, password: string): string =>
  `[[user]]\nname = "${name}"\npassword = "${password}"\n`;

export function accepted(result: Login | LoginFailure): Login {
  if (result.failed !== undefined) throw new Error(`the login failed: ${result.failed}`);
  return result;
}

/** Sends the client-first message, and computes the client-final message from the reply. */
export async function beginScram(exchange: ScramExchange, bits: 256 | 512, user: string, password: string) {
  const bare = `n=${user},r=nonce`;
  const first = await exchange.step(Buffer.from(`n,,${bare}`));
  if (first.failed !== undefined) throw new Error('the first SCRAM message was rejected');
  const [nonce, salt = '', iterations] = String(first.reply)
    .split(',')
    .map((field) => field.slice(2));
  const digest = `sha${bits}`;
  const salted = pbkdf2Sync(password, Buffer.from(salt, 'base64'), Number(iterations), bits / 8, digest);
  const key = createHmac(digest, salted).update('Client Key').digest();
  const signature = createHmac(digest, createHash(digest).update(key).digest())
    .update(`${bare},${first.reply},c=biws,r=${nonce}`)
    .digest();
  const proof = Buffer.from(key.map((byte, index) => byte ^ signature[index]!)).toString('base64');
  return { exchange, salt, iterations, final: Buffer.from(`c=biws,r=${nonce},p=${proof}`) };
}
