// Confluent's serializers against the schema registry. In a cluster, they write and read through different nodes.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { Child, run } from '../helpers/child.ts';
import { startCluster } from '../helpers/cluster.ts';
import type { HubProcess } from '../helpers/hub-process.ts';
import { cacheDirectory, ensureCached } from './cache.ts';
import { freshTopic, type InteropCase } from './case.ts';
import { pythonWithSerializers } from './python.ts';

type Node = Pick<HubProcess, 'kafkaPort' | 'adminUrl'>;

const JS_PACKAGE = '@confluentinc/schemaregistry@1.10.1';
const jsDirectory = join(cacheDirectory, 'js-serializers');
const script = (name: string): string => join(import.meta.dirname, 'clients', name);

/** Returns the reason if the package is unavailable. */
export function prepareJsSerializers(): Promise<string | undefined> {
  return ensureCached(jsDirectory, async (partial) => {
    const install = [
      'install',
      '--prefix',
      partial,
      '--ignore-scripts',
      '--no-audit',
      '--no-fund',
      JS_PACKAGE,
    ];
    const { code } = await new Child('npm', install, { timeoutMs: 300_000 }).finished;
    return code === 0 ? undefined : `npm could not install ${JS_PACKAGE}`;
  });
}

const CLIENTS = [
  {
    language: 'Python',
    program: 'python-serializers',
    roundTrip: ({ kafkaPort }: Node, args: string[]) =>
      pythonWithSerializers(script('python-serializers.py'), [`127.0.0.1:${kafkaPort}`, ...args]),
  },
  {
    language: 'JavaScript',
    program: 'js-serializers',
    roundTrip: (_node: Node, args: string[]) =>
      run(process.execPath, [script('js-serializers.mjs'), jsDirectory, ...args]),
  },
] as const;

export const serializerCases: readonly InteropCase[] = CLIENTS.map(({ language, program, roundTrip }) => ({
  name: `Confluent's ${language} serializers round-trip Avro, JSON Schema and Protobuf, on one node and in a cluster`,
  needs: [program],
  timeoutMs: 120_000,
  async run(hub) {
    const check = async (writer: Node, reader: Node): Promise<void> => {
      const output = await roundTrip(writer, [writer.adminUrl, reader.adminUrl, freshTopic('serializers')]);
      assert.equal(output.toString(), 'avro\njson\nprotobuf\n');
    };
    await check(hub, hub);
    const cluster = await startCluster();
    try {
      await check(cluster.node(2), cluster.node(3));
    } finally {
      await cluster.stop();
    }
  },
}));
