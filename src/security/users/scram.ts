// The server's SCRAM messages and proof check (RFC 5802, RFC 7677), without channel binding.
import { isUtf8 } from 'node:buffer';
import { createHash, createHmac, timingSafeEqual } from 'node:crypto';
import { decodeBase64, SCRAM_DIGESTS, type ScramHash } from '../../config/definitions/password-hashes.ts';
import type { ScramParameters } from './hashing.ts';

const MESSAGE_BYTES_MAX = 4096;
const CLIENT_FIRST =
  /^([ny],(?:a=([^,]+))?,)(n=([^,]+),r=([\x21-\x2b\x2d-\x7e]+)(?:,(?!m=)[A-Za-z]+=[^,]+)*)$/;
const CLIENT_FINAL = /^(c=([^,]+),r=([^,]+)(?:,(?!m=)[A-Za-z]+=[^,]+)*),p=([^,]+)$/;

export interface ClientFirst {
  readonly user: string;
  readonly gs2Header: string;
  /** The message without its GS2 header: `client-first-message-bare` in RFC 5802. */
  readonly bare: string;
  readonly clientNonce: string;
}

export interface Challenge extends ClientFirst {
  /** The client's nonce followed by the server's. */
  readonly nonce: string;
  readonly serverFirst: string;
}

/** Returns undefined if the message is malformed or asks to act as another user. */
export function parseClientFirst(message: Buffer): ClientFirst | undefined {
  const match = CLIENT_FIRST.exec(textOf(message));
  if (match === null) return undefined;
  const [, gs2Header = '', authorizationId, bare = '', name = '', clientNonce = ''] = match;
  if (/=(?!2C|3D)/.test(name) || (authorizationId ?? name) !== name) return undefined;
  return { user: name.replaceAll('=2C', ',').replaceAll('=3D', '='), gs2Header, bare, clientNonce };
}

export function createChallenge(
  first: ClientFirst,
  { salt, iterations }: ScramParameters,
  serverNonce: string,
): Challenge {
  const nonce = first.clientNonce + serverNonce;
  return { ...first, nonce, serverFirst: `r=${nonce},s=${salt.toString('base64')},i=${iterations}` };
}

/** Returns the server-final message, or undefined if the client has not proved that it knows the password. */
export function verifyClientFinal(
  message: Buffer,
  challenge: Challenge,
  hash: ScramHash,
): Buffer | undefined {
  const [, withoutProof, binding, nonce, proofText] = CLIENT_FINAL.exec(textOf(message)) ?? [];
  const { algorithm, bytes } = SCRAM_DIGESTS[hash.kind];
  const proof = decodeBase64(proofText);
  if (proof?.length !== bytes || binding !== Buffer.from(challenge.gs2Header).toString('base64'))
    return undefined;
  // Older librdkafka versions repeat their own nonce in front of the combined one.
  if (nonce !== challenge.nonce && nonce !== challenge.clientNonce + challenge.nonce) return undefined;
  const authMessage = `${challenge.bare},${challenge.serverFirst},${withoutProof}`;
  const clientSignature = createHmac(algorithm, hash.storedKey).update(authMessage).digest();
  const clientKey = proof.map((byte, index) => byte ^ clientSignature[index]!);
  if (!timingSafeEqual(createHash(algorithm).update(clientKey).digest(), hash.storedKey)) return undefined;
  return Buffer.from(`v=${createHmac(algorithm, hash.serverKey).update(authMessage).digest('base64')}`);
}

function textOf(message: Buffer): string {
  return message.length <= MESSAGE_BYTES_MAX && isUtf8(message) && !message.includes(0)
    ? message.toString()
    : '';
}
