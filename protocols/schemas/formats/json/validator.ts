// Compiles a schema graph with Ajv. Ajv sees only checked keywords and local references, and its code spends a budget.

import { _, Ajv2020, type ErrorObject, type KeywordCxt, Name, type SchemaObject } from 'ajv/dist/2020.js';
import { isJsonObject, type Json } from '../exact-json.ts';
import { Budget, BudgetExceeded, clip } from '../limits.ts';
import type { Violation } from '../parsed-schema.ts';
import { fieldPath } from '../payload-error.ts';
import {
  BOUNDS,
  CHILD_LISTS,
  CHILDREN,
  COUNTS,
  childrenOf,
  inPlaceChildren,
  isMultiple,
  type Node,
  valueKey,
} from './node.ts';
import type { Pattern } from './patterns.ts';

/** Steps for applying one subschema. A step takes a few nanoseconds. */
const NODE_STEPS = 10;
const stepsFor = (bytes: number): number => Math.min(50_000 + 2_000 * bytes, 4_000_000 + 16 * bytes);

const PROTO = '__proto__';
/** Ajv skips a property with that name, so it is matched as a pattern. */
const PROTO_PATTERN: Pattern = { source: '^(?:__proto__)$', test: (text) => text === PROTO };

export type Validator = (value: Json, bytes: number) => Violation | undefined;

export function compileValidator(root: Node): Validator {
  const budget = new Budget(0);
  const translation = new Translation(root, budget);
  const regExp = (source: string) => ({
    test: translation.matcher(source),
    // Ajv tells patterns apart by their string form.
    toString: () => source,
  });
  const ajv = new Ajv2020({
    meta: false,
    validateSchema: false,
    strict: false,
    strictNumbers: true,
    logger: false,
    inlineRefs: false,
    loopRequired: 16,
    ownProperties: translation.namesInheritedProperty,
    code: { optimize: false, regExp: Object.assign(regExp, { code: 're2' }) },
  });
  ajv.addKeyword({
    keyword: 'meter',
    before: '$ref',
    code: (cxt) => emitMeter(cxt, translation.meters, budget),
  });
  ajv.addKeyword({
    keyword: 'checks',
    error: { message: ({ params }) => _`${params['message']}` },
    code(cxt) {
      const check = cxt.gen.scopeValue('keyword', { ref: translation.checks[cxt.schema] });
      const message = cxt.gen.const('message', _`${check}(${cxt.data})`);
      cxt.setParams({ message });
      cxt.fail(_`${message} !== undefined`);
    },
  });
  const validate = ajv.compile(translation.schema);
  return (value, bytes) => {
    budget.steps = stepsFor(bytes);
    try {
      if (validate(value)) return undefined;
    } catch (error) {
      if (!(error instanceof BudgetExceeded || error instanceof RangeError)) throw error;
      return { field: '', message: 'takes too many steps to validate against this schema' };
    }
    const errors = validate.errors ?? [];
    validate.errors = null;
    return violationOf(errors, value);
  };
}

type Meter = (value: Json) => number;
type Check = (value: Json) => string | undefined;

function emitMeter({ gen, schema, data }: KeywordCxt, meters: readonly Meter[], budget: Budget): void {
  const meter = gen.scopeValue('keyword', { ref: meters[schema] });
  // Ajv copies the errors of failed alternatives at every `$ref`, so they cost steps too.
  gen.code(
    _`${gen.scopeValue('obj', { ref: budget })}.spend(${meter}(${data}) + (${new Name('errors')} >> 3))`,
  );
}

/** The schema that Ajv compiles, and the functions that its keywords `meter` and `checks` refer to by index. */
class Translation {
  readonly schema: SchemaObject;
  readonly meters: Meter[] = [];
  readonly checks: Check[] = [];
  /** Whether a name such as `constructor` needs the slower test for own properties. */
  namesInheritedProperty = false;
  readonly #budget: Budget;
  readonly #patterns = new Map<string, Pattern>();
  readonly #uses = new Map<Node, number>();
  readonly #shared = new Map<Node, number>();

  constructor(root: Node, budget: Budget) {
    this.#budget = budget;
    this.#uses.set(root, 1);
    for (const node of this.#uses.keys())
      for (const child of childrenOf(node)) this.#uses.set(child, (this.#uses.get(child) ?? 0) + 1);
    const schema = this.#use(root);
    const definitions: Record<number, SchemaObject | false> = {};
    for (const [node, index] of this.#shared) definitions[index] = this.#translate(node);
    this.schema = { ...(schema || { allOf: [false] }), $defs: definitions };
  }

  matcher(source: string): (text: string) => boolean {
    const pattern = this.#patterns.get(source) ?? PROTO_PATTERN;
    return (text) => pattern.test(text, this.#budget);
  }

  #use(node: Node): SchemaObject | false {
    if (this.#uses.get(node) === 1) return this.#translate(node);
    if (!this.#shared.has(node)) this.#shared.set(node, this.#shared.size);
    return { $ref: `#/$defs/${this.#shared.get(node)}` };
  }

  #translate(node: Node): SchemaObject | false {
    if (node.type?.length === 0) return false;
    const schema: SchemaObject = {};
    if (node.type) schema['type'] = [...node.type];
    for (const keyword of [...BOUNDS, ...COUNTS])
      if (keyword !== 'multipleOf' && node[keyword] !== undefined) schema[keyword] = node[keyword];
    for (const keyword of CHILDREN) if (node[keyword]) schema[keyword] = this.#use(node[keyword]);
    for (const keyword of CHILD_LISTS)
      if (node[keyword]) schema[keyword] = node[keyword].map((child) => this.#use(child));
    // The double negation discards the errors of items that do not match.
    if (node.contains) schema['contains'] = { not: { not: schema['contains'] } };
    if (node.pattern) schema['pattern'] = this.#source(node.pattern);
    this.#translateProperties(node, schema);
    const meter = meterOf(node);
    if (meter) schema['meter'] = this.meters.push(meter) - 1;
    const check = checkOf(node, this.#budget);
    if (check) schema['checks'] = this.checks.push(check) - 1;
    return schema;
  }

  #translateProperties(node: Node, schema: SchemaObject): void {
    const { properties = [], required = [], dependentRequired = [], dependentSchemas = [] } = node;
    const named: [string, unknown][] = [];
    const matched = [...(node.patternProperties ?? [])];
    for (const [name, child] of properties) {
      if (name === PROTO) matched.push([PROTO_PATTERN, child]);
      else named.push([name, this.#use(child)]);
    }
    const maps = {
      properties: named,
      patternProperties: matched.map(
        ([pattern, child]) => [this.#source(pattern), this.#use(child)] as const,
      ),
      dependentRequired: [...dependentRequired],
      dependentSchemas: [...dependentSchemas]
        .filter(([name]) => name !== PROTO)
        .map(([name, child]) => [name, this.#use(child)] as const),
    };
    for (const [keyword, entries] of Object.entries(maps))
      if (entries.length > 0) schema[keyword] = Object.fromEntries(entries);
    const onProto = node.dependentSchemas?.get(PROTO);
    if (onProto) {
      const isAbsent = { not: { type: 'object', required: [PROTO] } };
      schema['allOf'] = [...(schema['allOf'] ?? []), { anyOf: [isAbsent, this.#use(onProto)] }];
    }
    if (node.required) schema['required'] = [...required];
    const keys = [...named, ...dependentSchemas].map(([name]) => name);
    const names = [...keys, ...required, ...maps.dependentRequired.flat(2)];
    if (names.some((name) => name in Object.prototype)) this.namesInheritedProperty = true;
  }

  /** The prefix keeps the pattern `__proto__` usable as a key. */
  #source(pattern: Pattern): string {
    const source = pattern === PROTO_PATTERN ? PROTO_PATTERN.source : `/${pattern.source}`;
    this.#patterns.set(source, pattern);
    return source;
  }
}

/** A node pays for its children, so a leaf with constant cost needs no meter. */
function meterOf(node: Node): Meter | undefined {
  const has = (...keywords: (keyof Node)[]): number =>
    keywords.filter((name) => node[name] !== undefined).length;
  const names = (node.required?.size ?? 0) + [...(node.dependentRequired ?? [])].flat(2).length;
  const children = inPlaceChildren(node).length + (node.prefixItems?.length ?? 0);
  const fixed = NODE_STEPS * children + 3 * ((node.properties?.size ?? 0) + names);
  const perCharacter = has('minLength', 'maxLength');
  const perItem = NODE_STEPS * has('items', 'contains', 'unevaluatedItems');
  const loops = has(
    'additionalProperties',
    'propertyNames',
    'unevaluatedProperties',
    'minProperties',
    'maxProperties',
  );
  const keyLoops = loops + (node.patternProperties?.size ?? 0) + Number(node.properties?.has(PROTO) ?? 0);
  // Ajv compares each key with every declared name.
  const perKey = 4 * NODE_STEPS * keyLoops + (loops > 0 ? (node.properties?.size ?? 0) >> 2 : 0);
  if (perCharacter + perItem + perKey === 0) return fixed === 0 ? undefined : () => fixed;
  return (value) => {
    if (typeof value === 'string') return fixed + perCharacter * value.length;
    if (Array.isArray(value)) return fixed + perItem * value.length;
    return perKey > 0 && isJsonObject(value) ? fixed + perKey * Object.keys(value).length : fixed;
  };
}

/** Replaces Ajv's `enum`, `const` and `uniqueItems`, which compare pairwise, and its `multipleOf`, which is inexact. */
function checkOf({ values, multipleOf, uniqueItems }: Node, budget: Budget): Check | undefined {
  if (values === undefined && multipleOf === undefined && !uniqueItems) return undefined;
  const keyOf = (value: Json): string => {
    const key = valueKey(value);
    budget.spend(2 * NODE_STEPS + (typeof value === 'object' ? 12 : 1) * key.length);
    return key;
  };
  const choices = new Set(values?.values());
  const hasComposite = [...choices].some((value) => typeof value === 'object' && value !== null);
  const notListed = `must be ${choices.size === 1 ? '' : 'one of '}${clip([...(values?.keys() ?? [])].join(', '))}`;
  return (value) => {
    if (values && !choices.has(value) && !(hasComposite && values.has(keyOf(value)))) return notListed;
    if (multipleOf !== undefined && typeof value === 'number' && !isMultiple(value, multipleOf))
      return `must be a multiple of ${multipleOf}`;
    if (uniqueItems && Array.isArray(value) && new Set(value.map(keyOf)).size < value.length)
      return 'must not have duplicate items';
    return undefined;
  };
}

/** Of the errors of several alternatives, the deepest is the most likely to be the one that the sender meant. */
function violationOf(errors: readonly ErrorObject[], root: Json): Violation {
  let deepest: { path: string[]; message: string } | undefined;
  for (const error of errors.slice(-100)) {
    const { instancePath, params, propertyName, keyword } = error;
    const path = instancePath.split('/').slice(1);
    const extra = params['additionalProperty'] ?? params['unevaluatedProperty'] ?? params['propertyName'];
    const name: string | undefined = params['missingProperty'] ?? extra ?? propertyName;
    const names = path.map((token) => token.replaceAll('~1', '/').replaceAll('~0', '~')).concat(name ?? []);
    let message = clip(error.message ?? 'is invalid');
    if (keyword === 'pattern') message = `must match the pattern ${clip(params['pattern'].slice(1))}`;
    else if (keyword === 'type') message = `must be ${[params['type']].flat().join(' or ')}`;
    else if (keyword === 'false schema' || extra !== undefined) message = 'is not allowed';
    else if (params['missingProperty'] !== undefined) message = 'is required';
    if (deepest === undefined || names.length >= deepest.path.length) deepest = { path: names, message };
  }
  let value: Json | undefined = root;
  const path = (deepest?.path ?? []).map((name) => {
    const segment = Array.isArray(value) ? Number(name) : name;
    value = (value as Record<string, Json> | null | undefined)?.[name];
    return segment;
  });
  return { field: fieldPath(path), message: deepest?.message ?? 'is invalid' };
}
