// A model is the part of a parsed schema that reading values needs: a graph of plain objects, arrays, maps, sets and
// scalars, which can have cycles. The names of its objects' properties come from the code, never from a schema.
//
// A structured clone cannot move a model out of the worker. It recurses along chains of types until the stack overflows,
// and blocks the receiver for the whole graph.
import { yieldIfDue } from '../../../../storage/base/scheduler.ts';

const MEMBERS_PER_CHECK = 2000;
const KIND = { object: 0, array: 1, map: 2, set: 3 } as const;
/** Upper bounds on V8's memory for a container and for each member, by kind. A hash table can be half empty. */
const CONTAINER_BYTES = [72, 56, 200, 170];
const MEMBER_BYTES = [6, 8, 28, 40];
/** A string's header, a boxed number or a bigint. */
const SCALAR_BYTES = 32;

export interface PackedModel {
  /** The kind and the number of members of each container. The first container is the root. */
  readonly containers: Int32Array;
  /** The members of all containers in order: a container's index, or the complement of a scalar's index. */
  readonly members: Int32Array;
  readonly scalars: readonly unknown[];
  /** An upper bound on the memory of the unpacked model. */
  readonly bytes: number;
}

/** An upper bound on the memory of a flat string. */
export function stringBytes(text: string): number {
  return SCALAR_BYTES + (/[\u0100-\uffff]/.test(text) ? 2 : 1) * text.length;
}

export function packModel(root: object): PackedModel {
  const indexes = new Map<object, number>([[root, 0]]);
  const scalars = new Map<unknown, number>();
  const containers: number[] = [];
  const members: number[] = [];
  let bytes = 0;
  const add = (member: unknown): void => {
    const isContainer = typeof member === 'object' && member !== null;
    const known: Map<unknown, number> = isContainer ? indexes : scalars;
    if (!known.has(member)) {
      known.set(member, known.size);
      if (!isContainer) bytes += typeof member === 'string' ? stringBytes(member) : SCALAR_BYTES;
    }
    members.push(isContainer ? known.get(member)! : ~known.get(member)!);
  };
  // The loop also visits the containers that it adds.
  for (const container of indexes.keys()) {
    const kind = kindOf(container);
    const start = members.length;
    if (kind === KIND.array || kind === KIND.set) for (const item of container as unknown[]) add(item);
    else
      for (const [key, value] of container instanceof Map ? container : Object.entries(container)) {
        add(key);
        add(value);
      }
    containers.push(kind, members.length - start);
    bytes += CONTAINER_BYTES[kind]! + MEMBER_BYTES[kind]! * (members.length - start);
  }
  return {
    containers: Int32Array.from(containers),
    members: Int32Array.from(members),
    scalars: [...scalars.keys()],
    bytes,
  };
}

/** Yields to the event loop periodically. */
export async function unpackModel({ containers, members, scalars }: PackedModel): Promise<object> {
  const built: (object | undefined)[] = new Array(containers.length / 2);
  const containerAt = (index: number): object => {
    built[index] ??= createContainer(containers[2 * index]!, containers[2 * index + 1]!);
    return built[index];
  };
  let at = 0;
  const next = (): unknown => {
    const member = members[at++]!;
    return member < 0 ? scalars[~member] : containerAt(member);
  };
  let yieldAt = MEMBERS_PER_CHECK;
  for (let index = 0; index < built.length; index++) {
    const container = containerAt(index);
    for (let start = at, end = at + containers[2 * index + 1]!; at < end;) {
      if (Array.isArray(container)) container[at - start] = next();
      else if (container instanceof Set) container.add(next());
      else if (container instanceof Map) container.set(next(), next());
      else (container as Record<string, unknown>)[next() as string] = next();
      if (at < yieldAt) continue;
      yieldAt = at + MEMBERS_PER_CHECK;
      await yieldIfDue('schemas');
    }
  }
  return containerAt(0);
}

function kindOf(container: object): number {
  if (Array.isArray(container)) return KIND.array;
  return container instanceof Map ? KIND.map : container instanceof Set ? KIND.set : KIND.object;
}

function createContainer(kind: number, length: number): object {
  if (kind === KIND.array) return new Array(length);
  return kind === KIND.map ? new Map() : kind === KIND.set ? new Set() : {};
}
