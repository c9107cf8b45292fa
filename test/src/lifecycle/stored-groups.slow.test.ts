import { expect, it, onTestFinished } from 'vitest';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { listeners, startMappedHub } from '../../protocols/mapping/hub-fixture.ts';

it('lists the stored groups without a Kafka listener, and after a reload adds one', async () => {
  const directory = temporaryDirectory();
  let running = await startMappedHub(listeners('http'), directory.path);
  onTestFinished(() => running.stop().then(directory.remove));
  const group = async () => JSON.parse((await running.run('groups list --output json')).out);
  expect(running.hub.topics.get('__consumer_offsets')).toBeUndefined();
  await running.reload(listeners('http', 'kafka'));
  await running.produce({ topic: 'orders' });
  await running.run('groups reset billing --to earliest --topic orders');
  await running.stop();

  running = await startMappedHub(listeners('http'), directory.path);
  expect(await group()).toMatchObject({ groupId: 'billing', lag: 1 });
  await running.reload(listeners('http', 'kafka'));
  await running.produce({ topic: 'orders' });
  expect(await group()).toMatchObject({ groupId: 'billing', lag: 2 });
});
