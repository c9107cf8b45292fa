// Properties, getters and methods that JavaScript code can reach from the package's exports, declared or not.
import { EventEmitter } from 'node:events';
import type { EntryPoints } from './entry-points.ts';
import { buildGraph, type Edge, type NameGraph } from './name-graph.ts';

export async function runtimeMembers(
  { polylog, aedes }: EntryPoints,
  dataDirectory: string,
): Promise<NameGraph> {
  const running = await polylog.startPolylog({
    config: {
      server: { data_dir: dataDirectory },
      listener: [{ name: 'kafka', protocol: 'kafka', bind: '127.0.0.1:0' }],
      topics: { state_partitions: 1 },
    },
  });
  try {
    const store = await aedes.openAedesStore(running);
    const emit = () => new Promise((resolve) => store.mq.emit({ topic: 'plant/1', payload: 'on' }, resolve));
    await emit();
    await new Promise<void>((resolve) => store.mq.close(() => resolve()));
    const errors = [
      await polylog
        .startPolylog({ config: { server: { data_dir: dataDirectory }, topics: { partitions: -1 } } })
        .catch((error) => error),
      await store.persistence.incomingGetPacket({ id: 'unknown' }, { messageId: 1 }).catch((error) => error),
      await emit(),
    ];
    return buildGraph<unknown>(
      [
        ['polylog', polylog],
        ['polylog/aedes', aedes],
        ['startPolylog()', running],
        ['openAedesStore()', store],
        ['listeners()', running.listeners()],
        ...errors.map((error): Edge<unknown> => [`error ${error.code}`, error]),
      ],
      memberEdges,
    );
  } finally {
    await running.close();
  }
}

/** The members of an object and of its prototypes, without those that JavaScript or Node define. */
export function memberEdges(value: unknown): Edge<unknown>[] {
  if (typeof value !== 'object' || value === null) return [];
  if (Array.isArray(value) || value instanceof Map || value instanceof Set)
    return [...value.values()].map((item) => ['[]', item]);
  if (ArrayBuffer.isView(value) || [Promise, EventEmitter, EventTarget].some((type) => value instanceof type))
    return [];
  const names: string[] = [];
  for (
    let owner = value;
    owner && owner !== Object.prototype && owner !== Error.prototype;
    owner = Object.getPrototypeOf(owner)
  ) {
    names.push(...Object.getOwnPropertyNames(owner));
  }
  return names.filter((name) => name !== 'constructor').map((name) => [`.${name}`, Reflect.get(value, name)]);
}
