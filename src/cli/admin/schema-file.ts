// Reads the file of `schemas register` and `schemas check`, and finds the line that an error refers to.
import { findNodeAtLocation, type Node, type ParseError, parseTree } from 'jsonc-parser';
import { isNestedTooDeeply } from '../../features/schemas/formats/exact-json.ts';
import { isKeyword, keywordWarnings } from '../../features/schemas/formats/json-keywords.ts';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { readImportFile } from './import-file.ts';
import { lineAt, syntaxProblem, withoutComments } from './json-syntax.ts';

/** The fields of a registration request. */
export interface SchemaBody {
  readonly schemaType: string;
  readonly schema: string;
  readonly references?: unknown;
  readonly metadata?: unknown;
  readonly ruleSet?: unknown;
}

export interface SchemaFile {
  readonly body: SchemaBody;
  readonly warnings: readonly string[];
  /** Prefixes the registry's message about this schema with the file, and with the line if the message identifies one. */
  locate(message: string): string;
}

const TYPES_BY_EXTENSION: Readonly<Record<string, string>> = {
  avsc: 'AVRO',
  json: 'JSON',
  proto: 'PROTOBUF',
};
const PROTOBUF_START = /^\s*(?:syntax|edition|package|import|option|message|enum)\s*[\w="']/;

/** @param type the value of `--type` */
export async function readSchemaFile(io: CliIo, file: string, type: string | undefined): Promise<SchemaFile> {
  const text = await readImportFile(file, io);
  return new SchemaText(file === '-' ? 'standard input' : file, text).read(type?.toUpperCase());
}

class SchemaText {
  readonly #name: string;
  readonly #text: string;
  readonly #isWrapped: boolean;
  /** Avro's own parser accepts comments. */
  readonly #json: string;

  constructor(name: string, text: string, isWrapped = false) {
    this.#isWrapped = isWrapped;
    this.#name = name;
    this.#text = text;
    this.#json = withoutComments(text);
  }

  read(givenType: string | undefined): SchemaFile {
    const type = givenType ?? TYPES_BY_EXTENSION[/\.(\w+)$/.exec(this.#name)?.[1]?.toLowerCase() ?? ''];
    const start = this.#json.search(/\S/);
    if (start < 0) throw this.#error(0, 'the file has no schema; write one into it, or name another file');
    const isObject = this.#json[start] === '{';
    if (type === undefined && !isObject) throw this.#unknownType();
    if (type === 'PROTOBUF' && !isObject) return this.#file({ schemaType: type, schema: this.#text });
    if (PROTOBUF_START.test(this.#json))
      throw this.#error(start, `this is a Protobuf schema; ${this.#typeHint('protobuf', 'proto')}`);
    const root = this.#parse();
    if (isWrapper(root)) return this.#unwrap(root, givenType);
    if (type === undefined) throw this.#unknownType();
    this.#requireType(root, type);
    return this.#file({ schemaType: type, schema: this.#json }, root);
  }

  #parse(): Node {
    if (isNestedTooDeeply(this.#json)) throw this.#error(0, 'the schema is nested too deeply');
    const errors: ParseError[] = [];
    const root = parseTree(this.#json, errors);
    if (errors.length === 0) return root!;
    const { offset, hint } = syntaxProblem(this.#json);
    throw this.#error(offset, `invalid JSON: ${hint}`);
  }

  /** Takes the schema out of a request body for the registry's API, or out of the output of `schemas show -o json`. */
  #unwrap(root: Node, givenType: string | undefined): SchemaFile {
    const { schemaType, references, metadata, ruleSet } = JSON.parse(this.#json) as Partial<SchemaBody>;
    const type = String(schemaType ?? givenType ?? 'AVRO').toUpperCase();
    if (givenType !== undefined && type !== givenType)
      throw this.#error(member(root, 'schemaType')!.offset, `the schema has the type ${type}; omit --type`);
    const node = member(root, 'schema')!;
    const isQuoted = node.type === 'string';
    const text: string = isQuoted ? node.value : this.#json.slice(node.offset, node.offset + node.length);
    const { body, ...rest } = new SchemaText(`${this.#at(node.offset)}: "schema"`, text, true).read(type);
    return { body: { references, metadata, ruleSet, ...body }, ...rest };
  }

  /** JSON Schema ignores unknown keywords, so the registry would accept most other JSON as a schema that matches anything. */
  #requireType(root: Node, type: string): void {
    const kind = member(root, 'type');
    const names = root.type === 'object' ? root.children!.map(({ children }) => children![0]!.value) : [];
    if (type !== 'AVRO' && ['record', 'enum', 'fixed'].includes(kind?.value))
      throw this.#error(kind!.offset, `this is an Avro schema; ${this.#typeHint('avro', 'avsc')}`);
    const marker = member(root, '$schema') ?? (kind?.value === 'object' ? kind : undefined);
    if (type !== 'JSON' && marker !== undefined && !['record', 'enum', 'fixed'].includes(kind?.value))
      throw this.#error(marker.offset, `this is a JSON Schema; ${this.#typeHint('json', 'json')}`);
    if (type === 'JSON' && names.length > 0 && !names.some((name) => name !== 'id' && isKeyword(name)))
      throw this.#error(
        root.offset,
        'the object has no JSON Schema keyword, so every value would match. If it is a sample value, describe it with "type" and "properties"',
      );
  }

  #typeHint(type: string, extension: string): string {
    return this.#isWrapped
      ? `set "schemaType": "${type.toUpperCase()}" beside it`
      : `set --type ${type}, or name the file .${extension}`;
  }

  #file(body: SchemaBody, root?: Node): SchemaFile {
    const warnings = body.schemaType === 'JSON' ? keywordWarnings(root!) : [];
    return {
      body,
      warnings: warnings.map(({ offset, message }) => `${this.#at(offset)}: ${message}`),
      locate: (message) => {
        const node = root && nodeNamedBy(message, root);
        return `${node === undefined ? this.#name : this.#at(node.offset)}: ${message}`;
      },
    };
  }

  #at(offset: number): string {
    return `${this.#name}:${lineAt(this.#text, offset)}`;
  }

  #error(offset: number, problem: string): CommandError {
    return new CommandError(`${this.#at(offset)}: ${problem}.`);
  }

  #unknownType(): CommandError {
    return new CommandError(
      `The name "${this.#name}" does not show the schema's type. Set --type.`,
      EXIT.usage,
    );
  }
}

function member(node: Node, name: string): Node | undefined {
  return findNodeAtLocation(node, [name]);
}

/** No schema language has a keyword `schema`, but a schema may carry any extra member beside its own keywords. */
function isWrapper(root: Node): boolean {
  return (
    member(root, 'schema') !== undefined &&
    !['type', '$schema', 'properties'].some((name) => member(root, name))
  );
}

/** Finds the JSON pointer that a message quotes, or else the first quoted name that identifies one place. */
function nodeNamedBy(message: string, root: Node): Node | undefined {
  const quoted = Array.from(message.matchAll(/"([^"]*)"/g), ([, text]) => text!);
  const pointer = quoted.find((text) => text.startsWith('#'));
  const steps = pointer?.split('/').slice(1) ?? [];
  const pointed = steps.reduce<Node | undefined>(
    (node, step) => (node?.type === 'array' ? node.children![Number(step)] : node && member(node, step)),
    root,
  );
  if (pointer !== undefined && pointed !== undefined) return member(pointed, quoted[0]!) ?? pointed;
  const strings = (node: Node): Node[] =>
    node.type === 'string' ? [node] : (node.children ?? []).flatMap(strings);
  const all = strings(root);
  const matches = quoted.map((text) => all.filter(({ value }) => value === text));
  // A name that is repeated by mistake is reported where it is repeated.
  if (message.includes(' twice')) return matches.at(-1)?.at(-1);
  return (
    matches.find(({ length }) => length === 1)?.[0] ??
    (message.includes(' not defined') ? matches[0]?.[0] : undefined)
  );
}
