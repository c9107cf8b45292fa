import { expect, it, onTestFinished } from 'vitest';
import { openHub, runCommand } from '../run-command.ts';

it('configures, lists, describes, redrives and deletes a queue', async () => {
  const admin = await openHub();
  onTestFinished(() => admin.close());
  const run = async (command: string) => {
    const { out, err } = await runCommand(admin, `queues ${command}`);
    return out + err;
  };
  await admin.hub.topics.ensure('dlq.g');
  expect(await run('settings g errors.deadletterqueue.topic.name=dlq.g')).toMatch(
    /topic\.name +dlq\.g +queue/,
  );
  expect(await run('settings g share.delivery.count.limit=1')).toContain('an integer from 2 to 10');
  const worker = await admin.hub.queues.worker('g', {
    filter: 'jobs/#',
    clientId: 'w\u001b[2J',
    host: '::1',
    owner: undefined,
  });
  await worker.acquire({ recordsMax: 0, waitMs: 0 });
  expect(await run('list')).toMatch(/\ng +jobs\/# +0 +0 +- +0 +1/);
  expect(await run('describe g')).toMatch(/w\\u001b\[2J +mqtt +::1 +0/);
  expect(await run('redrive g --limit 5')).toBe('Records sent back: 0.\n');
  expect(await run('delete g')).toContain('has members');
  await worker.close();
  expect(await run('delete g')).toBe('Deleted the queue.\n');
  expect(await run('settings g')).not.toContain('dlq.g');
});
