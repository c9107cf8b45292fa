// Prints a linked descriptor as .proto text, with fully qualified type names and without comments.

import type { DescMessage, Message, Registry } from '@bufbuild/protobuf';
import { toText } from '@bufbuild/protobuf/txtpb';
import * as pb from '@bufbuild/protobuf/wkt';
import {
  FieldDescriptorProto_Label as Label,
  FieldDescriptorProto_Type as Type,
} from '@bufbuild/protobuf/wkt';
import {
  entryNameOf,
  FIELD_NUMBER_MAX,
  has,
  INT32_MAX,
  join,
  jsonNameOf,
  typeNameOf,
} from './descriptors.ts';
import { bytesOf, escapeBytes, literalOf } from './tokens.ts';

type Field = pb.FieldDescriptorProto;

/** `isSorted` orders imports, fields and enum values. Messages keep their order, on which message indexes depend. */
export function printText(file: pb.FileDescriptorProto, registry: Registry, isSorted: boolean): string {
  return new Printer(file, registry, isSorted).print();
}

const block = (head: string, body: readonly string[]): string[] => [
  `${head} {`,
  ...body.map((line) => `  ${line}`),
  '}',
];
const range = (start: number, last: number, max: number): string =>
  start === last ? `${start}` : `${start} to ${last >= max ? 'max' : last}`;
const typeOf = (field: Field): string => field.typeName || typeNameOf(field.type);
const byNumber = (a: { number: number }, b: { number: number }): number => a.number - b.number;

class Printer {
  readonly #file: pb.FileDescriptorProto;
  readonly #registry: Registry;
  readonly #isSorted: boolean;

  constructor(file: pb.FileDescriptorProto, registry: Registry, isSorted: boolean) {
    this.#file = file;
    this.#registry = registry;
    this.#isSorted = isSorted;
  }

  print(): string {
    const file = this.#file;
    const syntax =
      file.syntax === 'editions'
        ? `edition = "${pb.Edition[file.edition]?.replace('EDITION_', '')}";`
        : `syntax = "${file.syntax || 'proto2'}";`;
    const imports = file.dependency.map((name, index) => {
      const kind = file.publicDependency.includes(index)
        ? 'public '
        : file.weakDependency.includes(index)
          ? 'weak '
          : '';
      return `import ${kind}${literalOf(name)};`;
    });
    const sections = [
      file.package === '' ? [syntax] : [syntax, `package ${file.package};`],
      this.#isSorted ? imports.sort() : imports,
      this.#statements(pb.FileOptionsSchema, file.options),
      ...file.messageType.map((message) =>
        block(`message ${message.name}`, this.#body(message, file.package)),
      ),
      ...file.enumType.map((type) => this.#enum(type)),
      this.#extensions(file.extension),
      ...file.service.map((service) => this.#service(service)),
    ];
    return sections.flatMap((lines) => (lines.length > 0 ? `${lines.join('\n')}\n` : [])).join('\n');
  }

  #body(message: pb.DescriptorProto, outer: string): string[] {
    const scope = join(outer, message.name);
    const { nestedType } = message;
    const positions = new Map(nestedType.map(({ name }, index) => [`.${scope}.${name}`, index]));
    /** The map entries and groups, which are declared by their fields. */
    const implied = new Map<Field, pb.DescriptorProto>();
    let last = -1;
    for (const field of message.field) {
      const position = positions.get(field.typeName) ?? -1;
      const nested = nestedType[position];
      // An entry that is out of order stays an explicit message, because `map<>` would change the message indexes.
      const isMap =
        position > last &&
        nested?.options?.mapEntry &&
        field.label === Label.REPEATED &&
        nested.name === entryNameOf(field.name);
      const isGroup = field.type === Type.GROUP && nested?.name.toLowerCase() === field.name;
      if (!nested || !(isMap || isGroup)) continue;
      implied.set(field, nested);
      last = position;
    }
    const impliedTypes = new Set(implied.values());
    let printed = 0;
    const nestedUpTo = (end: number): string[] => {
      const types = nestedType
        .slice(printed, Math.max(printed, end))
        .filter((type) => !impliedTypes.has(type));
      printed = Math.max(printed, end);
      return types.flatMap((type) => block(`message ${type.name}`, this.#body(type, scope)));
    };
    const canSort = this.#isSorted && (implied.size === 0 || impliedTypes.size === nestedType.length);
    const members = new Map<Field | pb.OneofDescriptorProto, Field[]>();
    for (const field of canSort ? message.field.toSorted(byNumber) : message.field) {
      const oneof =
        has(field, 'oneofIndex') && !field.proto3Optional ? message.oneofDecl[field.oneofIndex] : undefined;
      members.getOrInsert(oneof ?? field, []).push(field);
    }
    const memberLines = [...members].flatMap(([member, fields]) => {
      const first = fields.find((field) => implied.has(field));
      const before = nestedUpTo(positions.get(first?.typeName ?? '') ?? 0);
      const lines = fields.flatMap((field) => this.#field(field, implied.get(field), scope));
      if ('number' in member) return [...before, ...lines];
      const options = this.#statements(pb.OneofOptionsSchema, member.options);
      return [...before, ...block(`oneof ${member.name}`, [...options, ...lines])];
    });
    return [
      ...this.#statements(pb.MessageOptionsSchema, message.options),
      ...this.#reserved(message, 1, FIELD_NUMBER_MAX),
      ...memberLines,
      ...message.extensionRange.map(
        ({ start, end }) => `extensions ${range(start, end - 1, FIELD_NUMBER_MAX)};`,
      ),
      ...nestedUpTo(nestedType.length),
      ...message.enumType.flatMap((type) => this.#enum(type)),
      ...this.#extensions(message.extension),
    ];
  }

  #field(field: Field, implied?: pb.DescriptorProto, scope = ''): string[] {
    const options = this.#options(pb.FieldOptionsSchema, field.options);
    if (has(field, 'jsonName') && field.extendee === '' && field.jsonName !== jsonNameOf(field.name))
      options.unshift(`json_name = ${literalOf(field.jsonName)}`);
    if (has(field, 'defaultValue')) options.unshift(`default = ${defaultOf(field)}`);
    const tail = `= ${field.number}${options.length > 0 ? ` [${options.join(', ')}]` : ''}`;
    if (implied?.options?.mapEntry)
      return [`map<${implied.field.toSorted(byNumber).map(typeOf).join(', ')}> ${field.name} ${tail};`];
    const isProto2 = this.#file.syntax === '' || this.#file.syntax === 'proto2';
    const hasLabel =
      field.label !== Label.OPTIONAL || field.proto3Optional || (isProto2 && !has(field, 'oneofIndex'));
    const label = hasLabel ? `${Label[field.label]?.toLowerCase()} ` : '';
    if (implied) return block(`${label}group ${implied.name} ${tail}`, this.#body(implied, scope));
    return [`${label}${typeOf(field)} ${field.name} ${tail};`];
  }

  #extensions(fields: readonly Field[]): string[] {
    return fields.flatMap((field) => block(`extend ${field.extendee}`, this.#field(field)));
  }

  /** The ranges of a message end one past their last number; those of an enum do not. */
  #reserved(type: pb.DescriptorProto | pb.EnumDescriptorProto, past: number, max: number): string[] {
    const isEditions = this.#file.syntax === 'editions';
    const lines = [
      ...type.reservedRange.map(({ start, end }) => range(start, end - past, max)),
      ...type.reservedName.map((name) =>
        isEditions && /^[A-Za-z_]\w*$/.test(name) ? name : literalOf(name),
      ),
    ].map((item) => `reserved ${item};`);
    return this.#isSorted ? lines.sort() : lines;
  }

  #enum(type: pb.EnumDescriptorProto): string[] {
    // The first value is the default.
    const values = this.#isSorted
      ? [...type.value.slice(0, 1), ...type.value.slice(1).sort(byNumber)]
      : type.value;
    return block(`enum ${type.name}`, [
      ...this.#statements(pb.EnumOptionsSchema, type.options),
      ...this.#reserved(type, 0, INT32_MAX),
      ...values.map(({ name, number, options }) => {
        const list = this.#options(pb.EnumValueOptionsSchema, options).join(', ');
        return `${name} = ${number}${list === '' ? '' : ` [${list}]`};`;
      }),
    ]);
  }

  #service(service: pb.ServiceDescriptorProto): string[] {
    const methods = service.method.flatMap((method) => {
      const input = `${method.clientStreaming ? 'stream ' : ''}${method.inputType}`;
      const head = `rpc ${method.name}(${input}) returns (${method.serverStreaming ? 'stream ' : ''}${method.outputType})`;
      const options = this.#statements(pb.MethodOptionsSchema, method.options);
      return options.length > 0 ? block(head, options) : [`${head};`];
    });
    return block(`service ${service.name}`, [
      ...this.#statements(pb.ServiceOptionsSchema, service.options),
      ...methods,
    ]);
  }

  #statements(schema: DescMessage, options: Message | undefined): string[] {
    return this.#options(schema, options).map((option) => `option ${option};`);
  }

  /** Rewrites each top-level entry of the text format as `name = value`. Options without a definition are left out. */
  #options(schema: DescMessage, options: Message | undefined): string[] {
    if (options === undefined) return [];
    const entries = toText(schema, options, { registry: this.#registry }).split(/\n(?=[\w[])/);
    return entries
      .filter((entry) => entry.trim() !== '')
      .map((entry) => entry.trim().replace(/\n */g, ' '))
      .map((entry) =>
        entry.replace(/^(?:\[([\w.]+)\]|(\w+)):? */, (_, custom, name) => `${name ?? `(${custom})`} = `),
      )
      .sort((a, b) => Number(a.split(' ', 1) > b.split(' ', 1)) - Number(a.split(' ', 1) < b.split(' ', 1)));
  }
}

function defaultOf({ type, defaultValue }: Field): string {
  if (type === Type.STRING) return literalOf(defaultValue);
  return type === Type.BYTES ? `"${escapeBytes(bytesOf([`"${defaultValue}"`]))}"` : defaultValue;
}
