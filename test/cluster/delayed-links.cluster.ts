// The twin test between distant nodes; see ../order/README.md.
import { describe, expect, it, onTestFinished } from 'vitest';
import { OWN_PROGRAM } from '../helpers/hub-process.ts';
import { type OpenSite, type Site, threeProcesses } from '../order/sites.ts';
import { addPartition, crash, seeds, Twins, traffic } from '../order/twins.ts';
import { LEVEL_6_RELEASE, releasedProgram } from '../release/released-program.ts';

/** By sender and recipient. A detour through the third node can overtake the direct link. */
const DELAYS_MS = [
  [0, 1, 20],
  [5, 0, 1],
  [1, 20, 0],
];

const distantNodes =
  (program: string): OpenSite =>
  async (toml) => {
    const site = await threeProcesses(toml, program);
    site.nodes.delay!((from, to) => DELAYS_MS[from]![to]!);
    return site;
  };

const NODES = [0, 1, 2];
/** The first and the last share a leader. */
const TOPICS = [...'abcd'];
const BURSTS = ['ab', 'ad', 'cba', 'abcd'.repeat(5), 'da'.repeat(5), 'bc', 'cb'.repeat(10), 'ca'];

/** A client on each node pipelines bursts, and receives those of all. */
async function expectBurstsInOrder(site: Site, phase: string): Promise<void> {
  const clients = await Promise.all(NODES.map((node) => site.connect(`${phase}-${node}`, node)));
  for (const client of clients) await client.subscribe(TOPICS.map((topic) => `${topic}/${phase}/+`));
  await Promise.all(
    clients.map(async (client) => {
      let sent = 0;
      for (const burst of BURSTS)
        await Promise.all(
          [...burst].map((topic) => client.publish(`${topic}/${phase}/${client.id}`, `${sent++}`)),
        );
    }),
  );
  const expected = Array.from(BURSTS.join(''), (_, index) => `${index}`);
  for (const client of clients) {
    const received = await client.take(clients.length * expected.length);
    for (const { id } of clients)
      expect(received.filter(({ topic }) => topic.endsWith(id)).map(({ payload }) => payload)).toEqual(
        expected,
      );
    await client.leave();
  }
}

describe('with delayed links', { timeout: 900_000 }, () => {
  it.each(seeds(1, 1))('a device gets what its twin gets, in order (seed %i)', async (seed) => {
    await (await Twins.start(distantNodes(OWN_PROGRAM), seed)).run([traffic, addPartition, crash, traffic]);
  });

  it('the order holds while the nodes are upgraded in turn', async () => {
    const site = await distantNodes(await releasedProgram(LEVEL_6_RELEASE))();
    onTestFinished(() => site.close());
    for (const topic of TOPICS) await site.createTopic(topic, 1);
    for (const node of [1, 0]) {
      await site.nodes.stop(node, 'SIGTERM');
      await site.nodes.start(node, OWN_PROGRAM);
      await expectBurstsInOrder(site, `after-${node}`);
    }
  });
});
