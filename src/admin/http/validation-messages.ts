// Rewords zod's default messages, which name types and regular expressions, as rules that follow a field's name.

/** The parts of a zod issue, as fastify-type-provider-zod reports it. */
interface Issue {
  readonly keyword: string;
  readonly message?: string | undefined;
  readonly params: Readonly<Record<string, unknown>>;
}

const ZOD_DEFAULT = /^(Invalid|Too (small|big):)/;
const TYPES: Readonly<Record<string, string>> = {
  int: 'a whole number',
  number: 'a number',
  string: 'a string',
  boolean: 'true or false',
  array: 'an array',
  object: 'an object',
  record: 'an object',
};

/** A message that a schema sets itself is returned unchanged. */
export function describeIssue({ keyword, message = 'Invalid', params }: Issue): string {
  if (!ZOD_DEFAULT.test(message)) return message;
  const { expected, values, origin, minimum, maximum, inclusive } = params;
  switch (keyword) {
    case 'invalid_type':
      return message.endsWith('undefined') ? 'is required' : `must be ${TYPES[String(expected)] ?? expected}`;
    case 'invalid_value':
      return `must be one of ${(values as unknown[]).join(', ')}`;
    case 'too_small':
      if (minimum === 1 && (origin === 'string' || origin === 'array')) return 'must not be empty';
      return describeBound(origin, inclusive === false ? 'more than' : 'at least', minimum);
    case 'too_big':
      return describeBound(origin, inclusive === false ? 'less than' : 'at most', maximum);
    default:
      return 'is not in a valid form';
  }
}

function describeBound(origin: unknown, relation: string, bound: unknown): string {
  if (origin === 'string') return `must have ${relation} ${bound} characters`;
  return origin === 'array' ? `must have ${relation} ${bound} items` : `must be ${relation} ${bound}`;
}
