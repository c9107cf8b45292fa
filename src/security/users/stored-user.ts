// The MetaStore entry of a user.
import * as z from 'zod';
import { parseHashes } from '../../config/definitions/password-hashes.ts';
import { ROLES } from '../../config/definitions/user-names.ts';

const storedTokenSchema = z.object({
  id: z.string(),
  label: z.string(),
  hash: z.string(),
  createdAtMs: z.number(),
  expiresAtMs: z.number().optional(),
});

export const storedUserSchema = z.object({
  /** An entry with source `file` holds only the API tokens of a `[[user]]`. */
  source: z.enum(['file', 'runtime']),
  role: z.enum(ROLES).optional(),
  passwordHash: z
    .string()
    .refine((text) => parseHashes(text) !== undefined)
    .optional(),
  tokens: z.array(storedTokenSchema),
  /** Marks the user as a device. */
  addedAtMs: z.number().optional(),
  /** Makes the entry the tombstone of a removed device. Releases before 0.8.0 read it as a user without a password. */
  removedAtMs: z.number().optional(),
});

export type StoredToken = z.output<typeof storedTokenSchema>;
export type StoredUser = z.output<typeof storedUserSchema>;
