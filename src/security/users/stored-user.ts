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
});

export type StoredToken = z.output<typeof storedTokenSchema>;
export type StoredUser = z.output<typeof storedUserSchema>;
