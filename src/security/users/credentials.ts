// Gives stored hashes, plaintext passwords from the configuration and unknown users one interface, so that a login
// takes the same steps for all three.
import { createHmac, randomBytes } from 'node:crypto';
import type { ScramMechanism } from '../../../protocols/port/index.ts';
import { type MetaStore, StorageError } from '../../../storage/index.ts';
import {
  formatScramHashes,
  type PasswordHash,
  parseHash,
  parseHashes,
  SCRAM_DIGESTS,
  SCRAM_MECHANISMS,
  type ScramHash,
  splitHashes,
} from '../../config/definitions/password-hashes.ts';
import { deriveScramHash, SALT_BYTES, type ScramParameters } from './hashing.ts';

const SALT_KEY_ENTRY = 'security/salt-key';

export interface Credential<Hash extends PasswordHash = PasswordHash> {
  readonly kind: Hash['kind'];
  readonly iterations: Hash['iterations'];
  /** May decode the hash. */
  readonly parameters: Pick<Hash, 'kind' | 'salt' | 'iterations'>;
  /** The hash or password from which this credential was made, used to detect changes. */
  readonly source: string;
  /** Whether the password is too random to be guessed, and its hash is fast. */
  readonly isGenerated?: boolean;
  hash(): Hash | Promise<Hash>;
}

export function isScram(credential: Credential): credential is Credential<ScramHash> {
  return credential.kind !== 'mosquitto';
}

/** Keeps only the stored text, and decodes it for each login, because a fleet has one for every device. */
class StoredCredential<Hash extends PasswordHash> implements Credential<Hash> {
  readonly kind: Hash['kind'];
  readonly iterations: Hash['iterations'];
  readonly source: string;
  readonly isGenerated: boolean;

  /** @param text the stored form of `hash` */
  constructor(hash: Hash, text: string, isGenerated: boolean) {
    this.kind = hash.kind;
    this.iterations = hash.iterations;
    this.source = text;
    this.isGenerated = isGenerated;
  }

  get parameters(): Hash {
    return this.hash();
  }

  hash(): Hash {
    return parseHash(this.source) as Hash;
  }
}

export class CredentialFactory {
  readonly #saltKey: string;
  readonly #iterations: number;

  constructor(saltKey: string, iterations: number) {
    this.#saltKey = saltKey;
    this.#iterations = iterations;
  }

  fromHashes(text: string, isGenerated = false): Credential[] {
    const texts = splitHashes(text);
    return (parseHashes(text) ?? []).map(
      (hash, index) => new StoredCredential(hash, texts[index]!, isGenerated),
    );
  }

  /** Hashes on first use, so that thousands of `[[user]]` passwords do not delay the start. */
  fromPassword(user: string, password: string): Credential[] {
    return SCRAM_MECHANISMS.map((kind) => {
      const parameters = this.#parameters(user, kind);
      let derived: Promise<ScramHash> | undefined;
      return {
        kind,
        iterations: parameters.iterations,
        parameters,
        // No hash has this prefix.
        source: `password ${password}`,
        hash: () => (derived ??= deriveScramHash(password, parameters)),
      };
    });
  }

  /**
   * Returns a fake credential for an unknown user, which matches no password. Its salt is stable across attempts and
   * restarts, like that of a real user.
   */
  decoy(user: string, kind: ScramMechanism): Credential<ScramHash> {
    const key = randomBytes(SCRAM_DIGESTS[kind].bytes);
    const hash = { ...this.#parameters(user, kind), storedKey: key, serverKey: key };
    return new StoredCredential(hash, formatScramHashes([hash]), false);
  }

  #parameters(user: string, kind: ScramMechanism): ScramParameters {
    const salt = createHmac('sha256', this.#saltKey)
      .update(`${kind}:${user}`)
      .digest()
      .subarray(0, SALT_BYTES);
    return { kind, salt, iterations: this.#iterations };
  }
}

/** Returns the random key from which stable salts are derived, creating it on first use. */
export async function loadSaltKey(metaStore: MetaStore): Promise<string> {
  const key = SALT_KEY_ENTRY;
  const put = [{ key, value: randomBytes(32).toString('base64') }];
  const result = await metaStore.transact({ if: [{ key, absent: true }], put });
  if (result.outcome === 'unknown') throw result.cause;
  const value = (await metaStore.get(key))?.value;
  if (typeof value !== 'string') throw new StorageError('format', `meta entry ${key} is malformed`);
  return value;
}
