// The registry's bounds. Users share the totals by the rule of `FairShare`.

/** The text, references and metadata of one schema. */
export const SCHEMA_BYTES_MAX = 1024 * 1024;
/** Direct and transitive references of one schema. */
export const REFERENCES_MAX = 100;
export const SUBJECT_LENGTH_MAX = 512;
/** Includes soft-deleted versions. A subject is deleted in one batch. */
export const SUBJECT_VERSIONS_MAX = 1000;
/** The latest further authors of a version. The earlier ones have long had a schema that refers to it. */
export const COAUTHORS_MAX = 100;
export const ID_MAX = 2 ** 31 - 1;

export const TOTAL_LIMITS = {
  subjects: 20_000,
  versions: 100_000,
  settings: 40_000,
  bytes: 64 * 1024 * 1024,
};
export type Resource = keyof typeof TOTAL_LIMITS;

/** The cache of readers takes this share of the heap, up to a maximum. */
export const READER_CACHE_HEAP_SHARE = 1 / 8;
export const READER_CACHE_BYTES_MAX = 256 * 1024 * 1024;
export const LISTED_SCHEMAS_MAX = 1000;
export const LISTED_BYTES_MAX = 16 * 1024 * 1024;
