// Resolves `$ref` within a schema and its registered references. Nothing is fetched.

import { isJsonObject, type Json, type JsonObject } from '../exact-json.ts';
import { invalidSchema, quote } from '../limits.ts';

export type Draft = 4 | 6 | 7 | 2019 | 2020;

/** A document, or a subschema with its own `$id`. */
export interface Resource {
  readonly uri: string;
  readonly draft: Draft;
  readonly root: Json;
  readonly anchors: Map<string, JsonObject>;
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

  resolve(ref: string, from: Resource): Located {
    const missing = (): never =>
      invalidSchema(
        `$ref ${quote(ref)} is not in the schema or its references. Remote schemas are not fetched.`,
      );
    const [address = '', encoded = ''] = ref.split('#', 2);
    let resource =
      address === ''
        ? from
        : (this.#byName.get(address) ?? this.#byUri.get(absolute(address, from.uri) ?? '') ?? missing());
    let fragment = encoded;
    try {
      fragment = decodeURIComponent(encoded);
    } catch {
      // Generators often leave a percent sign unescaped.
    }
    if (fragment !== '' && !fragment.startsWith('/'))
      return { schema: resource.anchors.get(fragment) ?? missing(), resource };
    let schema = resource.root;
    for (const token of fragment.split('/').slice(1)) {
      const key = token.replaceAll('~1', '/').replaceAll('~0', '~');
      if (typeof schema !== 'object' || schema === null || !Object.hasOwn(schema, key)) missing();
      schema = (schema as JsonObject)[key] ?? null;
      resource = this.resourceOf(schema, resource);
    }
    return { schema, resource };
  }

  /** Resolves `$dynamicRef` or `$recursiveRef` once, with the root schema as the only outer dynamic scope. */
  resolveDynamic(ref: string, from: Resource): Located {
    const target = this.resolve(ref, from);
    const name = ref.split('#')[1] ?? '';
    const isDynamic = (schema: Json | undefined): schema is JsonObject =>
      isJsonObject(schema) &&
      (name === '' ? schema['$recursiveAnchor'] === true : schema['$dynamicAnchor'] === name);
    const { resource } = this.root;
    const outer = name === '' ? resource.root : resource.anchors.get(name);
    return isDynamic(target.schema) && isDynamic(outer) ? { schema: outer, resource } : target;
  }

  #addDocument(root: Json, uri: string, draft: Draft): Resource {
    const document: Resource = { uri, draft: draftOf(root, draft), root, anchors: new Map() };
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
      resource = { uri, draft: draftOf(schema, parent.draft), root: schema, anchors: new Map() };
      this.#byRoot.set(schema, resource);
      if (!this.#byUri.has(uri)) this.#byUri.set(uri, resource);
    }
    for (const anchor of [idAnchor, schema['$anchor'], schema['$dynamicAnchor']])
      if (typeof anchor === 'string') resource.anchors.set(anchor, schema);
    for (const [keyword, value] of Object.entries(schema)) {
      if (DATA_KEYWORDS.has(keyword)) continue;
      this.#index(NAME_MAPS.has(keyword) && isJsonObject(value) ? Object.values(value) : value, resource);
    }
  }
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
