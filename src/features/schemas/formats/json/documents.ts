// Resolves `$ref` within a schema, its registered references and the metaschemas. Nothing is fetched.

import { isJsonObject, type Json, type JsonObject } from '../exact-json.ts';
import { invalidSchema, quote } from '../limits.ts';
import { metaschemaAt } from './metaschemas.ts';

export type Draft = 4 | 6 | 7 | 2019 | 2020;

/** A document, or a subschema with its own `$id`. */
export interface Resource {
  readonly uri: string;
  readonly draft: Draft;
  readonly root: Json;
  /** Undefined for a whole document. */
  readonly parent: Resource | undefined;
  readonly anchors: Map<string, JsonObject>;
  /** The names of its `$dynamicAnchor`s, and the empty name if its root has `$recursiveAnchor`. */
  readonly dynamicNames: Set<string>;
}

export interface Located {
  readonly schema: Json;
  readonly resource: Resource;
}

const DEFAULT_BASE = 'schema://registry/';
const URI_LENGTH_MAX = 2_000;
const IDS_MAX = 2_000;
const DRAFTS: readonly [RegExp, Draft][] = [
  [/draft-04/, 4],
  [/draft-06/, 6],
  [/2019-09/, 2019],
  [/2020-12/, 2020],
];
const DATA_KEYWORDS = new Set(['const', 'enum', 'default', 'examples']);
const NAME_MAPS = new Set([
  'properties',
  'patternProperties',
  'definitions',
  '$defs',
  'dependencies',
  'dependentSchemas',
]);

export class Documents {
  readonly root: Located;
  readonly #byUri = new Map<string, Resource>();
  readonly #byName = new Map<string, Resource>();
  readonly #byRoot = new Map<Json, Resource>();
  #ids = 0;

  constructor(schema: Json, references: readonly { name: string; schema: Json }[]) {
    const resource = this.#addDocument(schema, DEFAULT_BASE, 7);
    this.root = { schema, resource };
    for (const { name, schema: referenced } of references) {
      const uri = absolute(name, resource.uri) ?? DEFAULT_BASE;
      this.#byName.set(name.replace(/#$/, ''), this.#addDocument(referenced, uri, resource.draft));
    }
  }

  /** The resource of a subschema of `parent`. */
  resourceOf(schema: Json, parent: Resource): Resource {
    return (isJsonObject(schema) ? this.#byRoot.get(schema) : undefined) ?? parent;
  }

  /** @param holder the subschema that has the reference */
  resolve(ref: string, holder: JsonObject, from: Resource): Located {
    // Before 2019-09, an id beside a `$ref` does not change the base. Schemas that assume it does resolve second.
    const outer = from.draft < 2019 && from.root === holder ? from.parent : undefined;
    const fromOuter = outer && this.#find(ref, outer);
    return (
      fromOuter ??
      this.#find(ref, from) ??
      invalidSchema(
        `$ref ${quote(ref)} is not in the schema or its references. Remote schemas are not fetched.`,
      )
    );
  }

  #find(ref: string, from: Resource): Located | undefined {
    const [address = '', encoded = ''] = ref.split('#', 2);
    let resource =
      address === '' ? from : (this.#byName.get(address) ?? this.#at(absolute(address, from.uri) ?? ''));
    if (resource === undefined) return undefined;
    let fragment = encoded;
    try {
      fragment = decodeURIComponent(encoded);
    } catch {
      // Generators often leave a percent sign unescaped.
    }
    if (fragment !== '' && !fragment.startsWith('/')) {
      const anchored = resource.anchors.get(fragment);
      return anchored && { schema: anchored, resource };
    }
    let schema = resource.root;
    for (const token of fragment.split('/').slice(1)) {
      const key = token.replaceAll('~1', '/').replaceAll('~0', '~');
      if (typeof schema !== 'object' || schema === null || !Object.hasOwn(schema, key)) return undefined;
      schema = (schema as JsonObject)[key] ?? null;
      resource = this.resourceOf(schema, resource);
    }
    return { schema, resource };
  }

  #at(uri: string): Resource | undefined {
    const metaschema = this.#byUri.has(uri) ? undefined : metaschemaAt(uri);
    if (metaschema === undefined) return this.#byUri.get(uri);
    return this.#addDocument(metaschema, uri, 7);
  }

  #addDocument(root: Json, uri: string, draft: Draft): Resource {
    const document = createResource(uri, root, draft, undefined);
    this.#index(root, document);
    const resource = this.resourceOf(root, document);
    if (!this.#byUri.has(uri)) this.#byUri.set(uri, resource);
    return resource;
  }

  #index(schema: Json, parent: Resource): void {
    if (Array.isArray(schema)) for (const item of schema) this.#index(item, parent);
    if (!isJsonObject(schema)) return;
    let resource = parent;
    const id = schema[parent.draft === 4 ? 'id' : '$id'];
    const [address = '', idAnchor] = typeof id === 'string' ? id.split('#', 2) : [];
    if (address !== '' && ++this.#ids > IDS_MAX) invalidSchema(`The schema has more than ${IDS_MAX} ids.`);
    const uri = address === '' ? undefined : absolute(address, parent.uri);
    if (uri !== undefined && (uri !== parent.uri || schema === parent.root)) {
      resource = createResource(uri, schema, parent.draft, schema === parent.root ? undefined : parent);
      this.#byRoot.set(schema, resource);
      if (!this.#byUri.has(uri)) this.#byUri.set(uri, resource);
    }
    for (const anchor of [idAnchor, schema['$anchor'], schema['$dynamicAnchor']])
      if (typeof anchor === 'string') resource.anchors.set(anchor, schema);
    if (typeof schema['$dynamicAnchor'] === 'string') resource.dynamicNames.add(schema['$dynamicAnchor']);
    for (const [keyword, value] of Object.entries(schema)) {
      if (DATA_KEYWORDS.has(keyword)) continue;
      this.#index(NAME_MAPS.has(keyword) && isJsonObject(value) ? Object.values(value) : value, resource);
    }
  }
}

function createResource(uri: string, root: Json, inherited: Draft, parent: Resource | undefined): Resource {
  const dynamicNames = new Set(isJsonObject(root) && root['$recursiveAnchor'] === true ? [''] : []);
  return { uri, draft: draftOf(root, inherited), root, parent, anchors: new Map(), dynamicNames };
}

function draftOf(schema: Json, inherited: Draft): Draft {
  const uri = isJsonObject(schema) ? schema['$schema'] : undefined;
  if (typeof uri !== 'string') return inherited;
  if (/draft-0[0-3]/.test(uri))
    invalidSchema(`$schema ${quote(uri)} is not supported. Use draft 4 or later.`);
  return DRAFTS.find(([pattern]) => pattern.test(uri))?.[1] ?? 7;
}

function absolute(address: string, base: string): string | undefined {
  const bases = [base, DEFAULT_BASE].filter((candidate) => URL.canParse(address, candidate));
  const uri = bases.length > 0 ? new URL(address, bases[0]).href.replace(/#$/, '') : undefined;
  if (uri !== undefined && uri.length > URI_LENGTH_MAX)
    invalidSchema(`URI ${quote(uri)} is longer than ${URI_LENGTH_MAX} characters.`);
  return uri;
}
