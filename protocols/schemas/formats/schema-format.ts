// The entry to the schema formats. They do no I/O, and each loads its libraries on first use.

import type { SchemaFormat, SchemaType } from './parsed-schema.ts';

export {
  type DecodedValue,
  describeViolation,
  type ParsedSchema,
  type ResolvedReference,
  SCHEMA_TYPES,
  SchemaError,
  type SchemaFormat,
  type SchemaType,
  type Violation,
} from './parsed-schema.ts';

export async function loadFormat(type: SchemaType): Promise<SchemaFormat> {
  if (type === 'JSON') return import('./json/format.ts');
  return type === 'AVRO' ? import('./avro/format.ts') : import('./protobuf/format.ts');
}
