// The schema registry's responses, which follow Confluent's REST API.
import { path } from '../api/client.ts';
import { indentJson } from '../format/payload.ts';

export const TYPE_NAMES = { AVRO: 'Avro', JSON: 'JSON Schema', PROTOBUF: 'Protobuf' };

export interface SubjectVersion {
  subject: string;
  version: number;
}

export interface Schema {
  /** Absent for Avro. */
  schemaType?: keyof typeof TYPE_NAMES;
  schema: string;
  references?: (SubjectVersion & { name: string })[];
}

export interface RegisteredVersion extends Schema, SubjectVersion {
  id: number;
  guid?: string;
}

export function versionUrl(subject: string, version: number | string): string {
  return path`/subjects/${subject}/versions/${version}`;
}

/** Avro and JSON schemas are stored on one line. */
export function schemaText({ schema }: Schema): string {
  return indentJson(schema) ?? schema;
}

/** The topic that a subject belongs to under the default naming strategy. */
export function topicOf(subject: string): string | undefined {
  return /^(.+)-(?:key|value)$/.exec(subject)?.[1];
}
