// Names in JSON Schema and OpenAPI documents. References are followed, so the names of schemas do not matter.
import { buildGraph, type Edge, type NameGraph } from './name-graph.ts';

/** A schema, or an OpenAPI operation, request body or response. */
interface Schema {
  readonly $ref?: string;
  readonly anyOf?: Schema[];
  readonly oneOf?: Schema[];
  readonly allOf?: Schema[];
  readonly properties?: Record<string, Schema>;
  readonly additionalProperties?: Schema | boolean;
  readonly items?: Schema;
  readonly enum?: unknown[];
  readonly const?: unknown;
  readonly parameters?: { in: string; name: string; schema: Schema }[];
  readonly requestBody?: Schema;
  readonly responses?: Record<string, Schema>;
  readonly headers?: Record<string, Schema>;
  readonly content?: Record<string, { schema?: Schema }>;
}

export function configKeys(jsonSchema: string): NameGraph {
  const document: Schema = JSON.parse(jsonSchema);
  return schemaGraph(document, [['config', document]]);
}

export function routes(openApi: string): NameGraph {
  const document: { paths: Record<string, Record<string, Schema>> } = JSON.parse(openApi);
  const operations = Object.entries(document.paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(
      ([method, operation]): Edge<Schema> => [`${method.toUpperCase()} ${path}`, operation],
    ),
  );
  return schemaGraph(document, operations);
}

function schemaGraph(document: object, roots: Edge<Schema>[]): NameGraph {
  const resolve = (schema: Schema): Schema =>
    schema.$ref
      ?.split('/')
      .slice(1)
      .reduce<object>((node, key) => Reflect.get(node, key), document) ?? schema;
  const edge = (label: string, schema: Schema | boolean | undefined): Edge<Schema>[] =>
    typeof schema === 'object' ? [[label, resolve(schema)]] : [];
  const named = (prefix: string, schemas: Record<string, Schema> = {}) =>
    Object.entries(schemas).flatMap(([name, schema]) => edge(prefix + name, schema));
  const edgesOf = (schema: Schema): Edge<Schema>[] => [
    ...[schema.anyOf, schema.oneOf, schema.allOf].flatMap((variants = []) =>
      variants.map(resolve).flatMap(edgesOf),
    ),
    ...named('.', schema.properties),
    ...edge('[key]', schema.additionalProperties),
    ...edge('[]', schema.items),
    ...(schema.enum ?? [schema.const]).flatMap((value) =>
      typeof value === 'string' ? edge(`=${value}`, {}) : [],
    ),
    ...(schema.parameters ?? []).flatMap((parameter) =>
      edge(` ${parameter.in} ${parameter.name}`, parameter.schema),
    ),
    ...edge(' body', schema.requestBody),
    ...named(' ', schema.responses),
    ...named(' header ', schema.headers),
    ...Object.entries(schema.content ?? {}).flatMap(([type, media]) => edge(` ${type}`, media.schema ?? {})),
  ];
  return buildGraph(roots, edgesOf);
}
