// Describes the schema registry's routes. They follow Confluent's API, and have no route schemas to generate this from.
import type { JsonSchema } from './responses.ts';

export const REGISTRY_TAG = 'schemas';

const MEDIA_TYPE = 'application/vnd.schemaregistry.v1+json';
const text = (description: string) => ({ type: 'string', description });
const integer = (description: string) => ({ type: 'integer', description });
const flag = (description: string) => ({ type: 'boolean', description });

const PARAMETERS: Readonly<Record<string, JsonSchema>> = {
  subject: text('The subject, such as `orders-value`.'),
  version: text('A version number, or `latest`.'),
  id: integer('The schema ID.'),
  guid: text('The schema GUID.'),
  subjectPrefix: text('Only the subjects that start with this.'),
  deleted: flag('Includes soft-deleted versions.'),
  latestOnly: flag('Only the latest version of each subject.'),
  offset: integer('The number of results to skip.'),
  limit: integer('The most results to return.'),
  normalize: flag('Normalizes the schema first.'),
  permanent: flag('Removes a soft-deleted subject or version for good.'),
  verbose: flag('Adds the reasons for an incompatibility.'),
  defaultToGlobal: flag('Returns the global setting if the subject has none.'),
  force: flag('Enters `IMPORT` mode although schemas exist.'),
};

const SCHEMA = {
  schema: text('The text of the schema.'),
  schemaType: { enum: ['AVRO', 'JSON', 'PROTOBUF'], description: 'Default: AVRO.' },
  references: { type: 'array', description: 'Imported schemas, each with `name`, `subject` and `version`.' },
};
const CONFIG = { compatibility: text('Such as `BACKWARD`, `FULL_TRANSITIVE` or `NONE`.') };
const MODE = { mode: text('Such as `READWRITE`, `READONLY` or `IMPORT`.') };
const MAX_ID = { maxId: integer('The highest schema ID that is in use elsewhere.') };
const RENUMBERING = { ...MAX_ID, maxVersion: integer('The highest version that is in use elsewhere.') };

type Route = readonly [route: string, name: string, summary: string, body?: Record<string, JsonSchema>];

// biome-ignore format: one route per line
const ROUTES: readonly Route[] = [
  ['GET /subjects?subjectPrefix&deleted&offset&limit', 'ListSubjects', 'List the subjects.'],
  ['POST /subjects/{subject}?normalize&deleted', 'FindVersion', 'Find the version that has a schema.', SCHEMA],
  ['DELETE /subjects/{subject}?permanent', 'DeleteSubject', 'Delete a subject.'],
  ['POST /subjects/{subject}/renumber', 'Renumber', 'Free version numbers for an import.', RENUMBERING],
  ['GET /subjects/{subject}/versions?deleted&offset&limit', 'ListVersions', "List a subject's versions."],
  ['POST /subjects/{subject}/versions?normalize', 'Register', 'Register a schema, and get its ID.', SCHEMA],
  ['GET /subjects/{subject}/versions/{version}?deleted', 'GetVersion', 'Get a version.'],
  ['DELETE /subjects/{subject}/versions/{version}?permanent', 'DeleteVersion', 'Delete a version.'],
  ['GET /subjects/{subject}/versions/{version}/schema?deleted', 'GetVersionText', "Get the text of a version's schema."],
  ['GET /subjects/{subject}/versions/{version}/referencedby', 'ListReferrers', 'List the IDs of the schemas that refer to a version.'],
  ['POST /compatibility/subjects/{subject}/versions?verbose', 'CheckSubject', 'Check whether a schema could be registered.', SCHEMA],
  ['POST /compatibility/subjects/{subject}/versions/{version}?verbose', 'CheckVersion', 'Check a schema against one version.', SCHEMA],
  ['GET /schemas?subjectPrefix&deleted&latestOnly&offset&limit', 'ListSchemas', 'List the schemas of all subjects.'],
  ['GET /schemas/types', 'ListTypes', 'List the schema types.'],
  ['GET /schemas/ids/{id}', 'GetSchema', 'Get a schema by its ID.'],
  ['GET /schemas/ids/{id}/schema', 'GetSchemaText', 'Get the text of a schema.'],
  ['GET /schemas/ids/{id}/subjects?deleted', 'ListSchemaSubjects', 'List the subjects that have a schema.'],
  ['GET /schemas/ids/{id}/versions?deleted', 'ListSchemaVersions', 'List the versions that have a schema.'],
  ['GET /schemas/guids/{guid}', 'GetSchemaByGuid', 'Get a schema by its GUID.'],
  ['GET /schemas/guids/{guid}/ids', 'ListGuidIds', 'Get the ID for a GUID.'],
  ['PUT /schemas/max-id', 'ReserveIds', 'Reserve the IDs up to a number.', MAX_ID],
  ['GET /contexts', 'ListContexts', 'List the contexts. There is only the default one.'],
  ['GET /config', 'GetConfig', 'Get the global compatibility level.'],
  ['PUT /config', 'SetConfig', 'Set the global compatibility level.', CONFIG],
  ['DELETE /config', 'DeleteConfig', 'Reset the global compatibility level.'],
  ['GET /config/{subject}?defaultToGlobal', 'GetSubjectConfig', "Get a subject's compatibility level."],
  ['PUT /config/{subject}', 'SetSubjectConfig', "Set a subject's compatibility level.", CONFIG],
  ['DELETE /config/{subject}', 'DeleteSubjectConfig', "Reset a subject's compatibility level."],
  ['GET /mode', 'GetMode', 'Get the global mode.'],
  ['PUT /mode?force', 'SetMode', 'Set the global mode.', MODE],
  ['DELETE /mode', 'DeleteMode', 'Reset the global mode.'],
  ['GET /mode/{subject}?defaultToGlobal', 'GetSubjectMode', "Get a subject's mode."],
  ['PUT /mode/{subject}?force', 'SetSubjectMode', "Set a subject's mode.", MODE],
  ['DELETE /mode/{subject}', 'DeleteSubjectMode', "Reset a subject's mode."],
];

const RESPONSES = {
  200: { description: "As in Confluent's schema registry API." },
  default: {
    description: 'An error.',
    content: objectContent({ error_code: integer("Confluent's error code."), message: text('The cause.') }),
  },
};

function objectContent(properties: Record<string, JsonSchema>): JsonSchema {
  const [first] = Object.keys(properties);
  return { [MEDIA_TYPE]: { schema: { type: 'object', properties, required: [first] } } };
}

export function registryPaths(): JsonSchema {
  const paths: Record<string, Record<string, JsonSchema>> = {};
  for (const [route, name, summary, body] of ROUTES) {
    const [method = '', path = '', query] = route.split(/[ ?]/);
    const parameters = [
      ...Array.from(path.matchAll(/\{(\w+)\}/g), ([, name = '']) => ({ name, in: 'path', required: true })),
      ...(query?.split('&') ?? []).map((name) => ({ name, in: 'query' })),
    ];
    paths[path] ??= {};
    paths[path][method.toLowerCase()] = {
      operationId: `registry${name}`,
      summary,
      tags: [REGISTRY_TAG],
      'x-role': 'user',
      parameters: parameters.map((parameter) => ({ ...parameter, schema: PARAMETERS[parameter.name] })),
      ...(body && { requestBody: { required: true, content: objectContent(body) } }),
      responses: RESPONSES,
    };
  }
  return paths;
}
