// Lists every effective configuration value with its key and source.

import { defaultConnections } from './connection-limit.ts';
import { kafkaDefaults } from './kafka-schema.ts';
import { availableMemory } from './memory.ts';
import { mqttSchema, retainedSizeMax } from './mqtt-schema.ts';
import { configSchema } from './schema.ts';
import { type Path, type SchemaNode, schemaTree } from './schema-tree.ts';
import { dottedKey, type RawConfig, type Source, sourceOf, valueAt } from './sources.ts';
import { defaultTailCacheBytes } from './storage-schema.ts';
import { formatSize, parseSize } from './units.ts';

export interface EffectiveValue {
  /** Identifies array elements by index. */
  readonly path: Path;
  /** The dotted key, which identifies array elements by name. */
  readonly key: string;
  /** The value before unit conversion; undefined for a secret. */
  readonly value: unknown;
  readonly source: Source;
  /** Whether a change requires a restart. */
  readonly restart: boolean;
}

/** Returns the values in schema order, omitting unset keys that have no default. */
export function effectiveValues(tree: RawConfig): EffectiveValue[] {
  return [...valuesUnder(tree, schemaTree(configSchema), [])];
}

/** A default that depends on another key, and so is not in the schema tree. */
function derivedDefault({ values }: RawConfig, path: Path): unknown {
  const [section, key] = path;
  const limit = valueAt(values, ['server', 'memory_limit']);
  const memory = () => availableMemory(typeof limit === 'string' ? parseSize(limit) : undefined);
  if (section === 'kafka' && (key === 'request_size_max' || key === 'decompressed_size_max'))
    return formatSize(kafkaDefaults(memory())[key]);
  if (section === 'storage' && key === 'tail_cache_size') return formatSize(defaultTailCacheBytes(memory()));
  if (section === 'listener' && path.at(-1) === 'connections')
    return defaultConnections(valueAt(values, path.slice(0, 2)) as object, memory());
  if (path.join('.') !== 'mqtt.retained_size_max') return undefined;
  const packetSize = valueAt(values, ['mqtt', 'max_packet_size']);
  return formatSize(retainedSizeMax(mqttSchema.parse({ max_packet_size: packetSize })));
}

function* valuesUnder(tree: RawConfig, node: SchemaNode, path: Path): Generator<EffectiveValue> {
  switch (node.kind) {
    case 'table':
      if (node.optional && valueAt(tree.values, path) === undefined) return;
      for (const [key, child] of node.keys) yield* valuesUnder(tree, child, [...path, key]);
      return;
    case 'tables': {
      const elements = valueAt(tree.values, path);
      if (!Array.isArray(elements)) return;
      for (const index of elements.keys()) yield* valuesUnder(tree, node.element, [...path, index]);
      return;
    }
    case 'value': {
      const raw = valueAt(tree.values, path);
      if (node.type === 'map') {
        for (const key of Object.keys(raw ?? {})) yield* valuesUnder(tree, node.item!, [...path, key]);
        return;
      }
      const value = raw ?? node.default ?? derivedDefault(tree, path);
      if (value === undefined) return;
      const source: Source = raw === undefined ? { kind: 'default' } : sourceOf(tree, path);
      const key = dottedKey(tree.values, path);
      yield {
        path,
        key,
        value: node.secret || source.kind === 'secret' ? undefined : value,
        source,
        restart: node.restart,
      };
      return;
    }
    default:
      throw new TypeError(`unknown node ${node satisfies never}`);
  }
}
