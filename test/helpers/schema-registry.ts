// A client of the schema registry's REST API, and small schemas.

export interface RegistryReply {
  readonly status: number;
  // biome-ignore lint/suspicious/noExplicitAny: tests read arbitrary fields
  readonly body: any;
}

export type RegistryCall = (route: string, body?: unknown) => Promise<RegistryReply>;

/** Returns a function that sends a route such as `GET /subjects`, with the headers of Confluent's clients. */
export function registryAt(url: string, authorization?: string): RegistryCall {
  return async (route, body) => {
    const [method = '', path] = route.split(' ');
    const response = await fetch(`${url}${path}`, {
      method,
      headers: {
        'content-type': 'application/vnd.schemaregistry.v1+json',
        ...(authorization !== undefined && { authorization }),
      },
      ...(body !== undefined && { body: typeof body === 'string' ? body : JSON.stringify(body) }),
    });
    return { status: response.status, body: await response.json() };
  };
}

/** An Avro record with string fields. A name that ends in `?` has a default. */
export function avro(name: string, ...fields: string[]): { schema: string } {
  const fieldOf = (field: string) => ({
    name: field.replace('?', ''),
    type: 'string',
    ...(field.endsWith('?') && { default: '' }),
  });
  return { schema: JSON.stringify({ type: 'record', name, fields: fields.map(fieldOf) }) };
}

/** An Avro record that contains the record `name`, which is version 1 of `subject`. */
export function avroReferringTo(name: string, subject: string): object {
  return {
    schema: JSON.stringify({ type: 'record', name: `Has${name}`, fields: [{ name: 'part', type: name }] }),
    references: [{ name, subject, version: 1 }],
  };
}
