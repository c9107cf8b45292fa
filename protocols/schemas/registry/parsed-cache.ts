// Resolves references, parses schemas and caches the results.

import type { SchemaReference } from '../../port/index.ts';
import {
  loadFormat,
  type ParsedSchema,
  type ResolvedReference,
  SchemaError,
  type SchemaFormat,
} from '../formats/schema-format.ts';
import { invalidSchema } from './errors.ts';
import { PARSED_CACHE_SIZE_MAX, PARSED_SIZE_MIN, REFERENCES_MAX } from './limits.ts';
import type { Pace } from './pacer.ts';
import type { SchemaContent } from './records.ts';
import type { RegistryState, StoredSchema } from './state.ts';

interface Entry {
  readonly parsed: ParsedSchema;
  readonly size: number;
  /** The reference bit of second-chance eviction. */
  isUsed: boolean;
}

/** A stored schema and its references never change, so entries need no invalidation. */
export class ParsedCache {
  readonly #entries = new Map<StoredSchema, Entry>();
  #size = 0;

  get(schema: StoredSchema): ParsedSchema | undefined {
    const entry = this.#entries.get(schema);
    if (entry !== undefined) entry.isUsed = true;
    return entry?.parsed;
  }

  /** @throws RegistryError `invalid-schema` */
  async load(state: RegistryState, schema: StoredSchema, pace?: Pace): Promise<ParsedSchema> {
    const format = await loadFormat(schema.type);
    const parse = () => this.#parse(state, schema, format);
    return this.get(schema) ?? (pace === undefined ? parse() : pace(parse));
  }

  #parse(state: RegistryState, schema: StoredSchema, format: SchemaFormat): ParsedSchema {
    // Another caller may have parsed it while this one waited.
    const cached = this.get(schema);
    if (cached !== undefined) return cached;
    const { references, size } = resolveReferences(state, schema);
    const entry = {
      parsed: reportingErrors(() => format.parse(schema.text, references)),
      size: Math.max(size, PARSED_SIZE_MIN),
      isUsed: true,
    };
    this.#makeRoom(entry.size);
    this.#entries.set(schema, entry);
    this.#size += entry.size;
    return entry.parsed;
  }

  #makeRoom(size: number): void {
    for (const [schema, entry] of this.#entries) {
      if (this.#size + size <= PARSED_CACHE_SIZE_MAX) return;
      this.#entries.delete(schema);
      if (entry.isUsed) this.#entries.set(schema, { ...entry, isUsed: false });
      else this.#size -= entry.size;
    }
  }
}

/** Parses a schema that is not stored. @throws RegistryError `invalid-schema` */
export async function parseContent(
  state: RegistryState,
  content: SchemaContent,
  pace: Pace,
): Promise<ParsedSchema> {
  const { references } = resolveReferences(state, content);
  const format = await loadFormat(content.type);
  return pace(() => reportingErrors(() => format.parse(content.text, references)));
}

function reportingErrors(parse: () => ParsedSchema): ParsedSchema {
  try {
    return parse();
  } catch (error) {
    throw error instanceof SchemaError ? invalidSchema(error.message) : error;
  }
}

/** A schema that is reached by several paths is resolved and counted once. The formats limit the total size. */
function resolveReferences(
  state: RegistryState,
  root: SchemaContent,
): { references: ResolvedReference[]; size: number } {
  const resolved = new Map<StoredSchema, ResolvedReference[]>();
  let size = root.text.length;
  let count = 0;
  const resolve = (references: readonly SchemaReference[]): ResolvedReference[] =>
    references.map(({ name, subject, version }) => {
      const schema = state.version(subject, version)?.schema;
      const target = `version ${version} of subject ${JSON.stringify(subject)}`;
      if (schema === undefined) throw invalidSchema(`It refers to ${target}, which does not exist.`);
      if (schema.type !== root.type)
        throw invalidSchema(`It refers to ${target}, which has the type ${schema.type}.`);
      if (!resolved.has(schema)) {
        if (++count > REFERENCES_MAX) throw invalidSchema(`It has more than ${REFERENCES_MAX} references.`);
        size += schema.text.length;
        resolved.set(schema, resolve(schema.references));
      }
      return { name, text: schema.text, references: resolved.get(schema)! };
    });
  const references = resolve(root.references);
  return { references, size };
}
