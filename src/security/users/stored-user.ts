// The MetaStore entry of a user.
import * as z from 'zod';
import { parseHashes, SCRAM_MECHANISMS } from '../../config/definitions/password-hashes.ts';
import { ROLES } from '../../config/definitions/user-names.ts';

const storedTokenSchema = z.object({
  id: z.string(),
  label: z.string(),
  hash: z.string(),
  createdAtMs: z.number(),
  expiresAtMs: z.number().optional(),
});

const passwordFields = {
  passwordHash: z
    .string()
    .refine((text) => parseHashes(text) !== undefined)
    .optional(),
  /** The hash is one round of SHA-512 over a generated password. */
  isGenerated: z.literal(true).optional(),
  /** The hub derived both SCRAM hashes from one password. */
  isDerivedPair: z.literal(true).optional(),
  /** The SCRAM hash that was set after the other one. Password logins use it. */
  lastMechanism: z.enum(SCRAM_MECHANISMS).optional(),
};

const storedUserSchema = z.object({
  /** An entry with source `file` holds only the API tokens of a `[[user]]`. */
  source: z.enum(['file', 'runtime']),
  role: z.enum(ROLES).optional(),
  ...passwordFields,
  /** A device's new password, which replaces the other at its first use or at `oldUntilMs`. */
  next: z.object({ ...passwordFields, oldUntilMs: z.number().optional() }).optional(),
  /** Whether a device has logged in with the password that a change gave it. */
  isUsed: z.boolean().optional(),
  tokens: z.array(storedTokenSchema).readonly(),
  /** The highest forgotten generation at the user's creation. A restore tells it from a former user of the name by this. */
  createdAfter: z.number().optional(),
  /** Marks the user as a device. */
  addedAtMs: z.number().optional(),
  /** Makes the entry the tombstone of a removed device. */
  removedAtMs: z.number().optional(),
  /** The `addedAtMs` of a removed device. */
  formerlyAddedAtMs: z.number().optional(),
  /** Whether the removal also stored deny rules. */
  hasDenyRules: z.boolean().optional(),
});

export type StoredToken = z.output<typeof storedTokenSchema>;
export type StoredUser = z.output<typeof storedUserSchema>;
export type StoredPassword = Pick<StoredUser, keyof typeof passwordFields>;

/** Shared by all users without tokens. */
export const NO_TOKENS: readonly StoredToken[] = Object.freeze([]);

/** @throws if the entry is malformed */
export function parseStoredUser(value: unknown): StoredUser {
  const user = storedUserSchema.parse(value);
  if (user.tokens.length === 0) user.tokens = NO_TOKENS;
  return user;
}

/** Makes this the user's only password. */
export function withPassword(
  user: StoredUser,
  { passwordHash, isGenerated, isDerivedPair, lastMechanism }: StoredPassword,
  isUsed?: boolean,
): StoredUser {
  return { ...user, passwordHash, isGenerated, isDerivedPair, lastMechanism, isUsed, next: undefined };
}
