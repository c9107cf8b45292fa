import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { findOutdatedMarks } from '../../../src/hub/outdated-redirects.ts';
import { openMetaStore } from '../../../storage/index.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { listeners, startMappedHub } from '../../protocols/mapping/hub-fixture.ts';

it('keeps the index complete after added partitions and a restore, but not after an earlier release', async () => {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  const { hub, run, stop } = await startMappedHub(listeners('http'), path);
  await hub.topics.ensure('orders');
  await hub.topics.addPartitions('orders', 7);
  await run(`backup ${path}/hub.tar`);
  await stop();
  rmSync(join(path, 'data'), { recursive: true });
  expect(await run(`restore ${path}/hub.tar ${path}/data`)).toMatchObject({ exitCode: 0 });
  const store = await openMetaStore(join(path, 'data', 'meta'));
  const entries = await store.list('').finally(() => store.close());
  expect(findOutdatedMarks(entries)).toEqual([]);

  const added = [
    { key: 'leaders/id', value: [{ nodeId: 1, leaderEpoch: 0 }] },
    ...['unindexed', 'indexed', 'record:indexed'].map((name) => ({
      key: `mapping/redirect/id/${name}`,
      value: true,
    })),
  ].map((entry) => ({ ...entry, revision: 1 }));
  expect(findOutdatedMarks([...entries, ...added])).toEqual([
    'mapping/redirect/all/listed',
    'mapping/redirect/id/indexed',
  ]);
});
