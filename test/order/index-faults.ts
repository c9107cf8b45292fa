// Twin test events that restart a node with a useless topic index. The devices are offline, so they depend on it.
import { cpSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import type { Event, Twins } from './twins.ts';

async function restartWith(twins: Twins, node: number, change: (index: string, copy: string) => void) {
  await Promise.all(twins.pairs.map(({ device }) => device.leave()));
  await twins.traffic();
  await twins.senders.flood();
  // A replay makes the index cover the new records.
  await twins.addReplay(node);
  await twins.restart(node, 'SIGTERM', {
    whileStopped(dataDirectory) {
      const index = join(dataDirectory, 'topic-index');
      expect(Math.max(...dataFilesOf(index).map((file) => readFileSync(file).length))).toBeGreaterThan(1000);
      change(index, `${dataDirectory}-index`);
    },
  });
}

function dataFilesOf(index: string): string[] {
  return readdirSync(index).flatMap((name) => (/\.(ldb|log)$/.test(name) ? join(index, name) : []));
}

const onSomeNode =
  (fault: (twins: Twins, node: number) => Promise<void>): Event =>
  async (twins) => {
    const node = twins.choices.below(twins.site.size);
    await fault(twins, node);
    await Promise.all(twins.pairs.map(({ device }) => device.connect(node)));
    await twins.addReplay(node);
  };

export const absentIndex = onSomeNode((twins, node) =>
  restartWith(twins, node, (index) => rmSync(index, { recursive: true })),
);

export const staleIndex = onSomeNode(async (twins, node) => {
  await restartWith(twins, node, (index, copy) => cpSync(index, copy, { recursive: true }));
  await restartWith(twins, node, (index, copy) => {
    rmSync(index, { recursive: true });
    renameSync(copy, index);
  });
});

export const damagedIndex = onSomeNode((twins, node) =>
  restartWith(twins, node, (index) => {
    for (const file of dataFilesOf(index)) {
      const bytes = readFileSync(file);
      for (let flips = 0; flips < 8; flips++) bytes[twins.choices.below(bytes.length)]! ^= 1 << flips;
      writeFileSync(file, bytes);
    }
  }),
);
