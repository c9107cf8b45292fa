// A hub without logins, and the reads that its commands and receipts cause.
import { onTestFinished, vi } from 'vitest';
import { SkippingClock } from '../../../helpers/clocks.ts';
import { startHub } from '../../../helpers/hub.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';

export async function startCountedHub() {
  const directory = temporaryDirectory();
  const clock = new SkippingClock();
  // The last-value index would read the same partitions in the background.
  const toml = '[mqtt]\nreceipts_topic = "receipts"\nlast_values = false\n[[topic]]\nname = "commands"\n';
  const node = await startHub(directory.path, toml, { clock }, ['topics.partitions=1']);
  onTestFinished(async () => {
    vi.restoreAllMocks();
    await node.stop().then(directory.remove);
  });
  const { hub } = node.broker;

  async function readsOf(topic: string, work: () => Promise<unknown>) {
    const cost = { reads: 0, bytes: 0, timeSearches: 0 };
    const spies = hub.topics.get(topic)!.partitions.flatMap((partition) => {
      const [read, offsetForTime] = [partition.read.bind(partition), partition.offsetForTime.bind(partition)];
      return [
        vi.spyOn(partition, 'read').mockImplementation(async (options) => {
          const range = await read(options);
          cost.reads++;
          cost.bytes += range.end - range.start;
          return range;
        }),
        vi.spyOn(partition, 'offsetForTime').mockImplementation((...search) => {
          cost.timeSearches++;
          return offsetForTime(...search);
        }),
      ];
    });
    await work();
    for (const spy of spies) spy.mockRestore();
    return cost;
  }

  return { node, hub, clock, readsOf };
}
