// A traversable view of the zod schema, used to resolve overrides, suggest keys and list defaults.
import type * as z from 'zod';

export type SchemaNode = TableNode | TableArrayNode | ValueNode;

/** `[section]`, or `{ … }` as a value. */
export interface TableNode {
  readonly kind: 'table';
  /** Whether the table's defaults apply only if the table is present. */
  readonly optional: boolean;
  readonly keys: ReadonlyMap<string, SchemaNode>;
}

/** `[[section]]`: elements are found by their `name`. */
export interface TableArrayNode {
  readonly kind: 'tables';
  readonly element: TableNode;
}

export interface ValueNode {
  readonly kind: 'value';
  readonly type: 'number' | 'boolean' | 'string' | 'number-or-string' | 'list' | 'map';
  /** The items of a `list`, which are strings or numbers, or the values of a `map`, whose keys the user chooses. */
  readonly item?: ValueNode;
  /** The type as shown to users, such as `duration`, `size` or `kafka | mqtt | http`. */
  readonly form: string;
  readonly choices: readonly string[];
  /** The default before unit conversion, if any. */
  readonly default: unknown;
  readonly required: boolean;
  readonly description: string;
  /** Whether a change requires a restart. */
  readonly restart: boolean;
  /** Whether the value must never be displayed. */
  readonly secret: boolean;
}

export type Path = readonly (string | number)[];

/** A reload needs the tree several times, and once more for each listener. */
const trees = new WeakMap<z.ZodType, SchemaNode>();

/** @throws TypeError if the schema uses an unsupported zod type */
export function schemaTree(schema: z.ZodType): SchemaNode {
  return trees.getOrInsertComputed(schema, () => buildTree(schema));
}

function buildTree(schema: z.ZodType): SchemaNode {
  const { inner, required, fallback, description, form, restart, secret } = unwrap(schema);
  const definition = inner.def;
  const common = { kind: 'value', default: fallback, required, description, restart, secret } as const;
  switch (definition.type) {
    case 'object': {
      const keys = new Map<string, SchemaNode>();
      for (const [key, value] of Object.entries((definition as z.core.$ZodObjectDef).shape)) {
        // zod's core type does not express that the children of a classic schema are classic schemas.
        keys.set(key, schemaTree(value as z.ZodType));
      }
      return { kind: 'table', optional: !required && fallback === undefined, keys };
    }
    case 'array': {
      const element = schemaTree((definition as z.core.$ZodArrayDef).element as z.ZodType);
      if (element.kind === 'table') return { kind: 'tables', element };
      if (element.kind !== 'value' || (element.type !== 'string' && element.type !== 'number')) {
        throw new TypeError('a configuration array must contain tables, strings or numbers');
      }
      return { ...common, type: 'list', item: element, form: form ?? 'list of strings', choices: [] };
    }
    case 'record': {
      const item = schemaTree((definition as z.core.$ZodRecordDef).valueType as z.ZodType) as ValueNode;
      return { ...common, type: 'map', item, form: form ?? 'table', choices: [] };
    }
    case 'enum': {
      const choices = Object.values((definition as z.core.$ZodEnumDef).entries).map(String);
      return { ...common, type: 'string', form: choices.join(' | '), choices };
    }
    default: {
      const type = valueType(definition.type);
      const plainForm = { number: 'integer', boolean: 'true or false', string: 'string' } as const;
      const displayType = form ?? (type === 'number-or-string' ? 'number or string' : plainForm[type]);
      return { ...common, type, form: displayType, choices: [] };
    }
  }
}

function valueType(type: string): Exclude<ValueNode['type'], 'list' | 'map'> {
  if (type === 'number' || type === 'boolean' || type === 'string') return type;
  if (type === 'union') return 'number-or-string';
  throw new TypeError(`unsupported configuration type ${type}`);
}

/** Strips default, optional and transform wrappers, and collects their metadata. */
function unwrap(schema: z.ZodType) {
  let inner = schema;
  let required = true;
  let fallback: unknown;
  let description: string | undefined;
  let form: string | undefined;
  let restart = false;
  let secret = false;
  for (;;) {
    const meta = inner.meta();
    description ??= meta?.description;
    form ??= meta?.form;
    restart ||= meta?.restart === true;
    secret ||= meta?.secret === true;
    const definition = inner.def;
    // Casts: `def.type` decides which definition it is, but zod's types do not discriminate on it.
    if (definition.type === 'prefault') {
      const { innerType, defaultValue } = definition as z.core.$ZodPrefaultDef;
      required = false;
      fallback = defaultValue;
      inner = innerType as z.ZodType;
    } else if (definition.type === 'optional') {
      required = false;
      inner = (definition as z.core.$ZodOptionalDef).innerType as z.ZodType;
    } else if (definition.type === 'pipe') {
      inner = (definition as z.core.$ZodPipeDef).in as z.ZodType;
    } else {
      return { inner, required, fallback, description: description ?? '', form, restart, secret };
    }
  }
}

export function nodeAt(root: SchemaNode, path: Path): SchemaNode | undefined {
  let node: SchemaNode | undefined = root;
  for (const step of path) {
    if (node?.kind === 'tables') node = typeof step === 'number' ? node.element : undefined;
    else if (node?.kind === 'table') node = node.keys.get(String(step));
    else if (node?.type === 'map') node = node.item;
    else return undefined;
  }
  return node;
}

export function isSecret(node: SchemaNode | undefined): boolean {
  return node?.kind === 'value' && node.secret;
}

/** Yields every value node with its path, in schema order. `*` stands for any array element. */
export function* schemaValues(
  node: SchemaNode,
  path: readonly string[] = [],
): Generator<{ readonly path: readonly string[]; readonly node: ValueNode }> {
  if (node.kind === 'value') yield { path, node };
  else if (node.kind === 'tables') yield* schemaValues(node.element, [...path, '*']);
  else for (const [key, child] of node.keys) yield* schemaValues(child, [...path, key]);
}
