// Format version 5 in node.json.
import { expect, it } from 'vitest';
import { encodeJsonFile } from '../../../storage/files/metadata-file.ts';
import type { LogStoreOptions } from '../../../storage/store-options.ts';
import { FaultyFileSystem, seededRandom } from '../../helpers/faulty-file-system.ts';
import { MemoryIndex, openStore } from '../../helpers/store-fixture.ts';

async function start(files: FaultyFileSystem, options: Partial<LogStoreOptions> = {}) {
  const fileSystem = files.process();
  return (await openStore({ directory: '/data', fileSystem, index: new MemoryIndex(), ...options })).store;
}

const nodeFile = (files: FaultyFileSystem) => JSON.parse(files.bytesOf('/data/node.json').toString());

it('lists a required feature durably, and keeps it across restarts', async () => {
  const files = new FaultyFileSystem(['/']);
  await (await start(files)).context.features.require('compression');
  files.crash('nothing', seededRandom(1));
  expect(nodeFile(files)).toMatchObject({ formatVersion: 5, features: ['compression'] });
  await (await start(files)).close();
  expect(nodeFile(files)).toMatchObject({ formatVersion: 5, features: ['compression'], cleanStop: true });
});

it('keeps a cluster member from starting alone', async () => {
  const files = new FaultyFileSystem(['/']);
  const store = await start(files, { clusterId: 'c' });
  await store.close();
  expect(nodeFile(files).clusterMember).toBe(true);
  await expect(start(files)).rejects.toThrow('cannot start alone');
});

it('refuses a feature of a later release', async () => {
  const files = new FaultyFileSystem(['/']);
  await (await start(files)).close();
  const { checksum, ...fields } = nodeFile(files);
  const bytes = Buffer.from(encodeJsonFile({ ...fields, formatVersion: 5, features: ['encryption'] }));
  await (await files.process().open('/data/node.json', 'write')).write(bytes, 0, bytes.length, 0);
  await expect(start(files)).rejects.toThrow('needs the feature "encryption"');
});
