import fs from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { RESERVE_FILE } from '../../../storage/files/file-names.ts';
import { BackedUpHub, MemoryTarget, succeed, URL } from './points/fixture.ts';

it('leaves the reserve file out of archives and restore points', async () => {
  new MemoryTarget();
  const node = await new BackedUpHub().start();
  const { directory } = node;
  const sizeOf = (name: string) => fs.statSync(join(directory, name)).size;
  fs.writeFileSync(join(directory, 'data', RESERVE_FILE), Buffer.alloc(2 ** 20));
  await node.append('a', ['x']);
  await node.point();
  await succeed(`backup hub.tar --admin ${node.hub.adminUrl}`, directory);
  expect(sizeOf('hub.tar')).toBeLessThan(sizeOf(`data/${RESERVE_FILE}`));
  for (const [name, source] of Object.entries({ archive: 'hub.tar', point: URL })) {
    await succeed(`restore ${source} ${name}`, directory);
    const names = fs.readdirSync(join(directory, name));
    expect(names).toContain('topics');
    expect(names).not.toContain(RESERVE_FILE);
  }
}, 60_000);
