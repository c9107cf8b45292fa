// Finds the members of a JSON Schema that are not keywords. Validators ignore them, so a misspelt keyword checks nothing.
import type { Node } from 'jsonc-parser';

/** Keywords whose value is a schema or a list of schemas. */
const APPLICATORS =
  `additionalItems additionalProperties allOf anyOf contains contentSchema else if items not oneOf
  prefixItems propertyNames then unevaluatedItems unevaluatedProperties`.split(/\s+/);
/** Keywords whose value maps names to schemas. */
const MAPS = '$defs definitions dependencies dependentSchemas patternProperties properties'.split(' ');
const OTHERS =
  `$anchor $comment $dynamicAnchor $dynamicRef $id $recursiveAnchor $recursiveRef $ref $schema $vocabulary
  const contentEncoding contentMediaType default dependentRequired deprecated description enum examples exclusiveMaximum
  exclusiveMinimum format id maxContains maximum maxItems maxLength maxProperties minContains minimum minItems minLength
  minProperties multipleOf pattern readOnly required title type uniqueItems writeOnly`.split(/\s+/);
const KEYWORDS = new Set([...APPLICATORS, ...MAPS, ...OTHERS]);
/** Deliberate extensions, such as `x-unit` and Kafka Connect's `connect.type`. */
const EXTENSION = /^x-|[.:]/;

const WARNINGS_MAX = 10;

export const isKeyword = (name: string): boolean => KEYWORDS.has(name);

/** Each warning comes with the position of its member in the schema's text. */
export function keywordWarnings(schema: Node): { offset: number; message: string }[] {
  return [...unknownKeywords(schema)].slice(0, WARNINGS_MAX).map(({ offset, value }) => ({
    offset,
    message: `${JSON.stringify(value)} is not a JSON Schema keyword, so it checks nothing.`,
  }));
}

/** Yields the name nodes, in the order of the file. */
function* unknownKeywords(schema: Node): Generator<Node> {
  if (schema.type === 'array') for (const item of schema.children!) yield* unknownKeywords(item);
  if (schema.type !== 'object') return;
  for (const { children } of schema.children!) {
    const [name, value] = children as [Node, Node];
    if (APPLICATORS.includes(name.value)) yield* unknownKeywords(value);
    else if (MAPS.includes(name.value) && value.type === 'object')
      for (const entry of value.children!) yield* unknownKeywords(entry.children![1]!);
    else if (!isKeyword(name.value) && !EXTENSION.test(name.value)) yield name;
  }
}
